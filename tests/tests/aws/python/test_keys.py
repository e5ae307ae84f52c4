"""STS, KMS options and resource policies."""

import json

from test_firehose_support import INVALID, create, describe, firehose, last_error, objects, put, settle
from test_support import client, control, fails, wait_for

KEY = "arn:aws:kms:eu-west-1:000000000000:key/ours"
KMS = {"StreamName": "s", "EncryptionType": "KMS", "KeyId": KEY}
S3_KMS = {"EncryptionConfiguration": {"KMSEncryptionConfig": {"AWSKMSKeyARN": KEY}}}
SETTING = "aws.volumes.encrypted"
kinesis, video = client("kinesis"), client("kinesisvideo")


def summary():
    return kinesis.describe_stream_summary(StreamName="s")["StreamDescriptionSummary"]


def encrypt_delivery_stream():
    key = {"KeyType": "CUSTOMER_MANAGED_CMK", "KeyARN": KEY}
    firehose.start_delivery_stream_encryption(DeliveryStreamName="d", DeliveryStreamEncryptionConfigurationInput=key)


def plain_volumes_have_no_keys():
    kinesis.create_stream(StreamName="s", ShardCount=1)
    create("d")
    for call in [
        lambda: kinesis.start_stream_encryption(**KMS),
        lambda: video.create_stream(StreamName="v", KmsKeyId=KEY),
        lambda: create("e", **S3_KMS),
        encrypt_delivery_stream,
    ]:
        with fails(INVALID, SETTING):
            call()

    kinesis.stop_stream_encryption(**KMS)
    assert summary()["EncryptionType"] == "NONE"


def plain_identity():
    identity = client("sts").get_caller_identity()
    assert identity["Account"] == summary()["StreamARN"].split(":")[4]
    assert identity["Arn"] == f"arn:aws:iam::{identity['Account']}:root"
    with fails("InvalidAction", "only GetCallerIdentity"):
        client("sts").assume_role(RoleArn="arn:aws:iam::000000000000:role/<a>", RoleSessionName="s")


def plain_policies_deny_nothing():
    arn = {"ResourceARN": summary()["StreamARN"]}
    allow, deny = (json.dumps({"Statement": [{"Effect": effect}]}) for effect in ("Allow", "Deny"))
    kinesis.put_resource_policy(**arn, Policy=allow)
    with fails(INVALID, "not evaluated"):
        kinesis.put_resource_policy(**arn, Policy=deny)

    control("kill", 1)
    control("start", 1)
    assert kinesis.get_resource_policy(**arn)["Policy"] == allow

    kinesis.delete_stream(StreamName="s")
    kinesis.create_stream(StreamName="s", ShardCount=1)
    assert "Allow" not in kinesis.get_resource_policy(**arn)["Policy"]


def plain_spellings_of_the_cli_tutorial():
    kinesis.put_record(StreamName="s", PartitionKey="k", Data=b"one")
    start = {"StreamName": "s", "ShardId": "shard-0", "ShardIteratorType": "TRIM_HORIZON"}
    iterator = kinesis.get_shard_iterator(**start)["ShardIterator"]
    assert kinesis.get_records(ShardIterator=f'"{iterator}"')["Records"][0]["Data"] == b"one"


def declared_volumes_have_keys():
    kinesis.create_stream(StreamName="s", ShardCount=1)
    kinesis.start_stream_encryption(**KMS)
    video.create_stream(StreamName="v", KmsKeyId=KEY)
    create("d", **S3_KMS)
    encrypt_delivery_stream()

    assert (summary()["EncryptionType"], summary()["KeyId"]) == ("KMS", KEY)
    assert video.describe_stream(StreamName="v")["StreamInfo"]["KmsKeyId"] == KEY
    assert describe("d")["DeliveryStreamEncryptionConfiguration"]["Status"] == "ENABLED"
    assert put("d", ["one"])["Encrypted"]
    settle("d", 1)


def withdrawn_declarations_claim_nothing():
    assert summary()["EncryptionType"] == "NONE" and "KeyId" not in summary()
    assert video.describe_stream(StreamName="v")["StreamInfo"].get("KmsKeyId") != KEY
    assert describe("d")["DeliveryStreamEncryptionConfiguration"]["Status"] == "DISABLED"

    assert not put("d", ["two"])["Encrypted"]
    wait_for("the refusal", lambda: SETTING in last_error("d"))
    assert list(objects("d").values()) == [b"one"]
