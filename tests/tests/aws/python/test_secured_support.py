"""Shared by the tests of secured brokers: a client for each port.

admin, alice and bob each have a PLAIN password and an access key. admin is a super user with both. alice's key has a
policy that allows everything, and bob's has no policy.
"""

import http.client
import json
import os
import socket
import struct
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from urllib.parse import urlencode, urlsplit

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from test_firehose_support import AT_ONCE, STAND_IN, firehose, partitioned, processors, s3
from test_support import ENDPOINTS, METRICS, client

SASL = "127.0.0.1:4091"
AWS = urlsplit(ENDPOINTS[0])
CONSOLE = urlsplit(METRICS[0])
OTHER_ADDRESS = "127.0.0.2"
DENIED = "AccessDeniedException"
TARGETS = {"kinesis": "Kinesis_20131202", "firehose": "Firehose_20150804"}
# The exit code of `millrace` after a failed authentication or authorization.
NOT_PERMITTED = 4
# Only a hang reaches this limit.
TIMEOUT_SECONDS = 45


def broker_pid():
    print("@pid 1", flush=True)
    return int(sys.stdin.readline())


def replace_private(name, text):
    new = Path(f"{name}.new")
    new.touch(mode=0o600)
    new.write_text(text)
    new.rename(name)


def run(command, stdin="", env=None):
    return subprocess.run(command, input=stdin, env=env, capture_output=True, text=True, errors="replace", check=False)


def login(name, password=None):
    settings = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN", f"sasl.username={name}"]
    settings.append(f"sasl.password={password or name + '-password'}")
    return ["-b", SASL, *(f"-X{setting}" for setting in settings)]


def kafka_request(peer, key, version, body, client_id=""):
    """Sends a request with header version 1. Returns the response's body."""
    request = struct.pack(">hhih", key, version, 0, len(client_id)) + client_id.encode() + body
    peer.sendall(len(request).to_bytes(4) + request)
    with peer.makefile("rb") as stream:
        return stream.read(int.from_bytes(stream.read(4)))[4:]


def sasl_connection(name):
    host, port = SASL.split(":")
    peer = socket.create_connection((host, int(port)), TIMEOUT_SECONDS)
    token = f"\0{name}\0{name}-password".encode()
    kafka_request(peer, 17, 1, b"\0\5PLAIN")
    assert kafka_request(peer, 36, 0, len(token).to_bytes(4) + token)[:2] == bytes(2)
    return peer


def cli(name, line, stdin="", password=None):
    return run([os.environ["MILLRACE"], *login(name, password), *line.split()], stdin)


def iam_cli(name, line, stdin="", secret=None):
    keys = {"AWS_ACCESS_KEY_ID": name, "AWS_SECRET_ACCESS_KEY": secret or f"{name}-secret-key"}
    options = ["-b", SASL, "-Xsecurity.protocol=SASL_PLAINTEXT", "-Xsasl.mechanism=AWS_MSK_IAM"]
    return run([os.environ["MILLRACE"], *options, *line.split()], stdin, os.environ | keys)


def output(done):
    assert done.returncode == 0, done
    return done.stdout


def admin(line, stdin=""):
    return output(cli("admin", line, stdin))


def aws(name, service, node=1):
    return client(service, node, aws_access_key_id=name, aws_secret_access_key=f"{name}-secret-key")


def error_code(function, *args, **members):
    """None if the boto3 call succeeds."""
    try:
        function(*args, **members)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def connect(url=AWS, source="127.0.0.1"):
    return http.client.HTTPConnection(url.netloc, timeout=TIMEOUT_SECONDS, source_address=(source, 0))


def signed(name, action, body, secret=None, host=AWS.netloc):
    """The headers of a call. `action` is such as kinesis:PutRecord."""
    service, operation = action.split(":")
    headers = {"Host": host, "X-Amz-Target": f"{TARGETS[service]}.{operation}"}
    request = AWSRequest("POST", f"http://{host}/", headers | {"Content-Type": "application/x-amz-json-1.1"}, body)
    SigV4Auth(Credentials(name, secret or f"{name}-secret-key"), service, "eu-west-1").add_auth(request)
    return dict(request.headers)


def exchange(connection, headers, body):
    """The error code of a call, or None."""
    connection.request("POST", "/", body, headers)
    response = connection.getresponse()
    text = response.read()
    return None if response.status == 200 else json.loads(text)["__type"]


def call(name, action, body="{}", source="127.0.0.1", **signing):
    """`exchange` on a new connection."""
    with closing(connect(source=source)) as connection:
        return exchange(connection, signed(name, action, body, **signing), body)


def post_form(page, form, cookie=""):
    """Posts to the console from OTHER_ADDRESS."""
    headers = {"Origin": f"http://{CONSOLE.netloc}", "Content-Type": "application/x-www-form-urlencoded"}
    with closing(connect(CONSOLE, OTHER_ADDRESS)) as connection:
        connection.request("POST", f"/console/{page}", form, headers | {"Cookie": cookie})
        response = connection.getresponse()
        response.read()
        return response


def sign_in(name):
    """Returns the session's cookie."""
    response = post_form("sign-in", urlencode({"user": name, "password": f"{name}-password"}))
    assert response.status == 303, response.status
    return response.getheader("Set-Cookie").split(";")[0]


def iterator(stream, shard="shardId-000000000000", node=1):
    position = {"StreamName": stream, "ShardId": shard, "ShardIteratorType": "TRIM_HORIZON"}
    return {"ShardIterator": client("kinesis", node).get_shard_iterator(**position)["ShardIterator"]}


def with_jq(expression, **others):
    """The members of an S3 destination that is partitioned by `expression`."""
    query = {"MetadataExtractionQuery": f"{{key: ({expression})}}", "JsonParsingEngine": "JQ-1.6"}
    return processors(**others, MetadataExtraction=query) | partitioned("data/!{partitionKeyFromQuery:key}/")


def create_http(name, key="unused", hints=AT_ONCE, **others):
    """A delivery stream to the stand-in's path of its name."""
    endpoint = {"Url": f"{STAND_IN}/{name}", "AccessKey": key}
    members = {"EndpointConfiguration": endpoint, "BufferingHints": hints, "S3Configuration": s3(name), **others}
    firehose.create_delivery_stream(DeliveryStreamName=name, HttpEndpointDestinationConfiguration=members)


def acknowledge(request):
    """The response of an HTTP endpoint that accepts a delivery."""
    return 200, {"requestId": request.headers["x-amz-firehose-request-id"], "timestamp": 0}
