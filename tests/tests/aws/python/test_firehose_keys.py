"""Keys and headers as an S3 server receives them."""

import base64
import gzip
import json
import re
import zlib

from test_firehose_support import create, errors, last_error, partitioned, processors, put, routes, settle, update
from test_support import wait_for

QUERY = processors(MetadataExtraction={"MetadataExtractionQuery": "{k: .k}", "JsonParsingEngine": "JQ-1.6"})
KEYS = ["/aws/lambda/shop", "https://example.com/a?b=c#d", "a\\b\n%2e", "größe 1+", "x" * 300]


def deliver(bucket, refuses, keys=KEYS, code="XMinioInvalidObjectName"):
    """The folder of each key, in a bucket that requires a checksum."""
    folders = {}

    def store(request):
        key = request.path.removeprefix(f"/s3/{bucket}/")
        checksum = base64.b64encode(zlib.crc32(request.body).to_bytes(4, "big")).decode()
        assert request.command == "PUT" and request.headers["x-amz-checksum-crc32"] == checksum
        if refuses(key):
            return 400, f"<Error><Code>{code}</Code></Error>".encode()
        folders[json.loads(request.body)["k"]] = key.rsplit("/", 1)[0]
        return 200, b"", ("etag", '"1"')

    routes[f"/s3/{bucket}/"] = store
    create(bucket, **QUERY, **partitioned("logs/!{partitionKeyFromQuery:k}/"))
    put(bucket, [{"k": key} for key in keys])
    settle(bucket, len(keys))
    return folders


def test_s3_gets_each_key_unchanged():
    assert deliver("exact", lambda _: False) == {key: f"logs/{key}" for key in KEYS}


def test_a_key_that_the_server_refuses_is_escaped():
    folders = deliver("strict", lambda key: "//" in key)
    assert folders[KEYS[0]] == "logs/%2Faws/lambda/shop" and folders[KEYS[2]] == f"logs/{KEYS[2]}"


def test_a_key_that_the_server_also_refuses_escaped_is_hashed():
    def minio_refuses(key):
        names = key.split("/")
        return len(key) > 1024 or any(len(name) > 255 or name.strip() in (".", "..") for name in names)

    keys = [". ", " ..", "a/\u00a0./b", "\x01" * 400]
    folders = deliver("minio", minio_refuses, keys, "XMinioInvalidResourceName")
    shapes = [re.sub("[0-9a-f]{32}", "HASH", folders[key]) for key in keys]
    assert shapes == ["logs/HASH", "logs/HASH", "logs/a/HASH", "logs/HASH"], folders


def test_an_object_reaches_only_one_of_several_buckets():
    stored = {}

    def serve(bucket, accepted):
        def store(request):
            key = request.path.removeprefix(f"/s3/{bucket}/")
            if request.command == "PUT" and key.startswith(accepted):
                stored[bucket, key] = json.loads(request.body)["k"]
            return (200, b"", ("etag", '"1"')) if (bucket, key) in stored else (403, b"")

        routes[f"/s3/{bucket}/"] = store

    buckets = {"first": "a/", "second": ("a/", "b/"), "third": ("a/", "b/", "c/"), "fourth": ""}
    for bucket, accepted in buckets.items():
        serve(bucket, accepted)
    create("first", **QUERY, **partitioned("!{partitionKeyFromQuery:k}/"))
    put("first", [{"k": key} for key in "abcd"])

    for count, bucket in enumerate(list(buckets)[1:], 1):
        wait_for("an object and an error", lambda count=count: len(stored) >= count and last_error("first"))
        update("first", ExtendedS3DestinationUpdate={"BucketARN": f"arn:aws:s3:::{bucket}"})

    settle("first", 4)
    assert sorted(stored.values()) == list("abcd"), stored


def test_a_kms_key_must_be_confirmed():
    key = "arn:aws:kms:eu-west-1:000000000000:key/ours"
    confirmation, methods = [], []

    def store(request):
        methods.append(request.command)
        if request.command == "PUT":
            assert request.headers["x-amz-server-side-encryption"] == "aws:kms"
            assert request.headers["x-amz-server-side-encryption-aws-kms-key-id"] == key
        return 200, b"", ("etag", '"1"'), *confirmation

    routes["/s3/encrypted/"] = store
    create("encrypted", EncryptionConfiguration={"KMSEncryptionConfig": {"AWSKMSKeyARN": key}})
    put("encrypted", ["one"])
    wait_for("the failure", lambda: "S3.KMS.NotApplied" in last_error("encrypted"))
    assert methods[:2] == ["PUT", "DELETE"]

    confirmation.append(("x-amz-server-side-encryption", "aws:kms"))
    settle("encrypted", 1)


def test_an_error_record_has_the_compressed_data():
    stored = {}

    def store(request):
        stored[request.path] = request.body
        return 200, b"", ("etag", '"1"')

    routes["/s3/zipped/"] = store
    query = QUERY["ProcessingConfiguration"]["Processors"]
    unzip = processors(Decompression={"CompressionFormat": "GZIP"})
    unzip["ProcessingConfiguration"]["Processors"] += query
    create("zipped", **unzip, **partitioned("!{partitionKeyFromQuery:k}/"))

    record = gzip.compress(b"no JSON")
    put("zipped", [record])
    settle("zipped", 0, failed=1)
    assert list(errors(stored)) == [record]
