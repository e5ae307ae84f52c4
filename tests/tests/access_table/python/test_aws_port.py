"""The services of `aws.listeners`. Each table runs on a resource that no ACL covers, and on one with ACLs."""

import re
from urllib.parse import parse_qs, urlsplit

from test_support import ENDPOINTS, millrace, wait_for
from test_table import (
    ACCOUNT,
    DENIED,
    FOREIGN_ACCOUNT,
    OK,
    PERMITTED,
    PERMITTED_BY_ACL,
    REGION,
    UNAUTHORIZED,
    Table,
    client,
    documented,
)
from test_video_support import ARCHIVE, CONTROL, MEDIA, START, put, recording, selector

BUCKET = {"BucketARN": "arn:aws:s3:::bucket", "RoleARN": f"arn:aws:iam::{ACCOUNT}:role/delivery"}
TAG_MAP, TAG_LIST, TAG_KEYS = {"team": "a"}, [{"Key": "team", "Value": "a"}], ["team"]


def administer(*arguments, stdin=""):
    done = millrace(*arguments, stdin=stdin)
    assert done.returncode == 0, (arguments, done.stderr)


def run(rows, services, page, prefix, kind="topic"):
    resource = f"{prefix}covered"
    # The last two have policies, which no ACL may override.
    for user in ("permitted-by-acl", "denied-by-acl", "denied", "foreign"):
        administer("acl", "add", f"IAM:{user}", "all", kind, resource)
    administer("acl", "add", "IAM:denied-by-acl", "all", kind, resource, "--deny")

    for name, control in [("covered", PERMITTED_BY_ACL), ("uncovered", PERMITTED)]:
        table = Table(ENDPOINTS[0], services, documented(page), control)
        rows(table, name)
        table.finish()


def test_kinesis():
    run(kinesis_rows, ["kinesis"], "kinesis.md", "")


def test_firehose():
    run(firehose_rows, ["firehose"], "firehose.md", "__firehose.")


def test_video():
    services = [CONTROL, MEDIA, ARCHIVE, "kinesis-video-signaling", "kinesis-video-webrtc-storage"]
    run(video_rows, services, "video.md", "__video.")


def test_lease_tables():
    run(lease_table_rows, ["dynamodb"], "kcl.md", "", "group")


def test_mappings():
    administer("acl", "add", "IAM:permitted-by-acl", "read", "topic", "source")
    client(ENDPOINTS[0], "kinesis").create_stream(StreamName="source", ShardCount=1)
    run(mapping_rows, ["lambda"], "lambda.md", "__lambda.", "group")


def test_metric_data():
    """No ACL applies, so only a policy refuses a known key."""
    table = Table(ENDPOINTS[0], ["cloudwatch"], {})
    data = {"Namespace": "n", "MetricData": [{"MetricName": "m", "Value": 1}]}
    for who, caller in UNAUTHORIZED.items():
        code, output = table.call(caller, "PutMetricData", data)
        assert code == (OK if caller.uses_acls else caller.refusal), f"as {who}: got {code}: {output}"
    assert table.call(PERMITTED, "PutMetricData", data)[0] == OK


def lease_table_rows(table, name):
    named = {"TableName": name}
    key = {"leaseKey": {"S": "a"}}
    schema = {
        "KeySchema": [{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "leaseKey", "AttributeType": "S"}],
    }
    arn = table.row("CreateTable", **named, **schema, BillingMode="PAY_PER_REQUEST")["TableDescription"]["TableArn"]
    table.row("DescribeTable", **named)
    table.row("DescribeTable", TableName=arn.replace(ACCOUNT, FOREIGN_ACCOUNT))
    table.listing_row("ListTables", "TableNames")
    table.row("UpdateTable", **named, DeletionProtectionEnabled=False)
    table.row("DescribeTimeToLive", **named)
    table.row("DescribeContinuousBackups", **named)
    table.row("UpdateContinuousBackups", **named, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})

    table.row("TagResource", ResourceArn=arn, Tags=TAG_LIST)
    table.row("ListTagsOfResource", ResourceArn=arn)
    table.row("UntagResource", ResourceArn=arn, TagKeys=TAG_KEYS)

    table.row("PutItem", **named, Item=key)
    table.row("UpdateItem", **named, Key=key)
    table.row("GetItem", **named, Key=key)
    table.row("Scan", **named)
    values = {":k": key["leaseKey"]}
    table.row("Query", **named, KeyConditionExpression="leaseKey = :k", ExpressionAttributeValues=values)
    table.row("DeleteItem", **named, Key=key)

    put_item = {"Put": {**named, "Item": key}}
    table.row("TransactWriteItems", TransactItems=[put_item])
    check = {"ConditionCheck": {"TableName": "other", "Key": key, "ConditionExpression": "attribute_exists(a)"}}
    assert table.call(PERMITTED_BY_ACL, "TransactWriteItems", {"TransactItems": [put_item, check]})[0] == DENIED
    table.row("DeleteTable", **named)


