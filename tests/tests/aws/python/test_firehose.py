"""Firehose's operations and sources, and its objects in local buckets."""

import gzip
import io
import json
import re
import socket
import struct
import time
import zipfile
from datetime import UTC, datetime
from pathlib import Path
from zoneinfo import ZoneInfo

import pyarrow
from test_firehose_support import (
    INVALID,
    ROLE,
    aggregate,
    create,
    deploy,
    describe,
    errors,
    firehose,
    function,
    kafka_source,
    last_error,
    lines,
    objects,
    partitioned,
    processors,
    put,
    routes,
    s3,
    settle,
    stat,
    stream_source,
    update,
)
from test_lambda_support import kcat, transaction
from test_support import BROKERS, client, fails, millrace, wait_for

NEWLINES = {"AppendDelimiterToRecord": {}}
kinesis = client("kinesis")


def topics():
    return re.findall(r"__firehose\.[\w.]+", millrace("topic", "list", "-o", "json").stdout)


def test_lifecycle():
    plain = {"RoleARN": ROLE, "BucketARN": "arn:aws:s3:::life"}
    request = {"DeliveryStreamName": "life", "S3DestinationConfiguration": plain, "Tags": [{"Key": "a", "Value": "1"}]}
    arn = firehose.create_delivery_stream(**request)["DeliveryStreamARN"]
    assert arn == "arn:aws:firehose:eu-west-1:000000000000:deliverystream/life"
    with fails("ResourceInUseException"):
        firehose.create_delivery_stream(**request)
    described = describe("life")
    assert [described[key] for key in ("DeliveryStreamStatus", "DeliveryStreamType", "VersionId")] == [
        "ACTIVE",
        "DirectPut",
        "1",
    ]
    for kind in ("S3DestinationDescription", "ExtendedS3DestinationDescription"):
        assert described["Destinations"][0][kind]["BufferingHints"] == {"SizeInMBs": 5, "IntervalInSeconds": 300}

    firehose.tag_delivery_stream(DeliveryStreamName="life", Tags=[{"Key": "b"}, {"Key": "c", "Value": "3"}])
    firehose.untag_delivery_stream(DeliveryStreamName="life", TagKeys=["a"])
    page = firehose.list_tags_for_delivery_stream(DeliveryStreamName="life", Limit=1)
    assert (page["Tags"], page["HasMoreTags"]) == ([{"Key": "b", "Value": ""}], True)
    with fails(INVALID, "does not encrypt"):
        firehose.start_delivery_stream_encryption(DeliveryStreamName="life")
    assert describe("life")["DeliveryStreamEncryptionConfiguration"] == {"Status": "DISABLED"}

    assert firehose.put_record(DeliveryStreamName="life", Record={"Data": b"one"})["Encrypted"] is False
    assert len({entry["RecordId"] for entry in put("life", [b"two", b""])["RequestResponses"]}) == 2
    wait_for("the lag", lambda: stat("lag_records", "life") == 3)
    assert not objects("life")
    update("life", ExtendedS3DestinationUpdate={"BufferingHints": {"IntervalInSeconds": 0}, "Prefix": "new/"})
    settle("life", 3)
    [(key, body)] = objects("life").items()
    assert body == b"onetwo"
    assert re.fullmatch(r"new/(\d{4})/(\d\d)/(\d\d)/(\d\d)/life-2-\1-\2-\3-\4-\d\d-\d\d-[-0-9a-f]{36}", key), key
    [topic] = topics()
    wait_for("the deletion of delivered records", lambda: not millrace("consume", topic, "--from", "begin").stdout)
    with fails("ConcurrentModificationException"):
        firehose.update_destination(DeliveryStreamName="life", CurrentDeliveryStreamVersionId="1", DestinationId="d")

    create("life2", **processors(RecordDeAggregation={"SubRecordType": "JSON"}))
    put("life2", [b"{}"])
    settle("life2", 1)
    page = firehose.list_delivery_streams(Limit=1)
    assert (page["DeliveryStreamNames"], page["HasMoreDeliveryStreams"]) == (["life"], True)
    assert firehose.list_delivery_streams(ExclusiveStartDeliveryStreamName="life")["DeliveryStreamNames"] == ["life2"]
    assert not firehose.list_delivery_streams(DeliveryStreamType="MSKAsSource")["DeliveryStreamNames"]
    assert len(topics()) == 3
    for name in ("life", "life2"):
        firehose.delete_delivery_stream(DeliveryStreamName=name)
    with fails("ResourceNotFoundException"):
        put("life", [b"late"])
    wait_for("the deletion of the topics", lambda: not topics())
    create("life", Prefix="again/")
    put("life", [b"again"])
    wait_for("the successor's record", lambda: lines(objects("life", "again/")) == [b"again"])


