"""The routes of `http.listeners`: the console, health checks, metrics and debug pages."""

import json
import re
import subprocess
from pathlib import Path
from urllib.parse import urlencode

from test_aws_port import BUCKET, administer
from test_support import BROKERS, ENDPOINTS, METRICS, wait_for
from test_table import PERMITTED, REPOSITORY, assert_covered, client, request
from test_video_support import CONTROL, put, recording

ORIGIN = METRICS[0].removesuffix("/metrics")
PASSWORD = "correct horse"
# Every protected name and value starts with this, so that a page can be searched for leaks.
PRIVATE = "confidential"
TOPIC, GROUP, STREAM, VALUE = (f"{PRIVATE}-{kind}" for kind in ("topic", "group", "stream", "value"))
# A source address that is not loopback. It exists only in the test's network namespace.
REMOTE = "192.0.2.1"
# The console reports a group that the user may not describe as missing.
HIDDEN = 404


def console_request(method, page, cookie, fields):
    url = f"{ORIGIN}/console/{page}"
    headers = {"Cookie": cookie} if cookie else {}
    if method == "GET":
        return request(method, f"{url}?{urlencode(fields)}", headers)
    return request(method, url, {**headers, "Origin": ORIGIN}, urlencode(fields))


def sign_in(user, password=PASSWORD):
    """Returns the session's cookie, or None."""
    response = console_request("POST", "sign-in", None, {"user": user, "password": password})
    cookie = response.headers["Set-Cookie"]
    assert response.status == (303 if cookie else 403), response.text
    return cookie and cookie.split(";")[0]


class Console:
    """A row sends one request as each unauthorized caller, and then as the permitted user."""

    def __init__(self):
        self.control = sign_in("permitted")
        self.signed_in = {"a user without rights": sign_in("no-rights"), "a denied user": sign_in("denied")}
        self.called = set()

        name, session = self.control.split("=", 1)
        ended = sign_in("permitted")
        console_request("POST", "sign-out", ended, {})
        self.signed_out = {
            "an anonymous caller": None,
            "an empty session": f"{name}=",
            "an ended session": ended,
            "another cluster's session": f"{name}={session[::-1]}",
        }

    def row(self, method, page, status=403, /, **fields):
        """`status` is for signed-in users without rights. Returns the permitted user's page."""
        self.called.add((method, page))
        for who, cookie in self.signed_out.items():
            response = console_request(method, page, cookie, fields)
            assert response.status == 303, f"{method} {page} as {who}: {response}"
            assert response.headers["Location"].startswith("sign-in"), f"{method} {page} as {who}: {response.headers}"

        for who, cookie in self.signed_in.items():
            response = console_request(method, page, cookie, fields)
            assert response.status == status, f"{method} {page} as {who}: {response}"
            leaked = set(re.findall(rf"{PRIVATE}-[a-z]+", response.text)) - set(re.findall(r"[a-z-]+", str(fields)))
            assert not leaked, f"{method} {page} shows {leaked} to {who}"

        response = console_request(method, page, self.control, fields)
        assert response.status == (200 if method == "GET" else 303), f"{method} {page} as permitted: {response}"
        assert not response.headers.get("Location", "").startswith("sign-in"), f"{method} {page} lost the session"
        return response.text

    def listing_row(self, page):
        """ACLs filter a listing instead of refusing it."""
        assert PRIVATE in self.row("GET", page, 200), f"{page} has nothing to hide"


def create_users():
    """ACLs cover every resource, because the open default gives a SASL user all others."""
    Path("password").write_text(PASSWORD)
    for user in ("permitted", "no-rights", "denied"):
        administer("user", "create", user, "--password-file", "password")

    for resource in (["cluster"], ["topic", "*"], ["group", "*"], ["transactional-id", "*"]):
        administer("acl", "add", "permitted", "all", *resource)
        administer("acl", "add", "denied", "all", *resource)
        administer("acl", "add", "denied", "all", *resource, "--deny")


