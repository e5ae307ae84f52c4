"""The destinations other than S3, against stand-ins."""

import base64
import gzip
import json
import re
import socketserver
import ssl
import struct
import threading
from datetime import UTC, datetime
from pathlib import Path

from test_firehose_support import (
    AT_ONCE,
    INVALID,
    ROLE,
    STAND_IN,
    describe,
    errors,
    firehose,
    last_error,
    lines,
    objects,
    put,
    routes,
    s3,
    serve,
    settle,
    update,
)
from test_support import control, fails, wait_for

SECRET = "top-secret"
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
TLS.load_cert_chain(Path("server-certificate").read_text())
serve(4443, TLS)


def create(name, kind, **members):
    members = {"S3Configuration": s3(name)} | members
    firehose.create_delivery_stream(DeliveryStreamName=name, **{f"{kind}DestinationConfiguration": members})
    described = describe(name)
    splunk = described["Destinations"][0].get("SplunkDestinationDescription", {})
    assert splunk.pop("HECToken", None) == members.get("HECToken")
    assert SECRET not in str(described)


def create_http(name, url, **members):
    create(
        name, "HttpEndpoint", EndpointConfiguration={"Url": url, "AccessKey": SECRET}, BufferingHints=AT_ONCE, **members
    )


def endpoint(path, status=lambda: 200):
    """Returns the list of the requests, as their headers and their records."""
    requests = []

    def receive(request):
        body = json.loads(gzip.decompress(request.body) if request.headers["content-encoding"] else request.body)
        assert body["requestId"] == request.headers["x-amz-firehose-request-id"]
        requests.append((request.headers, [base64.b64decode(record["data"]) for record in body["records"]]))
        return status(), {"requestId": body["requestId"], "timestamp": body["timestamp"]}, ("location", "/elsewhere")

    routes[path] = receive
    return requests


def test_an_http_endpoint_is_retried_with_the_same_request_id():
    statuses = [503]
    requests = endpoint("/logs", lambda: statuses[-1])
    options = {"ContentEncoding": "GZIP", "CommonAttributes": [{"AttributeName": "größe", "AttributeValue": "a\nb"}]}
    create_http("logs", "https://127.0.0.1:4443/logs", RequestConfiguration=options, S3BackupMode="AllData")
    put("logs", [b"a", b"", b"\xff"])
    wait_for("the error", lambda: "503" in last_error("logs"))
    statuses.append(200)
    settle("logs", 3)
    assert len(requests) > 1 and len({headers["x-amz-firehose-request-id"] for headers, _ in requests}) == 1
    headers, records = requests[-1]
    assert records == [b"a", b"", b"\xff"] and not last_error("logs")
    assert json.loads(headers["x-amz-firehose-common-attributes"]) == {"commonAttributes": {"größe": "a\nb"}}
    assert (headers["x-amz-firehose-access-key"], headers["authorization"]) == (SECRET, None)
    assert headers["x-amz-firehose-source-arn"] == describe("logs")["DeliveryStreamARN"]
    assert list(objects("logs").values()) == [b"a\xff"]


def test_what_an_endpoint_refuses_goes_to_the_error_prefix():
    followed = endpoint("/elsewhere")
    routes["/echo"] = lambda request: (200, request.headers["x-amz-firehose-access-key"])
    endpoint("/moved", lambda: 307)
    endpoint("/large", lambda: 413)
    cases = {"moved": (0, "DestinationException"), "echo": (0, "InvalidResponse"), "large": (300, "TooLarge")}
    for name, (seconds, _) in cases.items():
        create_http(name, f"{STAND_IN}/{name}", RetryOptions={"DurationInSeconds": seconds})
        put(name, [b"kept"])
    for name, (_, code) in cases.items():
        settle(name, 0, 1)
        assert code in errors(objects(name, "http-endpoint-failed/"))[b"kept"]["errorCode"] and code in last_error(name)
    assert not followed and SECRET not in last_error("echo")