def test_invalid_requests_are_refused():
    query = {"MetadataExtractionQuery": "{key: env.AWS_SECRET_ACCESS_KEY}"}
    nested = {"MetadataExtractionQuery": "-" * 390 + "1"}
    for code, part, members in [
        ("ValidationException", "SizeInMBs must be an integer from 1 to 128", {"BufferingHints": {"SizeInMBs": 129}}),
        ("ValidationException", "BucketARN", {"BucketARN": "arn:aws:s3:::.."}),
        (INVALID, "folder name", {"Prefix": "../"}),
        (INVALID, "ErrorOutputPrefix is required", {"Prefix": "!{timestamp:yyyy}/"}),
        ("ValidationException", "AWSKMSKeyARN", {"EncryptionConfiguration": {"KMSEncryptionConfig": {}}}),
        (INVALID, "requires an enabled MetadataExtraction", partitioned("!{partitionKeyFromQuery:key}/")),
        (
            INVALID,
            "cannot use env",
            partitioned("!{partitionKeyFromQuery:key}/") | processors(MetadataExtraction=query),
        ),
        (INVALID, "nested", partitioned("!{partitionKeyFromQuery:key}/") | processors(MetadataExtraction=nested)),
        (INVALID, "requires S3BackupConfiguration", {"S3BackupMode": "Enabled"}),
        (INVALID, "CustomTimeZone", {"CustomTimeZone": "Mars/Olympus"}),
        (INVALID, "does not exist", {"source": kafka_source("absent")}),
        (
            INVALID,
            "does not encrypt",
            {"source": {"DeliveryStreamEncryptionConfigurationInput": {"KeyType": "AWS_OWNED_CMK"}}},
        ),
        (INVALID, "exactly one destination", {"source": {"S3DestinationConfiguration": s3("other")}}),
    ]:
        with fails(code, part):
            create("invalid", **members)
    create("limits")
    for code, records in [
        ("ValidationException", []),
        ("ValidationException", [b""] * 501),
        ("ValidationException", [b"x" * 1_024_001]),
        (INVALID, [b"x" * 1_000_000] * 5),
    ]:
        with fails(code):
            put("limits", records)
    assert stat("incoming_records_total", "limits") in (0, None)


def test_a_buffer_is_delivered_when_it_is_full_or_old():
    create("full", BufferingHints={"SizeInMBs": 1, "IntervalInSeconds": 900})
    records = [bytes([n]) * 262_144 for n in range(9)]
    put("full", records)
    wait_for("two buffers", lambda: stat("delivered_records_total", "full") == 8 and stat("lag_records", "full") == 1)
    assert sorted(objects("full").values()) == [b"".join(records[:4]), b"".join(records[4:8])]
    create("old", BufferingHints={"SizeInMBs": 1, "IntervalInSeconds": 2})
    before = time.time()
    put("old", [b"a"])
    wait_for("an object", lambda: objects("old"))
    assert time.time() - before >= 1.99


def snappy_blocks(data, header_bytes):
    """Blocks of raw Snappy, each after a header that ends with its length."""
    while data:
        [length] = struct.unpack(">I", data[header_bytes - 4 : header_bytes])
        block, data = data[header_bytes : header_bytes + length], data[header_bytes + length :]
        last = next(index for index, byte in enumerate(block) if byte < 128)
        size = sum((byte & 127) << 7 * index for index, byte in enumerate(block[: last + 1]))
        yield pyarrow.decompress(block, size, "snappy", asbytes=True)


