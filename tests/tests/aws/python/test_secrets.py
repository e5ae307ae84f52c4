"""Secrets in settings and in destinations."""

import base64
import os
import stat
from pathlib import Path

from test_firehose_support import (
    AT_ONCE,
    INVALID,
    ROLE,
    STAND_IN,
    describe,
    firehose,
    last_error,
    put,
    routes,
    s3,
    update,
)
from test_secured_support import admin, aws, broker_pid, create_http, output, replace_private, run
from test_support import control, fails, wait_for

NODE = Path(os.environ["NODE_DIR"])
METADATA = NODE / "data/__cluster_metadata"
URL_PASSWORD = "url-password"
OTHER_HOST = "http://localhost:4000"
# The Host and Authorization headers of each request to Splunk, by body.
received = {}


def collect(request):
    received[request.body.decode()] = (request.headers["host"], request.headers["authorization"])
    return 200, {"code": 0}


routes["/services/collector/raw"] = collect


def create(name, kind, **members):
    destination = {f"{kind}DestinationConfiguration": {"S3Configuration": s3(name), **members}}
    firehose.create_delivery_stream(DeliveryStreamName=name, **destination)


def create_splunk(token):
    create("splunk", "Splunk", HECEndpoint=STAND_IN, HECEndpointType="Raw", HECToken=token, BufferingHints=AT_ONCE)


def create_redshift(password):
    login = {"ClusterJDBCURL": "jdbc:redshift://127.0.0.1:4000/dev", "Username": "loader", "Password": password}
    create("redshift", "Redshift", RoleARN=ROLE, CopyCommand={"DataTableName": "sales"}, **login)


def create_search(**target):
    create("search", "Amazonopensearchservice", RoleARN=ROLE, IndexName="logs", BufferingHints=AT_ONCE, **target)


def deliver(record):
    put("splunk", [record])
    return wait_for("the delivery", lambda: received.get(record))


def on_disk(text, directory=NODE):
    """Searches the broker's data and its log."""
    done = run(["grep", "-rqF", text, directory])
    return done.returncode == 0


def assert_masked(text):
    shown = [line for line in text.splitlines() if "aws.opensearch.endpoint" in line]
    assert shown and URL_PASSWORD not in text, shown


def plain_describe_configs_masks_a_url_password():
    assert_masked(admin("config list broker 1 --all -o json"))
    assert_masked(admin("config explain broker 1 aws.opensearch.endpoint -o json"))


def plain_print_config_masks_a_url_password():
    command = Path(f"/proc/{broker_pid()}/cmdline").read_text().split("\0")[:-1]
    assert_masked(output(run([*command, "--print-config"])))


def plain_a_startup_error_masks_a_url_password():
    settings = ["log.dirs=unused", "aws.listeners=127.0.0.1:4566"]
    settings.append(f"aws.opensearch.endpoint=ftp://search:{URL_PASSWORD}@127.0.0.1:4002")
    done = run(["timeout", "60", f"/proc/{broker_pid()}/exe", *(f"--override={setting}" for setting in settings)])
    assert done.returncode != 0, done
    assert_masked(done.stdout + done.stderr)


def plain_a_delivery_error_masks_a_url_password():
    create_search(DomainARN="arn:aws:es:eu-west-1:000000000000:domain/logs")
    put("search", [{}])
    assert URL_PASSWORD not in wait_for("the error", lambda: last_error("search"))
    assert not on_disk(URL_PASSWORD)


def plain_a_response_that_quotes_its_request_reveals_no_secret():
    def quote(request):
        authorization = request.headers["authorization"]
        login = base64.b64decode(authorization.split()[1]).decode()
        return 404, f"Cannot POST /quoting?token=query%2Fsecret {authorization} {login} query/secret".encode()

    routes["/quoting"] = quote
    url = "http://joe:user%2Fsecret@127.0.0.1:4000/quoting?token=query%2Fsecret"
    create("quoting", "HttpEndpoint", EndpointConfiguration={"Url": url}, BufferingHints=AT_ONCE)
    put("quoting", [{}])
    error = wait_for("the error", lambda: last_error("quoting"))
    assert "Cannot POST /quoting" in error, error
    assert "secret" not in error and base64.b64encode(b"joe:user/secret").decode() not in error, error