def test_only_allowed_hosts_are_accepted_and_an_update_repairs_a_delivery():
    for url in ("http://127.0.0.1:4001/", "http://localhost:4000/", "http://127.0.0.1:4000@localhost:4001/"):
        with fails(INVALID, "aws.firehose.allowed.destinations"):
            create_http("denied", url)
    create_http("repair", "http://127.0.0.1:4002/nothing-listens")
    put("repair", [b"waits"])
    wait_for("the error", lambda: "ConnectionFailed" in last_error("repair"))
    with fails(INVALID, "aws.firehose.allowed.destinations"):
        denied = {"Url": "http://127.0.0.1:4001/", "AccessKey": SECRET}
        update("repair", HttpEndpointDestinationUpdate={"EndpointConfiguration": denied})
    # Another port needs the secret again, and another path does not.
    endpoint("/unavailable", lambda: 503)
    moved = {"Url": f"{STAND_IN}/unavailable"}
    with fails(INVALID, "give AccessKey again"):
        update("repair", HttpEndpointDestinationUpdate={"EndpointConfiguration": moved})
    update("repair", HttpEndpointDestinationUpdate={"EndpointConfiguration": moved | {"AccessKey": SECRET}})
    requests = endpoint("/repaired")
    update("repair", HttpEndpointDestinationUpdate={"EndpointConfiguration": {"Url": f"{STAND_IN}/repaired"}})
    settle("repair", 1)
    assert [(headers["x-amz-firehose-access-key"], records) for headers, records in requests] == [(SECRET, [b"waits"])]


def test_splunk_must_acknowledge():
    bodies, polls = [], []

    def collect(request):
        assert request.headers["authorization"] == f"Splunk {SECRET}" and request.headers["x-splunk-request-channel"]
        bodies.append(request.body)
        return (
            (400, {"text": "Invalid data format", "code": 6})
            if request.body == b"bad"
            else (200, {"code": 0, "ackId": 7})
        )

    def acknowledge(request):
        polls.append(json.loads(request.body))
        return 200, {"acks": {"7": len(polls) == 3}}

    routes.update({"/services/collector/raw": collect, "/services/collector/ack": acknowledge})
    create("splunk", "Splunk", HECEndpoint=STAND_IN, HECEndpointType="Raw", HECToken=SECRET, BufferingHints=AT_ONCE)
    put("splunk", [b"a\n", b"b\n"])
    settle("splunk", 2)
    assert (bodies, polls) == ([b"a\nb\n"], [{"acks": [7]}] * 3)
    put("splunk", [b"bad"])
    settle("splunk", 2, 1)
    assert errors(objects("splunk", "splunk-failed/"))[b"bad"]["errorCode"] == "Splunk.InvalidDataFormat"


def test_splunk_fails_only_the_refused_events():
    indexed = []

    def collect(request):
        for number, line in enumerate(request.body.strip().splitlines()):
            if b"forbidden" in line or not line.endswith(b"}"):
                code = 7 if b"forbidden" in line else 6
                return 400, {"text": "refused", "code": code, "invalid-event-number": number}
            indexed.append(json.loads(line)["event"])
        return 200, {"text": "Success", "code": 0}

    routes["/services/collector/event"] = collect
    create("hec", "Splunk", HECEndpoint=STAND_IN, HECEndpointType="Event", HECToken=SECRET, BufferingHints=AT_ONCE)
    bad = [b'{"event": 4, "index": "forbidden"}\n', b'{"event": \n']
    two = b'{"event": 2}\n{"event": 3}\n'
    put("hec", [b'{"event": 1}\n', two, bad[0], b'{"event": 5}\n', bad[1], b'{"event": 6}\n'])
    settle("hec", 4, 2)
    assert indexed == [1, 2, 3, 5, 6]
    assert list(errors(objects("hec", "splunk-failed/"))) == bad


def test_splunk_gets_the_events_again_after_an_unreadable_acknowledgment_id():
    ids = [0, -1, "seven"]
    routes["/odd/services/collector/raw"] = lambda _: (200, {"code": 0, "ackId": ids.pop()})
    routes["/odd/services/collector/ack"] = lambda _: (200, {"acks": {"0": True}})
    create(
        "odd", "Splunk", BufferingHints=AT_ONCE, HECEndpoint=f"{STAND_IN}/odd", HECEndpointType="Raw", HECToken=SECRET
    )
    put("odd", [b"a\n"])
    settle("odd", 1)
    assert not ids