def test_compression_formats():
    def unzip(body):
        archive = zipfile.ZipFile(io.BytesIO(body))
        return b"".join(map(archive.read, archive.namelist()))

    formats = {
        "GZIP": (".gz", gzip.decompress),
        "ZIP": (".zip", unzip),
        "Snappy": (".snappy", lambda body: b"".join(snappy_blocks(body.removeprefix(b"\x82SNAPPY\0")[8:], 4))),
        "HADOOP_SNAPPY": (".snappy", lambda body: b"".join(snappy_blocks(body, 8))),
    }
    records = [f"record {n}\n".encode() * 100 for n in range(300)]
    for name in formats:
        create(name, CompressionFormat=name)
        put(name, records)
    for name, (extension, decompress) in formats.items():
        settle(name, len(records))
        [(key, body)] = objects(name).items()
        assert key.endswith(extension) and decompress(body) == b"".join(records), name


def test_prefix_expressions_use_the_time_zone():
    prefix = "day=!{timestamp:yyyy-MM-dd'T'HH}/!{firehose:random-string}/"
    create("zone", Prefix=prefix, ErrorOutputPrefix="e/", CustomTimeZone="Asia/Tokyo", FileExtension=".json")
    hours = [datetime.now(ZoneInfo("Asia/Tokyo"))]
    put("zone", [b"a"])
    hours.append(datetime.now(ZoneInfo("Asia/Tokyo")))
    settle("zone", 1)
    [(day, random, name)] = [key.split("/") for key in objects("zone")]
    assert day in [f"day={hour:%Y-%m-%dT%H}" for hour in hours] and len(random) == 11 and name.endswith(".json")


def test_records_choose_their_partition_and_stay_below_the_prefix():
    query = {"MetadataExtractionQuery": '{id: .id, year: .at | strftime("%Y")}', "JsonParsingEngine": "JQ-1.6"}
    steps = processors(RecordDeAggregation={"SubRecordType": "JSON"}, MetadataExtraction=query, **NEWLINES)
    create("parts", **steps, **partitioned("data/!{partitionKeyFromQuery:id}/y=!{partitionKeyFromQuery:year}/"))
    good = [json.dumps({"id": key, "at": 1565382027}).encode() for key in ("a", 7, "größe 1", "%2e%2e", "a")]
    bad = [json.dumps({"id": key, "at": 0}).encode() for key in ("..", "../../../out", "", None, "x" * 600, "a\0")]
    bad += [b"not JSON", b'{"id": "\xff", "at": 0}', b'{"id":' + b"[" * 100_000 + b"]" * 100_000 + b"}"]
    put("parts", [b"\xef\xbb\xbf" + b"\r\n".join(good), *bad])
    settle("parts", len(good), len(bad))
    found = {key.rsplit("/", 1)[0]: body.splitlines() for key, body in objects("parts", "data/").items()}
    expected = {"a": [good[0], good[4]], "7": [good[1]], "größe 1": [good[2]], "%2e%2e": [good[3]]}
    assert found == {f"data/{key}/y=2019": records for key, records in expected.items()}
    assert sorted(errors(objects("parts", "errors/processing-failed/"))) == sorted(bad)
    assert len(objects("parts")) == 5 and not list(Path().rglob("out"))


def test_keys_that_are_no_file_names_are_escaped_in_local_buckets():
    query = {"MetadataExtractionQuery": "{k: .k}", "JsonParsingEngine": "JQ-1.6"}
    create("odd", **processors(MetadataExtraction=query), **partitioned("/logs/!{partitionKeyFromQuery:k}/"))
    folders = {"/aws/shop": "%2Faws/shop", "a\\b\n": "a%5Cb%0A", "x" * 300: f"{'x' * 45}/{'x' * 255}", 10.0: "10"}
    put("odd", [{"k": key} for key in folders])
    settle("odd", len(folders))
    found = {json.loads(body)["k"]: key.rsplit("/", 1)[0] for key, body in objects("odd").items()}
    assert found == {key: f"%2Flogs/{folder}" for key, folder in folders.items()}


def test_a_function_of_another_account_is_invoked_by_its_arn():
    arn = "arn:aws:lambda:us-west-2:111122223333:function:shared"
    events = deploy(arn, lambda data: {"data": data})
    create("foreign", **processors(Lambda={"LambdaArn": f"{arn}:live"}))
    put("foreign", [b"a"])
    settle("foreign", 1)
    assert len(events) == 1


