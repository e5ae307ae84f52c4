"""The endpoint: encodings, errors, signatures and authorization."""

import http.client
import json
import subprocess
import time

import cbor2
from test_support import ENDPOINTS, client, fails, millrace, wait_for

DENIED = "AccessDeniedException"
CBOR = {"Content-Type": "application/x-amz-cbor-1.1"}


def decode_cbor(body):
    """Kinesis puts milliseconds under the tag that the standard has for seconds."""
    return cbor2.loads(body, semantic_decoders={1: lambda milliseconds, *_: cbor2.CBORTag(1, milliseconds)})


def post(operation, body, headers=None, source="127.0.0.1"):
    connection = http.client.HTTPConnection(ENDPOINTS[0][7:], source_address=(source, 0))
    own = {"X-Amz-Target": f"Kinesis_20131202.{operation}", "Content-Type": "application/x-amz-json-1.1"}
    connection.request("POST", "/", body, own | (headers or {}))
    response = connection.getresponse()
    assert response.getheader("x-amzn-RequestId")
    decode = decode_cbor if "cbor" in response.getheader("Content-Type") else json.loads
    return response.status, decode(response.read())


def error(*args, **options):
    status, body = post(*args, **options)
    return status, body["__type"]


def open_malformed_requests():
    serialization = (400, "SerializationException")
    for body in [b"{", b"[]", b"[" * 100_000, b'{"StreamName": "s", "PartitionKey": "k", "Data": "!"}']:
        assert error("PutRecord", body)[0] == 400
    assert error("PutRecord", b"{") == error("PutRecord", b'{"Data": "!"}') == serialization
    assert error("PutRecord", b"\xa1\x64Data\x5b" + b"\x7f" * 8, CBOR) == serialization
    assert error("ListStreams", b"\xa1\x61x" + b"\x81" * 100_000, CBOR) == serialization
    assert error("PutRecords", b" " * (17 << 20)) == (400, "ValidationException")
    assert error("Teleport", b"{}") == (400, "UnknownOperationException")
    with fails("UnknownOperationException", "This endpoint serves"):
        client("sqs").list_queues()


def open_cbor_has_byte_strings_and_milliseconds():
    def call(operation, **fields):
        status, body = post(operation, cbor2.dumps({"StreamName": "cbor", **fields}), CBOR)
        assert status == 200, body
        return body

    call("CreateStream", ShardCount=1)
    call("PutRecord", PartitionKey="k", Data=b"\x00\xff" * 5000)
    now = int(time.time() * 1000)
    arguments = {"ShardId": "shardId-000000000000", "ShardIteratorType": "AT_TIMESTAMP"}
    position = call("GetShardIterator", **arguments, Timestamp=cbor2.CBORTag(1, now - 60_000))
    (record,) = call("GetRecords", **position)["Records"]
    created = call("DescribeStreamSummary")["StreamDescriptionSummary"]["StreamCreationTimestamp"]
    assert record["Data"] == b"\x00\xff" * 5000
    assert now - 60_000 < created.value <= record["ApproximateArrivalTimestamp"].value <= now


def open_only_to_local_programs():
    assert post("ListStreams", b"{}")[0] == 200
    for headers in [{"Origin": "https://other.example"}, {"X-Forwarded-For": "192.0.2.7"}]:
        assert error("ListStreams", b"{}", headers) == (403, DENIED)
    # The test's own network namespace.
    subprocess.run(["ip", "address", "add", "192.0.2.1/32", "dev", "lo"], check=True)
    assert error("ListStreams", b"{}", source="192.0.2.1") == (403, DENIED)


def user(name, secret=None, **options):
    return client("kinesis", aws_access_key_id=name, aws_secret_access_key=secret or name, **options)


def policies_decide():
    admin = user("admin", endpoint_url=ENDPOINTS[0].replace("http", "https"), verify="ca.pem")
    for name in ("orders", "payroll"):
        admin.create_stream(StreamName=name, ShardCount=1)
    user("writer").put_record(StreamName="orders", Data=b"x", PartitionKey="k")
    with fails(DENIED, "kinesis:PutRecord on resource: arn:aws:kinesis:us-east-1:000000000000:stream/payroll"):
        user("writer").put_record(StreamName="payroll", Data=b"x", PartitionKey="k")
    # The request is signed for another region than the Deny names.
    with fails(DENIED):
        admin.delete_stream(StreamName="orders")
    with fails(DENIED, "kinesis:AddTagsToStream"):
        admin.create_stream(StreamName="tagged", ShardCount=1, Tags={"a": "b"})
    with fails("InvalidSignatureException"):
        user("admin", "wrong").list_streams()
    with fails("UnrecognizedClientException"):
        user("stranger").list_streams()
    assert error("ListStreams", b"{}") == (403, "MissingAuthenticationTokenException")
    for call in every_call(admin, user("nobody"), "orders").values():
        with fails(DENIED):
            call()
    for name in ("c", "missing"):
        with fails(DENIED, f"/consumer/{name}:*"):
            user("nobody").describe_stream_consumer(StreamARN="arn:aws:kinesis:r:0:stream/orders", ConsumerName=name)


def every_call(admin, caller, stream):
    """A valid call of each implemented operation, by method name."""
    arn = admin.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]["StreamARN"]
    shard, record = "shardId-000000000000", {"Data": b"x", "PartitionKey": "k"}
    position = {"StreamARN": arn, "ShardId": shard, "ShardIteratorType": "LATEST"}
    fields = {
        **position,
        **record,
        **admin.get_shard_iterator(**position),
        **admin.register_stream_consumer(StreamARN=arn, ConsumerName="c")["Consumer"],
        **dict.fromkeys(["ShardToSplit", "ShardToMerge", "AdjacentShardToMerge"], shard),
        **{"StreamName": stream, "ResourceARN": arn, "Records": [record], "StartingPosition": {"Type": "LATEST"}},
        **{"Tags": {"a": "b"}, "TagKeys": ["a"], "NewStartingHashKey": "1", "TargetShardCount": 2},
        **{"ScalingType": "UNIFORM_SCALING", "RetentionPeriodHours": 24},
        **{"EncryptionType": "KMS", "KeyId": "alias/aws/kinesis", "Policy": "{}"},
    }
    calls = {}
    for method, operation in caller.meta.method_to_api_mapping.items():
        members = caller.meta.service_model.operation_model(operation).input_shape.members
        arguments = {name: value for name, value in fields.items() if name in members}
        try:
            getattr(admin, method)()
        except admin.exceptions.ClientError as refused:
            if refused.response["Error"]["Code"] == "UnsupportedOperationException":
                continue
        calls[method] = lambda method=method, arguments=arguments: getattr(caller, method)(**arguments)
    assert len(calls) == 36
    return calls


def acls_decide():
    admin, writer = user("admin"), user("writer")
    for name in ("orders", "payroll"):
        admin.create_stream(StreamName=name, ShardCount=3)
    added = millrace("acl", "add", "IAM:writer", "write", "topic", "orders")
    assert added.returncode == 0, added.stderr
    assert wait_for("the ACL", lambda: writer.list_streams()["StreamNames"]) == ["orders"]
    records = [{"Data": b"x", "PartitionKey": str(key)} for key in range(30)]
    assert writer.put_records(StreamName="orders", Records=records)["FailedRecordCount"] == 0
    calls = every_call(admin, writer, "payroll")
    for method in calls.keys() - {"list_streams", "describe_limits"}:
        with fails(DENIED, "no ACL allows"):
            calls[method]()


def keyless_is_denied():
    with fails(DENIED, "sasl.aws.msk.iam.keys.location"):
        client("kinesis").list_streams()