def test_console():
    create_users()
    assert sign_in("foreign") is None
    assert sign_in("permitted", "the password in another cluster") is None

    console = Console()
    topic_rows(console)
    broker_rows(console)
    transaction_row(console)
    group_rows(console)
    security_rows(console)
    stream_rows(console)
    schema_rows(console)
    for page in ("", "health", "plots"):
        console.row("GET", page, 200)
    console.row("POST", "delete-group", HIDDEN, name=GROUP)
    console.row("POST", "delete-topic", name=TOPIC, confirm=TOPIC)

    routes = (REPOSITORY / "broker/services/console/src/routes.rs").read_text()
    assert_covered(set(re.findall(r'\b([A-Z]+) "([^"]*)"', routes)), console.called)


def topic_rows(console):
    console.row("POST", "create-topic", name=TOPIC, partitions=1)
    console.listing_row("topics")
    console.row("GET", "topic", name=TOPIC)
    console.row("GET", "topic-settings", name=TOPIC)
    console.row("POST", "alter-topic", name=TOPIC, key="max.message.bytes", value=100000)

    console.row("POST", "produce", name=TOPIC, value=VALUE)
    assert VALUE in console.row("GET", "records", name=TOPIC)
    assert VALUE in console.row("GET", "record", name=TOPIC, partition=0, offset=0)
    assert VALUE in console.row("GET", "record", name=TOPIC, partition=0, offset=0, download="value")
    assert VALUE in console.row("GET", "export-records", name=TOPIC, export="csv")
    console.row("GET", "delete-records", name=TOPIC, before="end")
    console.row("POST", "delete-records", name=TOPIC, confirm=TOPIC, offset="0:0")
    console.row("POST", "alter-topic", name=TOPIC, partitions=2)


def broker_rows(console):
    assert TOPIC in console.row("GET", "broker", id=1)
    assert TOPIC in console.row("GET", "broker", id=1, export="jsonl")
    console.row("GET", "broker-settings", id=1)
    console.row("GET", "links")

    administer("reassign", "start", TOPIC, "0", "--replicas", "1", "--paused")
    paused = json.loads(console.row("GET", "operations", q="paused", export="jsonl"))
    console.row("POST", "change-operation", id=paused["id"], change="cancel")
    console.row("POST", "move-replicas", name=TOPIC, partition=1, replicas=1)
    console.row("POST", "cancel-move", name=TOPIC, partition=0)


def transaction_row(console):
    """The page lists open transactions. kcat reads its input in blocks, and commits at the end of it."""
    producer = ["kcat", "-q", "-P", "-b", BROKERS, "-t", TOPIC, "-X", f"transactional.id={PRIVATE}-transaction"]
    with subprocess.Popen(producer, stdin=subprocess.PIPE, text=True) as kcat:
        print(f"{VALUE}\n" * 1000, file=kcat.stdin, flush=True)
        wait_for("the transaction", lambda: PRIVATE in console_request("GET", "transactions", console.control, {}).text)
        console.listing_row("transactions")
        console.row("POST", "abort-transaction", name=f"{PRIVATE}-transaction")


def group_rows(console):
    administer("group", "reset-offsets", GROUP, "--topic", TOPIC, "--to-earliest", "--yes")
    console.listing_row("groups")
    assert TOPIC in console.row("GET", "group", HIDDEN, name=GROUP)
    assert GROUP in console.row("GET", "topic-consumers", name=TOPIC)
    console.row("GET", "reset-offsets", HIDDEN, name=GROUP, to="latest")
    console.row("POST", "reset-offsets", HIDDEN, name=GROUP, offset=f"{TOPIC}:0:1")


def security_rows(console):
    user = f"{PRIVATE}-user"
    console.row("POST", "set-password", name=user, password=PASSWORD, new=1)
    assert user in console.row("GET", "users")
    console.row("POST", "delete-user", name=user)

    acl = {"kind": "Topic", "pattern": "Literal", "name": TOPIC, "operation": "Read", "permission": "Allow"}
    console.row("POST", "create-acl", principal=f"User:{user}", **acl)
    assert user in console.row("GET", "acls")
    console.row("POST", "delete-acl", principal=f"User:{user}", **acl)

    console.row("POST", "alter-quota", user=user, key="producer_byte_rate", value=100000)
    assert user in console.row("GET", "quotas")