def test_lambda_results_and_the_backup():
    results = {b"drop": {"result": "Dropped"}, b"fail": {"result": "ProcessingFailed"}, b"omit": None}
    events = deploy(
        "upper",
        lambda data: results.get(data, {"data": data.upper(), "metadata": {"partitionKeys": {"k": chr(data[0])}}}),
    )
    backup = {"S3BackupMode": "Enabled", "S3BackupConfiguration": s3("raw", CompressionFormat="GZIP")}
    create(
        "upper",
        **processors(Lambda=function("upper:$LATEST"), **NEWLINES),
        **partitioned("!{partitionKeyFromLambda:k}/"),
        **backup,
    )
    records = [b"a1", b"drop", b"b1", b"fail", b"omit", b"a2"]
    put("upper", records)
    settle("upper", 3, 2)
    assert (lines(objects("upper", "a/")), lines(objects("upper", "b/"))) == ([b"A1", b"A2"], [b"B1"])
    codes = {data: error["errorCode"] for data, error in errors(objects("upper", "errors/")).items()}
    assert codes == {b"fail": "Lambda.ProcessingFailed", b"omit": "Lambda.MissingRecordId"}
    assert [gzip.decompress(body) for body in objects("raw").values()] == [b"".join(records)]
    [event] = events
    assert (event["deliveryStreamArn"], event["region"]) == (describe("upper")["DeliveryStreamARN"], "eu-west-1")
    assert abs(event["records"][0]["approximateArrivalTimestamp"] / 1000 - time.time()) < 600

    routes["/2015-03-31/functions/broken"] = lambda _: (
        200,
        {"errorMessage": "boom"},
        ("X-Amz-Function-Error", "Unhandled"),
    )
    create("broken", **processors(Lambda=function("broken", NumberOfRetries="1")))
    put("broken", [b"kept"])
    settle("broken", 0, 1)
    error = errors(objects("broken", "processing-failed/"))[b"kept"]
    assert (error["attemptsMade"], error["errorCode"]) == (2, "Lambda.FunctionError") and "boom" in last_error("broken")


def test_retries_of_a_function_are_reported_and_an_update_ends_them():
    routes["/2015-03-31/functions/mistyped"] = lambda _: (500, {"Message": "unavailable"})
    create("corrected", **processors(Lambda=function("mistyped", NumberOfRetries="300")))
    put("corrected", [b"a"])
    wait_for("the error", lambda: "Lambda." in last_error("corrected"))

    deploy("corrected", lambda data: {"data": data.upper()})
    update("corrected", ExtendedS3DestinationUpdate=processors(Lambda=function("corrected")))
    settle("corrected", 1)
    assert list(objects("corrected").values()) == [b"A"] and not last_error("corrected")


def test_a_backlog_does_not_exceed_the_partition_limit():
    query = {"MetadataExtractionQuery": "{k: .k}", "JsonParsingEngine": "JQ-1.6"}
    steps = processors(MetadataExtraction=query, **NEWLINES) | partitioned("data/!{partitionKeyFromQuery:k}/")
    assert millrace("topic", "create", "backlog").returncode == 0
    for first in (0, 300):
        kcat("-P", "-t", "backlog", stdin="".join(f'{{"k": {key}}}\n' for key in range(first, first + 300)))

    create("backlog", kafka_source("backlog", ReadFromTimestamp=datetime(2020, 1, 1, tzinfo=UTC)), **steps)
    settle("backlog", 600)
    assert sorted(json.loads(line)["k"] for line in lines(objects("backlog", "data/"))) == list(range(600))


def test_full_buffers_of_a_backlog_keep_their_own_partition_limit():
    deploy("shrink", lambda data: {"metadata": {"partitionKeys": {"k": data.decode().strip()}}})
    assert millrace("topic", "create", "shrunk").returncode == 0
    kcat("-P", "-t", "shrunk", stdin="".join(f"{key:5250}\n" for key in range(600)))

    steps = processors(Lambda=function("shrink"), **NEWLINES) | partitioned("!{partitionKeyFromLambda:k}/")
    source = kafka_source("shrunk", ReadFromTimestamp=datetime(2020, 1, 1, tzinfo=UTC))
    create("shrunk", source, **steps, BufferingHints={"SizeInMBs": 1, "IntervalInSeconds": 300})
    settle("shrunk", 600)