def test_splunk_polls_reach_the_indexer_of_the_events():
    def acknowledge(request):
        return 200, {"acks": {"0": request.headers["cookie"] == "AWSELB=indexer-2; other=1"}}

    cookies = [("Set-Cookie", "AWSELB=indexer-2; Path=/; Secure"), ("Set-Cookie", "other=1")]
    routes["/sticky/services/collector/raw"] = lambda _: (200, {"code": 0, "ackId": 0}, *cookies)
    routes["/sticky/services/collector/ack"] = acknowledge
    members = {"HECEndpoint": f"{STAND_IN}/sticky", "HECEndpointType": "Raw", "HECToken": SECRET}
    create("sticky", "Splunk", BufferingHints=AT_ONCE, **members)
    put("sticky", [b"a\n"])
    settle("sticky", 1)


def test_opensearch_gets_only_the_throttled_documents_again():
    requests = []

    def bulk(request):
        assert "/es/aws4_request" in request.headers["authorization"]
        parsed = list(map(json.loads, request.body.splitlines()))
        requests.append(list(zip(parsed[::2], parsed[1::2], strict=True)))
        statuses = [document["status"] if len(requests) == 1 else 201 for document in parsed[1::2]]
        return 200, {"items": [{"create": {"status": status, "error": {"type": "why"}}} for status in statuses]}

    routes["/domain/_bulk"] = bulk
    domain = "arn:aws:es:eu-west-1:000000000000:domain/logs"
    options = {"IndexName": "logs", "IndexRotationPeriod": "OneMonth", "BufferingHints": AT_ONCE}
    create("search", "Amazonopensearchservice", RoleARN=ROLE, DomainARN=domain, **options)
    injected = b'{"status": 201}\n{"delete": {"_index": "other", "_id": "1"}}'
    put("search", [b'{\r\n"status": 201}\n', b'{"status": 429}', b'{"status": 400}', injected])
    settle("search", 2, 2)
    assert len(requests[0]) == 3 and requests[1:] == [[requests[0][1]]]
    failed = errors(objects("search", "AmazonOpenSearchService-failed/"))
    assert {data: error["errorCode"] for data, error in failed.items()} == {
        b'{"status": 400}': "400",
        injected: "OS.MalformedData",
    }
    month = datetime.fromtimestamp(failed[injected]["arrivalTimestamp"] / 1000, UTC)
    assert requests[0][0][0]["create"]["_index"] == f"logs-{month:%Y-%m}"


def test_opensearch_is_retried_while_the_index_refuses_all_documents():
    refusals = [
        {"type": "index_closed_exception", "reason": "closed"},
        {"type": "validation_exception", "reason": "Validation Failed: 1: this action would add [2] total shards"},
        {"type": "illegal_argument_exception", "reason": "no write index is defined for alias [logs]"},
    ]

    def bulk(_):
        return 200, {"items": [{"create": {"status": 400, "error": refusals.pop()} if refusals else {"status": 201}}]}

    routes["/domain/_bulk"] = bulk
    domain = "arn:aws:es:eu-west-1:000000000000:domain/logs"
    create("closed", "Amazonopensearchservice", RoleARN=ROLE, DomainARN=domain, IndexName="a", BufferingHints=AT_ONCE)
    put("closed", [b"{}"])
    settle("closed", 1)
    assert not refusals


def test_a_request_that_is_too_large_for_opensearch_is_split():
    def bulk(request):
        if len(request.body) > 100_000:
            return 413, b""
        documents = request.body.splitlines()[1::2]
        stored.extend(json.loads(document)["n"] for document in documents)
        return 200, {"items": [{"create": {"status": 201}}] * len(documents)}

    stored = []
    routes["/domain/_bulk"] = bulk
    domain = "arn:aws:es:eu-west-1:000000000000:domain/logs"
    create("halves", "Amazonopensearchservice", RoleARN=ROLE, DomainARN=domain, IndexName="i", BufferingHints=AT_ONCE)
    put("halves", [{"n": n, "pad": "x" * (200_000 if n == 7 else 2000)} for n in range(400)])

    settle("halves", 399, 1)
    assert stored == [n for n in range(400) if n != 7]
    assert [error["errorCode"] for error in errors(objects("halves")).values()] == ["OS.RequestTooLarge"]