def stream_rows(console):
    client(ENDPOINTS[0], "kinesis").create_stream(StreamName=STREAM, ShardCount=1)
    console.listing_row("streams")
    console.row("GET", "stream", name=STREAM)

    firehose = client(ENDPOINTS[0], "firehose")
    firehose.create_delivery_stream(DeliveryStreamName=STREAM, ExtendedS3DestinationConfiguration=BUCKET)
    console.listing_row("delivery-streams")

    client(ENDPOINTS[0], CONTROL).create_stream(StreamName=STREAM, DataRetentionInHours=24)
    put(STREAM, recording(1), keys=[PERMITTED.key, PERMITTED.secret])
    console.listing_row("video-streams")
    console.row("GET", "video", name=STREAM)
    console.row("GET", "video-clip", name=STREAM)


def schema_rows(console):
    subject = f"{PRIVATE}-subject"
    schema = json.dumps({"type": "string", "doc": VALUE, "note": VALUE})
    console.row("POST", "register-schema", name=subject, schema=schema)
    console.row("POST", "register-schema", name=subject, schema=schema, check="on")
    console.listing_row("schemas")
    assert VALUE in console.row("GET", "schema", name=subject)
    console.row("POST", "set-compatibility", name=subject, level="FULL")
    console.row("POST", "produce", name=TOPIC, value=VALUE, encoding="auto")
    console.row("POST", "register-schema", name=f"{PRIVATE}-deleted", schema=schema)
    console.row("POST", "delete-subject", name=f"{PRIVATE}-deleted")


def served_routes():
    """The method and path of each route in the broker's routers."""
    routes = set()
    for file in (REPOSITORY / "broker/server/src/http").rglob("*.rs"):
        code = file.read_text().split("#[cfg(test)]")[0]
        for path, handlers in re.findall(r'\.route\(\s*"([^"]+)",(.*?)(?=\.route\(|\n})', code, re.DOTALL):
            methods = re.findall(r"\b(get|put|post|patch|delete)\(", handlers) or ["any"]
            routes.update((method.upper(), path) for method in methods)
    return routes


def test_metrics_and_debug_pages():
    """These routes have no users. They are public, or only for direct requests from the broker's machine."""
    public, local = 200, 403
    rows = {
        ("GET", "/livez"): public,
        ("GET", "/startedz"): public,
        ("GET", "/readyz"): public,
        ("GET", "/version"): public,
        ("GET", "/metrics"): public,
        ("GET", "/debug/heap"): local,
        ("GET", "/debug/services"): local,
        ("GET", "/debug/tasks"): local,
        ("GET", "/debug/loggers"): local,
        ("PUT", "/debug/loggers/{name}"): local,
        ("GET", "/debug/pprof"): local,
        ("GET", "/debug/pprof/profile"): local,
    }
    assert_covered(served_routes(), set(rows))

    subprocess.run(["ip", "address", "add", f"{REMOTE}/32", "dev", "lo"], check=True)
    callers = {
        "another machine": {"source": REMOTE},
        "a proxy": {"headers": {"X-Forwarded-For": REMOTE}},
        "another site's page": {"headers": {"Origin": "http://other.example"}},
        "a rebound host name": {"headers": {"Host": "other.example"}},
    }

    for (method, path), status in rows.items():
        url = ORIGIN + path.format(name="millrace_log") + ("?seconds=1" if "pprof" in path else "")
        body = "INFO" if method == "PUT" else None
        for who, options in callers.items():
            response = request(method, url, body=body, **options)
            assert response.status == status, f"{method} {path} from {who}: {response}"

        response = request(method, url, body=body)
        assert response.status == 200, f"{method} {path} from this machine: {response}"
