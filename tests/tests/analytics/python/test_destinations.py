"""SQL between Kinesis streams, and into Firehose."""

import json

import boto3
from test_analytics_support import PATIENCE, ROLE, Application, Broker, committed, produce, query
from test_support import HOME, Manager, kill, millrace, wait_for

ENDPOINT = "127.0.0.1:4566"
SQL = "CREATE TABLE doubled (n BIGINT); INSERT INTO doubled SELECT 2 * n FROM numbers"
DIRECT_PUT = (
    "CREATE TABLE copies WITH ('connector' = 'firehose', 'delivery-stream' = 'direct') AS SELECT n FROM numbers"
)


def client(service):
    keys = {"aws_access_key_id": "dummy", "aws_secret_access_key": "dummy"}
    return boto3.client(service, endpoint_url=f"http://{ENDPOINT}", region_name="eu-west-1", **keys)


def read(kinesis, stream):
    values = []
    for shard in kinesis.list_shards(StreamName=stream)["Shards"]:
        start = {"StreamName": stream, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        records = kinesis.get_records(ShardIterator=kinesis.get_shard_iterator(**start)["ShardIterator"])["Records"]
        values += [json.loads(record["Data"])["n"] for record in records]
    return sorted(values)


def streams():
    with Broker("--override", f"aws.listeners={ENDPOINT}"), Manager() as manager:
        kinesis = client("kinesis")
        for name in ("numbers", "doubled"):
            kinesis.create_stream(StreamName=name, ShardCount=2)
            kinesis.get_waiter("stream_exists").wait(StreamName=name, WaiterConfig={"Delay": 1})
        records = [{"Data": json.dumps({"n": n}), "PartitionKey": str(n)} for n in range(20)]
        assert kinesis.put_records(StreamName="numbers", Records=records)["FailedRecordCount"] == 0
        application = Application(manager, "double", {"TextContent": SQL})
        assert application.start() is None
        wait_for("the output", lambda: len(read(kinesis, "doubled")) >= 20, PATIENCE)
        assert read(kinesis, "doubled") == list(range(0, 40, 2))
        application.delete()


def merged_stream_and_avro():
    with Broker("--override", f"aws.listeners={ENDPOINT}"):
        kinesis = client("kinesis")
        kinesis.create_stream(StreamName="merged", ShardCount=1)
        kinesis.split_shard(StreamName="merged", ShardToSplit="shardId-0", NewStartingHashKey="100")
        kinesis.merge_shards(StreamName="merged", ShardToMerge="shardId-1", AdjacentShardToMerge="shardId-2")
        produce("numbers", [{"n": n, "pad": "x" * 500} for n in range(2000)])

        rows = query("""
            CREATE TABLE merged (n BIGINT, pad STRING); INSERT INTO merged SELECT n, pad FROM numbers;
            CREATE TABLE packed (kg INT NOT NULL) WITH ('format' = 'avro'); INSERT INTO packed VALUES (33);
            SELECT kg FROM packed""")
        assert read(kinesis, "merged") == list(range(2000))
        assert (rows, committed("packed")) == ([{"kg": 33}], ["B"])


def create_delivery_stream(name, **source):
    destination = {
        "RoleARN": ROLE,
        "BucketARN": "arn:aws:s3:::archive",
        "BufferingHints": {"SizeInMBs": 1, "IntervalInSeconds": 0},
        "ProcessingConfiguration": {"Enabled": True, "Processors": [{"Type": "AppendDelimiterToRecord"}]},
    }
    client("firehose").create_delivery_stream(
        DeliveryStreamName=name, ExtendedS3DestinationConfiguration=destination, **source
    )


def delivered(name):
    objects = (path for path in HOME.glob(f"buckets/archive/**/{name}-*") if "#" not in path.name)
    return sorted(json.loads(line)["n"] for path in objects for line in path.read_text().splitlines())


def firehose():
    with (
        Broker("--override", f"aws.listeners={ENDPOINT}", "--override", "aws.s3.directory=buckets"),
        Manager() as manager,
    ):
        produce("numbers", [{"n": n} for n in range(20)])
        millrace("topic", "create", "doubled")
        authentication = {"RoleARN": ROLE, "Connectivity": "PRIVATE"}
        source = {"MSKClusterARN": "arn:any", "TopicName": "doubled", "AuthenticationConfiguration": authentication}
        create_delivery_stream("sourced", DeliveryStreamType="MSKAsSource", MSKSourceConfiguration=source)
        # Its name starts with the other one's, and it must get nothing.
        create_delivery_stream("direct.other")
        application = Application(manager, "double", {"TextContent": f"{SQL}; {DIRECT_PUT}"})
        assert "no DirectPut delivery stream direct" in application.start("READY")
        create_delivery_stream("direct")
        assert application.start() is None

        def check(count):
            wait_for("the delivery", lambda: min(map(len, map(delivered, ("sourced", "direct")))) >= count, PATIENCE)
            assert delivered("sourced") == list(range(0, 2 * count, 2))
            assert delivered("direct") == list(range(count))

        check(20)
        produce("numbers", [{"n": n} for n in range(20, 40)])
        kill(application.pid())
        produce("numbers", [{"n": n} for n in range(40, 60)])
        check(60)
        client("firehose").put_record(DeliveryStreamName="direct", Record={"Data": b'{"n": 60}'})
        wait_for("the delivery", lambda: delivered("direct") == list(range(61)))
        assert delivered("direct.other") == []
        application.delete()