def mapping_rows(table, name):
    source = f"arn:aws:kinesis:{REGION}:{ACCOUNT}:stream/source"
    created = table.row("CreateEventSourceMapping", EventSourceArn=source, FunctionName=name, StartingPosition="LATEST")
    uuid = created["UUID"]
    arn = created["EventSourceMappingArn"]
    table.row("GetEventSourceMapping", UUID=uuid)
    table.listing_row("ListEventSourceMappings", "EventSourceMappings")
    table.row("UpdateEventSourceMapping", UUID=uuid, BatchSize=5)
    table.row("UpdateEventSourceMapping", UUID=uuid, Enabled=False)

    table.row("TagResource", Resource=arn, Tags=TAG_MAP)
    table.row("ListTags", Resource=arn)
    table.row("ListTags", Resource=arn.replace(ACCOUNT, FOREIGN_ACCOUNT))
    table.row("UntagResource", Resource=arn, TagKeys=TAG_KEYS)
    table.row("DeleteEventSourceMapping", UUID=uuid)


def shard(number):
    return f"shardId-{number:012}"


def kinesis_rows(table, name):
    arn = f"arn:aws:kinesis:{REGION}:{ACCOUNT}:stream/{name}"
    table.row("CreateStream", StreamName=name, ShardCount=1)
    table.row("DescribeStream", StreamName=name)
    table.row("DescribeStreamSummary", StreamName=name)
    # All accounts name this cluster, so the foreign user's own account must not satisfy its policy.
    table.row("DescribeStreamSummary", StreamARN=arn.replace(ACCOUNT, FOREIGN_ACCOUNT))
    table.row("ListShards", StreamName=name)
    table.listing_row("ListStreams", "StreamNames")
    table.listing_row("DescribeLimits", "OpenShardCount")

    record = {"PartitionKey": "key", "Data": b"value"}
    table.row("PutRecord", StreamName=name, **record)
    table.row("PutRecords", StreamName=name, Records=[record])
    start = table.row("GetShardIterator", StreamName=name, ShardId=shard(0), ShardIteratorType="TRIM_HORIZON")
    assert len(table.row("GetRecords", ShardIterator=start["ShardIterator"])["Records"]) == 2

    consumer = table.row("RegisterStreamConsumer", StreamARN=arn, ConsumerName="reader")["Consumer"]["ConsumerARN"]
    table.row("DescribeStreamConsumer", ConsumerARN=consumer)
    table.row("DescribeStreamConsumer", StreamARN=arn, ConsumerName="reader")
    table.row("ListStreamConsumers", StreamARN=arn)
    events = table.row("SubscribeToShard", ConsumerARN=consumer, ShardId=shard(0), StartingPosition={"Type": "LATEST"})
    events["EventStream"].close()

    table.row("AddTagsToStream", StreamName=name, Tags=TAG_MAP)
    table.row("ListTagsForStream", StreamName=name)
    table.row("RemoveTagsFromStream", StreamName=name, TagKeys=TAG_KEYS)
    for resource in (arn, consumer):
        table.row("TagResource", ResourceARN=resource, Tags=TAG_MAP)
        table.row("ListTagsForResource", ResourceARN=resource)
        table.row("UntagResource", ResourceARN=resource, TagKeys=TAG_KEYS)
        table.row("PutResourcePolicy", ResourceARN=resource, Policy='{"Statement": {"Effect": "Allow"}}')
        table.row("GetResourcePolicy", ResourceARN=resource)
        table.row("DeleteResourcePolicy", ResourceARN=resource)

    key = {"StreamName": name, "EncryptionType": "KMS", "KeyId": "alias/aws/kinesis"}
    table.row("StartStreamEncryption", "InvalidArgumentException", **key)
    table.row("StopStreamEncryption", **key)

    kinesis_update_rows(table, arn)
    table.row("DeregisterStreamConsumer", ConsumerARN=consumer)
    table.row("DeleteStream", StreamName=name)


def kinesis_update_rows(table, arn):
    def is_active():
        summary = client(ENDPOINTS[0], "kinesis").describe_stream_summary(StreamARN=arn)
        return summary["StreamDescriptionSummary"]["StreamStatus"] == "ACTIVE"

    def update(operation, **parameters):
        table.row(operation, StreamARN=arn, **parameters)
        wait_for(f"the end of {operation}", is_active)

    update("IncreaseStreamRetentionPeriod", RetentionPeriodHours=48)
    update("DecreaseStreamRetentionPeriod", RetentionPeriodHours=24)
    update("EnableEnhancedMonitoring", ShardLevelMetrics=["ALL"])
    update("DisableEnhancedMonitoring", ShardLevelMetrics=["ALL"])
    update("UpdateMaxRecordSize", MaxRecordSizeInKiB=2048)
    update("SplitShard", ShardToSplit=shard(0), NewStartingHashKey=str(2**127))
    update("MergeShards", ShardToMerge=shard(1), AdjacentShardToMerge=shard(2))
    update("UpdateShardCount", TargetShardCount=2, ScalingType="UNIFORM_SCALING")
    update("UpdateStreamMode", StreamModeDetails={"StreamMode": "ON_DEMAND"})


