"""Kinesis streams whose records are only in the bucket."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import timedelta

import test_firehose_support as firehose
from botocore.exceptions import BotoCoreError, ClientError
from test_lambda_support import Function, create, kinesis, put, reshard, shard, stream
from test_support import client, fails, wait_for
from test_tiering_support import broken_bucket, configure, output, restart, setting, wait_for_eviction

DAY_MS = 86_400_000
FETCH_RATE = "remote.log.manager.fetch.max.bytes.per.second"
# More than a broker's reads at a time.
STALLED_SHARDS = 24


def iterator(name, number=0, kind="TRIM_HORIZON", **more):
    arguments = {"StreamName": name, "ShardId": shard(number), "ShardIteratorType": kind, **more}
    return kinesis.get_shard_iterator(**arguments)["ShardIterator"]


def read(shard_iterator):
    """Reads until the end of the shard, or until a response says that it is not behind."""
    records = []
    while shard_iterator:
        page = kinesis.get_records(ShardIterator=shard_iterator)
        records += page["Records"]
        shard_iterator = page["MillisBehindLatest"] and page.get("NextShardIterator")
    return records


def data(records):
    return [record["Data"].decode() for record in records]


@contextmanager
def persistent_readers(iterators):
    """Each reads one shard, and retries as an SDK does, but until the block ends."""
    ended = threading.Event()

    def read_with_retries(shard_iterator):
        while not ended.wait(0.1):
            try:
                return read(shard_iterator)
            except ClientError as error:
                assert error.response["Error"]["Code"] == "InternalFailureException", error
            except BotoCoreError:
                # The broker is restarting.
                continue
        return []

    with ThreadPoolExecutor(len(iterators)) as pool:
        try:
            yield [pool.submit(read_with_retries, each) for each in iterators]
        finally:
            ended.set()


def stream_readers():
    stream("orders")
    # The second record exceeds what a waiting fetch returns.
    parent = ["a", "b" * 200_000, "c"]
    numbers = put("orders", *parent[:2])
    written = time.time()
    wait_for("a later timestamp", lambda: time.time() > written + 0.01)
    numbers += put("orders", parent[2])

    # The lower child continues the partition.
    reshard("split_shard", "orders", ShardToSplit=shard(0), NewStartingHashKey=str(2**128 - 1))
    put("orders", "d", "e")
    wait_for_eviction("orders", 2)
    restart()

    records = read(iterator("orders"))
    assert (data(records), [record["SequenceNumber"] for record in records]) == (parent, numbers)
    assert data(read(iterator("orders", 1))) == ["d", "e"]
    assert data(read(iterator("orders", kind="AT_SEQUENCE_NUMBER", StartingSequenceNumber=numbers[1]))) == parent[1:]
    assert data(read(iterator("orders", kind="AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=numbers[1]))) == ["c"]
    before_last = records[2]["ApproximateArrivalTimestamp"] - timedelta(milliseconds=2)
    assert data(read(iterator("orders", kind="AT_TIMESTAMP", Timestamp=before_last))) == ["c"]
    assert kinesis.get_records(ShardIterator=iterator("orders"), Limit=1)["MillisBehindLatest"] > 10

    restart()
    arn = kinesis.describe_stream_summary(StreamName="orders")["StreamDescriptionSummary"]["StreamARN"]
    consumer = kinesis.register_stream_consumer(StreamARN=arn, ConsumerName="c")["Consumer"]
    subscription = kinesis.subscribe_to_shard(
        ConsumerARN=consumer["ConsumerARN"], ShardId=shard(0), StartingPosition={"Type": "TRIM_HORIZON"}
    )
    events = [event["SubscribeToShardEvent"] for event in subscription["EventStream"]]
    assert [each for event in events for each in data(event["Records"])] == parent
    assert len(events[-1]["ChildShards"]) == 2

    function = Function("orders")
    create("orders")
    function.receives(*parent, "d", "e")


def stream_retention():
    configure("cluster", "aws.remote.storage.enable=false")
    stream("later", "old")
    assert setting("later", "remote.storage.enable") == "false"
    configure("topic", "later", "remote.storage.enable=true")
    wait_for_eviction("later", 1)

    kinesis.increase_stream_retention_period(StreamName="later", RetentionPeriodHours=72)
    configure("topic", "later", f"local.retention.ms={2 * DAY_MS}")
    kinesis.decrease_stream_retention_period(StreamName="later", RetentionPeriodHours=24)
    assert setting("later", "local.retention.ms") == str(DAY_MS)
    assert data(read(iterator("later"))) == ["old"]

    configure("cluster", "aws.remote.storage.enable=true", f"log.local.retention.ms={2 * DAY_MS}")
    stream("short")
    assert [setting("short", key) for key in ("remote.storage.enable", "local.retention.ms")] == ["true", str(DAY_MS)]


def serves_recent_records(prefix):
    """Each of these calls would time out behind the stalled readers."""
    position = iterator("live", kind="LATEST")
    written = [f"{prefix}-{number}" for number in range(20)]
    for each in written:
        put("live", each)
        page = kinesis.get_records(ShardIterator=position)
        assert data(page["Records"]) == [each]
        position = page["NextShardIterator"]
    wait_for("the delivery", lambda: written[-1].encode() in b"".join(firehose.objects("live").values()))


def outage_stalls_no_other_stream():
    stream("live")
    configure("topic", "live", f"local.retention.ms={DAY_MS}")
    firehose.create("live", firehose.stream_source("live"))

    stream("cold", shards=STALLED_SHARDS)
    expected = [f"{number:04}" * 1000 for number in range(STALLED_SHARDS)]
    for one, each in zip(kinesis.list_shards(StreamName="cold")["Shards"], expected, strict=True):
        key = one["HashKeyRange"]["StartingHashKey"]
        kinesis.put_record(StreamName="cold", Data=each, PartitionKey="k", ExplicitHashKey=key)
    wait_for_eviction("cold", STALLED_SHARDS)
    positions = [iterator("cold", number) for number in range(STALLED_SHARDS)]

    configure("cluster", f"{FETCH_RATE}=1")
    with persistent_readers(positions) as readers:
        serves_recent_records("slow")
        assert not all(reader.done() for reader in readers)
        output("config", "unset", "cluster", FETCH_RATE, "--yes")

        with broken_bucket():
            function = Function("cold")
            create("cold")
            serves_recent_records("broken")
            assert not function.events

        assert [each for reader in readers for each in data(reader.result(timeout=120))] == expected

    wait_for("the mapping", lambda: sorted(function.data()) == expected)
    restart()
    firehose.create("cold", firehose.kafka_source("cold", ReadFromTimestamp=1))
    wait_for("the delivery", lambda: len(b"".join(firehose.objects("cold").values())) >= len("".join(expected)))
    delivered = b"".join(firehose.objects("cold").values())
    assert all(each.encode() in delivered for each in expected)


def errors_name_the_bucket():
    stream("cold", "old")
    wait_for_eviction("cold", 1)
    position = iterator("cold")
    [record] = read(position)

    def fails_in_bucket(call):
        with fails("InternalFailureException", "tiered storage"):
            call()

    with broken_bucket(), ThreadPoolExecutor() as pool:
        at = record["ApproximateArrivalTimestamp"]
        calls = [lambda: read(position), lambda: iterator("cold", kind="AT_TIMESTAMP", Timestamp=at)]
        list(pool.map(fails_in_bucket, calls))
    assert data(read(position)) == ["old"]


def disabled_storage_refuses_new_streams():
    configure("cluster", "aws.remote.storage.enable=true")
    with fails("InvalidArgumentException", "aws.remote.storage.enable"):
        stream("refused")
    with fails("InvalidArgumentException", "aws.remote.storage.enable"):
        client("kinesisvideo").create_stream(StreamName="refused")
    assert kinesis.list_streams()["StreamNames"] == []
