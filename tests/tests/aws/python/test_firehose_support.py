"""Shared by the Firehose tests: calls, local buckets, and stand-ins on fixed ports of the test's network namespace."""

import base64
import hashlib
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.error import HTTPError
from urllib.parse import unquote

from test_support import client, metric, wait_for

ROLE = "arn:aws:iam::000000000000:role/firehose"
INVALID = "InvalidArgumentException"
STAND_IN = "http://127.0.0.1:4000"
AT_ONCE = {"SizeInMBs": 1, "IntervalInSeconds": 0}
firehose = client("firehose")


def s3(bucket, **members):
    return {"RoleARN": ROLE, "BucketARN": f"arn:aws:s3:::{bucket}", "BufferingHints": AT_ONCE, **members}


def create(name, source=None, **members):
    """A delivery stream to the bucket of its name."""
    destination = s3(name, **members)
    firehose.create_delivery_stream(
        DeliveryStreamName=name, ExtendedS3DestinationConfiguration=destination, **(source or {})
    )


def stream_source(stream):
    arn = f"arn:aws:kinesis:eu-west-1:000000000000:stream/{stream}"
    members = {"KinesisStreamARN": arn, "RoleARN": ROLE}
    return {"DeliveryStreamType": "KinesisStreamAsSource", "KinesisStreamSourceConfiguration": members}


def kafka_source(topic, **members):
    members |= {"MSKClusterARN": "arn:aws:kafka:eu-west-1:000000000000:cluster/c/1", "TopicName": topic}
    members["AuthenticationConfiguration"] = {"RoleARN": ROLE, "Connectivity": "PRIVATE"}
    return {"DeliveryStreamType": "MSKAsSource", "MSKSourceConfiguration": members}


def processors(**by_type):
    def parameters(given):
        return [{"ParameterName": name, "ParameterValue": value} for name, value in given.items()]

    listed = [{"Type": kind, "Parameters": parameters(given)} for kind, given in by_type.items()]
    return {"ProcessingConfiguration": {"Enabled": True, "Processors": listed}}


def function(name, **parameters):
    return {"LambdaArn": f"arn:aws:lambda:eu-west-1:000000000000:function:{name}", **parameters}


def partitioned(prefix):
    return {"Prefix": prefix, "ErrorOutputPrefix": "errors/", "DynamicPartitioningConfiguration": {"Enabled": True}}


def put(name, records, through=firehose):
    def encode(record):
        return record if isinstance(record, bytes | str) else json.dumps(record)

    entries = [{"Data": encode(record)} for record in records]
    return through.put_record_batch(DeliveryStreamName=name, Records=entries)


def aggregate(key, records):
    def field(tag, data):
        return bytes([tag, len(data)]) + data

    message = field(0x0A, key) + b"".join(field(0x1A, b"\x08\x00" + field(0x1A, data)) for data in records)
    return b"\xf3\x89\x9a\xc2" + message + hashlib.md5(message).digest()


def describe(name, through=firehose):
    return through.describe_delivery_stream(DeliveryStreamName=name)["DeliveryStreamDescription"]


def last_error(name):
    return describe(name).get("FailureDescription", {}).get("Details", "")


def update(name, **destination):
    ids = {"CurrentDeliveryStreamVersionId": describe(name)["VersionId"], "DestinationId": "destinationId-000000000001"}
    firehose.update_destination(DeliveryStreamName=name, **ids, **destination)


def stat(series, name, node=1):
    """None also while the broker starts."""
    try:
        return metric(f'millrace_firehose_{series}{{delivery_stream="{name}"}}', node)
    except HTTPError as error:
        assert error.code == 503
        return None


def settle(name, delivered, failed=0, node=1):
    """Waits until so many records are delivered and failed in total, and the progress is stored."""

    def counts():
        counted = ("delivered_records_total", "failed_records_total", "lag_records")
        return [stat(series, name, node) or 0 for series in counted]

    wait_for(f"the records of {name}", lambda: sum((now := counts())[:2]) >= delivered + failed and not now[2])
    assert counts() == [delivered, failed, 0], (counts(), last_error(name))


def objects(bucket, prefix=""):
    """The contents of a local bucket, by key."""
    root = Path("buckets", bucket)
    found = {str(path.relative_to(root)): path for path in sorted(root.rglob("*")) if path.is_file()}
    return {key: path.read_bytes() for key, path in found.items() if key.startswith(prefix)}


def lines(found):
    return [line for body in found.values() for line in body.splitlines()]


def errors(found):
    """Error records by their original data."""
    return {base64.b64decode(error["rawData"]): error for error in map(json.loads, lines(found))}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def respond(self):
        length = int(self.headers.get("content-length", 0))
        self.body, self.path = self.rfile.read(length), unquote(self.path)
        if len(self.body) < length:
            raise ConnectionError
        route = max((start for start in routes if self.path.startswith(start)), key=len)
        status, body, *headers = routes[route](self)
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.send_response(status)
        for name, value in [("content-length", len(body)), *headers]:
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    do_DELETE = do_POST = do_PUT = do_HEAD = do_GET = respond

    def log_message(self, *_):
        pass


def serve(port, tls=None):
    server = ThreadingHTTPServer(("127.0.0.1", port), Handler)
    if tls:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()


# By the start of a path: a function from a request to a status, a body and headers.
routes = {}
serve(4000)


def deploy(name, transform):
    """A Lambda function that applies `transform` to the data of each record. Returns the list of its events."""
    events = []

    def invoke(request):
        assert "/lambda/aws4_request" in request.headers["authorization"]
        events.append(event := json.loads(request.body))
        results = []
        for record in event["records"]:
            member = "data" if "data" in record else "kafkaRecordValue"
            if result := transform(base64.b64decode(record[member])):
                data = base64.b64encode(result.pop("data", b"")).decode()
                results.append({"recordId": record["recordId"], "result": "Ok", member: data, **result})
        return 200, {"records": results}

    routes[f"/2015-03-31/functions/{name}/invocations"] = invoke
    return events