def firehose_rows(table, name):
    stream = {"DeliveryStreamName": name}
    table.row("CreateDeliveryStream", **stream, ExtendedS3DestinationConfiguration=BUCKET)
    description = table.row("DescribeDeliveryStream", **stream)["DeliveryStreamDescription"]
    table.listing_row("ListDeliveryStreams", "DeliveryStreamNames")
    table.row(
        "UpdateDestination",
        **stream,
        CurrentDeliveryStreamVersionId=description["VersionId"],
        DestinationId=description["Destinations"][0]["DestinationId"],
        ExtendedS3DestinationUpdate={"Prefix": "new/"},
    )

    table.row("PutRecord", **stream, Record={"Data": b"value"})
    table.row("PutRecordBatch", **stream, Records=[{"Data": b"value"}])

    table.row("TagDeliveryStream", **stream, Tags=TAG_LIST)
    table.row("ListTagsForDeliveryStream", **stream)
    table.row("UntagDeliveryStream", **stream, TagKeys=TAG_KEYS)

    table.row("StartDeliveryStreamEncryption", "InvalidArgumentException", **stream)
    table.row("StopDeliveryStreamEncryption", **stream)
    table.row("DeleteDeliveryStream", **stream)


def video_rows(table, name):
    def version():
        return table.row("DescribeStream", StreamName=name)["StreamInfo"]["Version"]

    arn = table.row("CreateStream", StreamName=name, DataRetentionInHours=24)["StreamARN"]
    table.row("DescribeStream", StreamARN=arn.replace(ACCOUNT, FOREIGN_ACCOUNT))
    table.listing_row("ListStreams", "StreamInfoList")
    table.row("GetDataEndpoint", StreamName=name, APIName="PUT_MEDIA")
    table.row("UpdateStream", StreamName=name, CurrentVersion=version(), DeviceName="door")
    change = {"Operation": "INCREASE_DATA_RETENTION", "DataRetentionChangeInHours": 1}
    table.row("UpdateDataRetention", StreamName=name, CurrentVersion=version(), **change)

    table.row("TagStream", StreamName=name, Tags=TAG_MAP)
    table.row("ListTagsForStream", StreamName=name)
    table.row("UntagStream", StreamName=name, TagKeyList=TAG_KEYS)
    table.row("TagResource", ResourceARN=arn, Tags=TAG_LIST)
    table.row("ListTagsForResource", ResourceARN=arn)
    table.row("UntagResource", ResourceARN=arn, TagKeyList=TAG_KEYS)

    media_rows(table, name)
    hls_rows(table, name)
    table.row("DeleteStream", StreamARN=arn)


def media_rows(table, name):
    headers = {"x-amzn-stream-name": name, "x-amzn-fragment-timecode-type": "ABSOLUTE"}
    table.http_row("PutMedia", "POST", "/putMedia", headers=headers)
    fragments = put(name, recording(1), keys=[table.control.key, table.control.secret])

    table.row("ListFragments", StreamName=name)
    table.row("GetMedia", StreamName=name, StartSelector={"StartSelectorType": "EARLIEST"})["Payload"].close()
    table.row("GetMediaForFragmentList", StreamName=name, Fragments=fragments)["Payload"].close()
    table.row("GetClip", StreamName=name, ClipFragmentSelector=selector())["Payload"].close()

    times = {"StartTimestamp": START, "EndTimestamp": START + 1, "SamplingInterval": 3000}
    table.row("GetImages", StreamName=name, ImageSelectorType="PRODUCER_TIMESTAMP", Format="JPEG", **times)


def hls_rows(table, name):
    playback = {"PlaybackMode": "ON_DEMAND", "HLSFragmentSelector": selector()}
    url = table.row("GetHLSStreamingSessionURL", StreamName=name, **playback)["HLSStreamingSessionURL"]

    master = session_row(table, "GetHLSMasterPlaylist", url)
    playlist = session_row(table, "GetHLSMediaPlaylist", master)
    session_row(table, "GetMP4InitFragment", playlist)
    session_row(table, "GetMP4MediaFragment", playlist)
    session_row(table, "GetTSFragment", playlist.replace("getMP4MediaFragment.mp4", "getTSFragment.ts"))


def session_row(table, operation, links):
    """Follows the operation's link in `links`. Only the session's token counts, whoever signs the request."""
    table.called.add(operation)
    path = "/hls/v1/" + re.search(rf'{operation}[^"\s]+', links, re.IGNORECASE)[0]
    token = parse_qs(urlsplit(path).query)["SessionToken"][0]
    altered = token[:-8] + ("B" if token[-8] == "A" else "A") + token[-7:]

    for who, caller in UNAUTHORIZED.items():
        for invalid in ("", altered):
            code, output = table.send(caller, "GET", path.replace(token, invalid))
            assert code == "NotAuthorizedException", f"{operation} as {who}: got {code}: {output}"

    code, output = table.send(UNAUTHORIZED["an anonymous caller"], "GET", path)
    assert code == OK, f"{operation} with the session's token: got {code}: {output}"
    return output