def test_a_request_whose_response_is_too_large_is_split():
    def bulk(request):
        refused = {"status": 400, "error": {"type": "mapper_parsing_exception", "reason": "x" * 6_000_000}}
        documents = map(json.loads, request.body.splitlines()[1::2])
        return 200, {"items": [{"create": {"status": 201} if valid["ok"] else refused} for valid in documents]}

    routes["/domain/_bulk"] = bulk
    domain = "arn:aws:es:eu-west-1:000000000000:domain/logs"
    create("quotes", "Amazonopensearchservice", RoleARN=ROLE, DomainARN=domain, IndexName="i", BufferingHints=AT_ONCE)
    put("quotes", [{"ok": ok} for ok in (True, False) * 3])
    settle("quotes", 3, 3)


statements = []


class Redshift(socketserver.BaseRequestHandler):
    """TLS, a password and simple queries of the PostgreSQL protocol. Only the table "sales" exists."""

    def handle(self):
        assert self.request.recv(8) == struct.pack(">II", 8, 80877103)
        self.request.sendall(b"S")
        stream = TLS.wrap_socket(self.request, server_side=True).makefile("rwb")

        def receive():
            return stream.read(struct.unpack(">I", stream.read(4))[0] - 4)

        def send(*messages):
            stream.write(
                b"".join(message[:1] + struct.pack(">I", len(message) + 3) + message[1:] for message in messages)
            )
            stream.flush()

        assert b"user\0loader\0database\0dev\0" in receive()
        send(b"R\0\0\0\3")
        assert (stream.read(1), receive()) == (b"p", SECRET.encode() + b"\0")
        send(b"R\0\0\0\0", b"ZI")
        while stream.read(1) == b"Q":
            statements.append(receive().rstrip(b"\0").decode())
            send(b"CCOPY\0" if '"sales"' in statements[-1] else b"ESERROR\0C42P01\0Mno such table\0\0", b"ZI")


def test_redshift_copies_the_staged_object():
    server = socketserver.ThreadingTCPServer(("127.0.0.1", 5439), Redshift)
    threading.Thread(target=server.serve_forever, daemon=True).start()

    def create_redshift(name, **command):
        login = {"ClusterJDBCURL": "jdbc:redshift://127.0.0.1:5439/dev", "Username": "loader", "Password": SECRET}
        staging = {"S3Configuration": s3(name, Prefix="it's/"), "RetryOptions": {"DurationInSeconds": 0}}
        create(name, "Redshift", RoleARN=ROLE, CopyCommand=command, **login, **staging)

    for command in ({"DataTableName": "a; drop table b"}, {"DataTableName": "a", "CopyOptions": "csv; drop table b"}):
        with fails(INVALID):
            create_redshift("injected", **command)
    create_redshift("sales", DataTableName="public.Sales", DataTableColumns="id, order", CopyOptions="delimiter '|'")
    put("sales", [b"1|a\n", b"2|b\n"])
    settle("sales", 2)
    [(key, body)] = objects("sales").items()
    source = f"""'s3://sales/{key.replace("'", "''")}' CREDENTIALS 'aws_iam_role={ROLE}'"""
    assert (
        statements == [f"""COPY "public"."sales" ("id","order") FROM {source} delimiter '|'"""]
        and body == b"1|a\n2|b\n"
    )
    create_redshift("absent", DataTableName="absent")
    put("absent", [b"kept"])
    settle("absent", 0, 1)
    [entry] = json.loads(lines(objects("absent", "it's/errors/"))[0])["entries"]
    assert objects("absent")[re.sub("^s3://absent/", "", entry["url"])] == b"kept" and "no such table" in last_error(
        "absent"
    )


def narrowing_before():
    create_http("narrowed", f"{STAND_IN}/narrowed")
    control("stop", 1)


def narrowing_after():
    requests = endpoint("/narrowed")
    control("start", 1)
    put("narrowed", [b"held"])
    wait_for("the error", lambda: "not an allowed destination" in last_error("narrowed"))
    assert not requests