def test_a_stream_source_is_deaggregated_across_a_split():
    kinesis.create_stream(StreamName="clicks", ShardCount=1)
    kinesis.put_record(StreamName="clicks", PartitionKey="k", Data=b"before")
    events = deploy("same", lambda data: {"data": data})
    create("clicks", stream_source("clicks"), **processors(Lambda=function("same"), **NEWLINES))
    kinesis.put_record(StreamName="clicks", PartitionKey="outer", Data=aggregate(b"inner", [b"a", b"b"]))
    kinesis.split_shard(StreamName="clicks", ShardToSplit="shardId-000000000000", NewStartingHashKey="1")
    stored = kinesis.put_record(StreamName="clicks", PartitionKey="k", Data=b"c")
    settle("clicks", 3)
    assert sorted(lines(objects("clicks"))) == [b"a", b"b", b"c"]
    metadata = {record["data"]: record["kinesisRecordMetadata"] for event in events for record in event["records"]}
    assert (metadata["Yg=="]["partitionKey"], metadata["Yg=="]["subsequenceNumber"]) == ("inner", 1)
    assert (metadata["Yw=="]["shardId"], metadata["Yw=="]["sequenceNumber"]) == (
        stored["ShardId"],
        stored["SequenceNumber"],
    )
    with fails(INVALID, "DirectPut"):
        put("clicks", [b"d"])
    kinesis.delete_stream(StreamName="clicks")
    wait_for("the error", lambda: "source was deleted" in last_error("clicks"))


def test_a_kafka_source_starts_at_its_end_or_at_a_time():
    assert millrace("topic", "create", "orders", "-p", "3").returncode == 0
    assert millrace("produce", "orders", stdin="old\n").returncode == 0
    with fails(INVALID, "stream orders does not exist"):
        create("orders", stream_source("orders"))
    with fails(INVALID, "video stream's topic"):
        create("video", kafka_source("__video.door.0"))
    create("latest", kafka_source("orders"), **processors(**NEWLINES))
    create(
        "replay", kafka_source("orders", ReadFromTimestamp=datetime(2020, 1, 1, tzinfo=UTC)), **processors(**NEWLINES)
    )
    assert millrace("produce", "orders", stdin="a\nb\n").returncode == 0
    settle("latest", 2)
    settle("replay", 3)
    assert [sorted(lines(objects(name))) for name in ("latest", "replay")] == [[b"a", b"b"], [b"a", b"b", b"old"]]
    assert describe("replay")["Source"]["MSKSourceDescription"]["TopicName"] == "orders"


def test_a_source_starts_before_an_open_transaction():
    kinesis.create_stream(StreamName="midway", ShardCount=1)
    kinesis.put_record(StreamName="midway", PartitionKey="key", Data=b"old")
    sources = {"midway-topic": kafka_source("midway"), "midway-stream": stream_source("midway")}
    with transaction("midway"):
        for name, source in sources.items():
            create(name, source, **processors(**NEWLINES))

    for name in sources:
        settle(name, 2)
        assert sorted(line[:5] for line in lines(objects(name))) == [b".....", b"begun"]


def test_an_outage_loses_nothing_and_shows_its_lag():
    Path("buckets/blocked").write_text("a file in place of the bucket")
    create("blocked")
    put("blocked", [b"a\n", b"b\n"])
    wait_for("the error", lambda: "bucket blocked" in last_error("blocked"))
    put("blocked", [b"c\n"])
    assert last_error("blocked").endswith("Lag: 3 records.")
    wait_for("the metrics", lambda: (stat("lag_records", "blocked"), stat("failing", "blocked")) == (3, 1))
    assert stat("oldest_record_age_seconds", "blocked") > 0
    Path("buckets/blocked").unlink()
    settle("blocked", 3)
    assert sorted(lines(objects("blocked"))) == [b"a", b"b", b"c"] and not last_error("blocked")