def plain_metadata_is_private_also_in_an_existing_directory():
    assert stat.filemode(METADATA.stat().st_mode) == "drwx------"
    control("kill", 1)
    METADATA.chmod(0o755)
    control("start", 1)
    assert stat.filemode(METADATA.stat().st_mode) == "drwx------"


def plain_another_host_needs_the_secret_again():
    create_splunk("first-token")
    create_http("http", "access-key")
    create_redshift("redshift-password")
    with fails(INVALID, "HECToken"):
        update("splunk", SplunkDestinationUpdate={"HECEndpoint": OTHER_HOST})
    with fails(INVALID, "AccessKey"):
        update("http", HttpEndpointDestinationUpdate={"EndpointConfiguration": {"Url": OTHER_HOST}})
    with fails(INVALID, "Password"):
        update("redshift", RedshiftDestinationUpdate={"ClusterJDBCURL": "jdbc:redshift://localhost:4000/dev"})

    update("splunk", SplunkDestinationUpdate={"HECEndpoint": STAND_IN, "RetryOptions": {"DurationInSeconds": 60}})
    assert deliver("same host") == ("127.0.0.1:4000", "Splunk first-token")
    update("splunk", SplunkDestinationUpdate={"HECEndpoint": OTHER_HOST, "HECToken": "second-token"})
    assert deliver("other host") == ("localhost:4000", "Splunk second-token")


def write_keys(**keys):
    lines = [f"{name}={base64.b64encode(bytes([byte] * 32)).decode()}\n" for name, byte in keys.items()]
    replace_private("master.keys", "".join(lines))


def encrypted_on_disk():
    create_splunk("first-token")
    create_http("http", "http-access-key")
    create_redshift("redshift-password")
    create_search(ClusterEndpoint=f"http://search:{URL_PASSWORD}@127.0.0.1:4000")
    assert deliver("created")[1] == "Splunk first-token"
    update("splunk", SplunkDestinationUpdate={"HECToken": "second-token"})
    update("splunk", SplunkDestinationUpdate={"RetryOptions": {"DurationInSeconds": 600}})
    assert deliver("updated")[1] == "Splunk second-token"

    assert on_disk("deliverystream/redshift", METADATA), "the search does not find a plain member"
    secrets = ["first-token", "second-token", "http-access-key", "redshift-password", URL_PASSWORD]
    found = [secret for secret in secrets if on_disk(secret)]
    assert not found, found


def encrypted_secrets_survive_a_rotation_and_a_kill():
    for name in ("http", "redshift", "search"):
        firehose.delete_delivery_stream(DeliveryStreamName=name)
    version = describe("splunk")["VersionId"]
    write_keys(successor=2, first=1)
    wait_for("the new key's name in the metadata log", lambda: on_disk("successor", METADATA))
    assert deliver("rotated")[1] == "Splunk second-token"

    control("kill", 1)
    write_keys(successor=2)
    control("start", 1)
    assert deliver("restarted")[1] == "Splunk second-token"
    assert describe("splunk")["VersionId"] == version and not on_disk("second-token")


def encrypted_deliveries_wait_for_a_missing_key():
    control("kill", 1)
    write_keys(unrelated=3)
    control("start", 1)
    put("splunk", ["held"])
    wait_for("an error that names the key", lambda: "successor" in last_error("splunk"))
    assert "held" not in received

    write_keys(unrelated=3, successor=2)
    assert wait_for("the delivery", lambda: received.get("held"))[1] == "Splunk second-token"


def encrypted_url_queries_are_shown_only_to_creators():
    def shown(user):
        description = aws(user, "firehose").describe_delivery_stream(DeliveryStreamName="query")
        [destination] = description["DeliveryStreamDescription"]["Destinations"]
        return destination["HttpEndpointDestinationDescription"]["EndpointConfiguration"]["Url"]

    url = f"{STAND_IN}/query?api_key=query-secret"
    create("query", "HttpEndpoint", EndpointConfiguration={"Url": url})
    admin("acl add IAM:bob describe topic __firehose.query")
    assert shown("bob") == f"{STAND_IN}/query?********"
    assert not on_disk("query-secret")

    with fails(INVALID, "masked"):
        update("query", HttpEndpointDestinationUpdate={"EndpointConfiguration": {"Url": shown("bob")}})
    update("query", HttpEndpointDestinationUpdate={"RetryOptions": {"DurationInSeconds": 60}})
    admin("acl add IAM:bob create topic __firehose.query")
    assert [shown(user) for user in ("admin", "alice", "bob")] == [url] * 3