def delete_records(topic, before):
    """Sends DeleteRecords v0 for partition 0."""
    request = struct.pack(f">hhihih{len(topic)}siiqi", 21, 0, 0, -1, 1, len(topic), topic, 1, 0, before, 30_000)
    with socket.create_connection(BROKERS.rsplit(":", 1)) as connection, connection.makefile("rb") as responses:
        connection.sendall(struct.pack(">i", len(request)) + request)
        response = responses.read(int.from_bytes(responses.read(4)))
    assert response.endswith(struct.pack(">qh", before, 0))


def test_records_that_expire_during_an_outage_are_reported():
    assert millrace("topic", "create", "short", "-p", "1").returncode == 0
    Path("buckets/short").write_text("a file in place of the bucket")
    create("short", kafka_source("short"), **processors(**NEWLINES))
    assert millrace("produce", "short", stdin="a\nb\nc\n").returncode == 0
    wait_for("the outage", lambda: last_error("short"))
    delete_records(b"short", 2)
    errors = stat("errors_total", "short")
    wait_for("the end of an attempt that has read all records", lambda: stat("errors_total", "short") > errors)
    Path("buckets/short").unlink()
    settle("short", 1)
    assert lines(objects("short")) == [b"c"] and "RecordsExpired" in last_error("short")


def user(name, service="firehose"):
    return client(service, aws_access_key_id=name, aws_secret_access_key=name)


def attempt(who, name, source):
    user(who).create_delivery_stream(DeliveryStreamName=name, S3DestinationConfiguration=s3(name), **source)


def acls_cover_the_delivery_stream_and_its_source():
    attempt("admin", "hidden", {})
    for topic in ("open", "secret"):
        assert millrace("topic", "create", topic).returncode == 0
    for operation, topic in [("read", "open"), ("create", "__firehose.mine")]:
        assert millrace("acl", "add", "IAM:writer", operation, "topic", topic).returncode == 0
    with fails("AccessDeniedException", "topic secret"):
        attempt("writer", "mine", kafka_source("secret"))
    attempt("writer", "mine", kafka_source("open"))
    assert millrace("produce", "open", stdin="a\n").returncode == 0
    wait_for("the record", lambda: lines(objects("mine")) == [b"a"])
    with fails("AccessDeniedException", "no ACL allows Write on Topic __firehose.hidden"):
        put("hidden", [b"a"], user("writer"))
    assert millrace("acl", "add", "IAM:writer", "describe", "topic", "__firehose.mine").returncode == 0
    assert user("writer").list_delivery_streams()["DeliveryStreamNames"] == ["mine"]


def access_to_the_source_is_required():
    for name in ("open", "secret"):
        user("admin", "kinesis").create_stream(StreamName=name, ShardCount=1)
    attempt("writer", "mine", stream_source("open"))
    attempt("admin", "mine-too", stream_source("secret"))
    for who, name, source, action in [
        ("writer", "mine2", stream_source("secret"), "kinesis:GetRecords"),
        ("writer", "mine2", kafka_source("secret"), "topic secret"),
        ("writer", "other", {}, "firehose:CreateDeliveryStream"),
    ]:
        with fails("AccessDeniedException", action):
            attempt(who, name, source)
    named = {"DeliveryStreamName": "mine-too"}
    change = {"CurrentDeliveryStreamVersionId": "1", "DestinationId": "destinationId-000000000001"}
    with fails("AccessDeniedException", "kinesis:GetRecords"):
        user("writer").update_destination(**named, **change, S3DestinationUpdate={"Prefix": "stolen/"})
    arguments = {
        "ListDeliveryStreams": {},
        "PutRecord": named | {"Record": {"Data": b""}},
        "PutRecordBatch": named | {"Records": [{"Data": b""}]},
        "TagDeliveryStream": named | {"Tags": [{"Key": "a"}]},
        "UntagDeliveryStream": named | {"TagKeys": ["a"]},
    }
    nobody = user("nobody")
    for method, operation in nobody.meta.method_to_api_mapping.items():
        with fails("AccessDeniedException", f"firehose:{operation}"):
            getattr(nobody, method)(**arguments.get(operation, named))


def test_a_record_that_is_not_gzip_has_its_own_error_prefix():
    create("plain", **processors(Decompression={"CompressionFormat": "GZIP"}))
    put("plain", [b"text"])
    settle("plain", 0, 1)
    assert list(errors(objects("plain", "decompression-failed/"))) == [b"text"]
