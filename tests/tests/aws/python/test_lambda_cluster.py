"""Mappings and Firehose on three brokers: key order across resharding and failover, and rights."""

import base64
import json
import threading
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor

import test_firehose_support as firehose
from test_lambda_support import (
    Function,
    HandlerError,
    as_group,
    create,
    kinesis,
    on_failure,
    output,
    reshard,
    shard,
    stream,
    topic_source,
    wait_for_checkpoint,
)
from test_support import client, control, fails, metric, wait_for

DENIED = "AccessDeniedException"
KEYS = 20


class Rounds:
    """Each round puts its number under every key."""

    def __init__(self, name):
        self.name = name
        self.count = 0

    def put(self, rounds, through=kinesis):
        for _ in range(rounds):
            records = [{"PartitionKey": str(key), "Data": f"{key} {self.count}"} for key in range(KEYS)]
            assert through.put_records(StreamName=self.name, Records=records)["FailedRecordCount"] == 0
            self.count += 1

    def put_across_resharding(self):
        self.put(10)
        reshard("split_shard", self.name, ShardToSplit=shard(0), NewStartingHashKey=str(2**126))
        self.put(10)
        reshard("merge_shards", self.name, ShardToMerge=shard(3), AdjacentShardToMerge=shard(1))
        self.put(10)

    def check(self, delivered):
        """A record may be repeated, but each key's rounds first appear in order and without a gap."""
        wait_for("all records", lambda: len(set(delivered())) == KEYS * self.count, 120)
        expected = defaultdict(int)
        for key, number in map(str.split, delivered()):
            assert int(number) <= expected[key], f"key {key} has {number} before {expected[key]}"
            expected[key] += int(number) == expected[key]


def test_children_wait_for_a_parent_that_fails():
    def handler(event):
        if event["Records"][0]["eventID"].startswith(shard(1)) and len(failures) < 4:
            failures.append(event)
            raise HandlerError("not yet")

    failures = []
    stream("parents", shards=2)
    rounds = Rounds("parents")
    rounds.put_across_resharding()

    function = Function("parents", handler)
    create("parents", BatchSize=7, ParallelizationFactor=3)
    rounds.check(function.data)
    assert len(function.accepted) == KEYS * rounds.count


def test_concurrent_calls_map_a_source_to_a_function_once():
    stream("raced")
    clients = [client("lambda", node) for node in (1, 2, 3) * 4]
    barrier = threading.Barrier(len(clients))

    def send_together(**_):
        barrier.wait()

    for through in clients:
        through.list_event_source_mappings()
        through.meta.events.register("before-send", send_together)

    def race(call):
        """Returns the results of the calls that did not conflict."""

        def attempt(index):
            try:
                return call(index, clients[index])
            except clients[index].exceptions.ResourceConflictException:
                return None

        with ThreadPoolExecutor(len(clients)) as pool:
            return [result for result in pool.map(attempt, range(len(clients))) if result]

    same = race(lambda _, through: create("raced", through, Enabled=False))
    distinct = race(lambda index, through: create("raced", through, Enabled=False, FunctionName=f"f{index}"))
    updated = race(lambda index, through: through.update_event_source_mapping(UUID=distinct[index], FunctionName="one"))
    assert (len(same), len(distinct), len(updated)) == (1, len(clients), 1)

    for uuid in same + distinct:
        client("lambda").delete_event_source_mapping(UUID=uuid)


def test_firehose_reads_parents_before_children():
    def invoke(request):
        records = json.loads(request.body)["records"]
        resharded.wait(60)
        seen.extend(base64.b64decode(record["data"]).decode() for record in records)
        return 200, {"records": [{"result": "Ok", **record} for record in records]}

    seen = []
    resharded = threading.Event()
    firehose.routes["/2015-03-31/functions/ordered/invocations"] = invoke
    stream("ordered", shards=2)
    processors = firehose.processors(Lambda=firehose.function("ordered", BufferIntervalInSeconds="0"))
    firehose.create("ordered", firehose.stream_source("ordered"), **processors)

    rounds = Rounds("ordered")
    rounds.put_across_resharding()
    resharded.set()
    rounds.check(lambda: seen)


def test_another_broker_continues_after_a_kill_and_a_pause():
    stream("failover", shards=3)
    function = Function("failover")
    uuid = create("failover", BatchSize=10, ParallelizationFactor=2)
    rounds = Rounds("failover")

    for fault, repair in [("kill", "start"), ("pause", "resume")]:
        rounds.put(10)
        wait_for_checkpoint(uuid)
        owner = as_group(uuid)["coordinator"]
        settled = len(function.accepted), rounds.count

        rounds.put(10)
        control(fault, owner)
        other = client("kinesis", owner % 3 + 1)
        wait_for("the new leaders", lambda other=other: is_writable(other))
        rounds.put(10, other)
        rounds.check(function.data)
        control(repair, owner)

        repeated = [data for data in function.data()[settled[0] :] if int(data.split()[1]) < settled[1]]
        assert not repeated, "records before the checkpoint were delivered again"

    rounds.put(10)
    rounds.check(function.data)


def is_writable(through):
    """A put that is in flight at a paused leader may fail."""
    shards = through.list_shards(StreamName="failover")["Shards"]
    start = {"StreamName": "failover", "ShardIteratorType": "LATEST"}
    try:
        return all(through.get_shard_iterator(**start, ShardId=each["ShardId"]) for each in shards)
    except through.exceptions.ClientError:
        return False


def user(name, service="lambda", node=2):
    return client(service, node, aws_access_key_id=name, aws_secret_access_key=name)


def rights_of_the_caller_decide_what_a_mapping_reads_and_writes():
    def allow(operation, kind, name):
        output("acl", "add", "IAM:writer", operation, kind, name)
        # Each broker applies an ACL when it has read the record, and the writer calls node 2.
        newest = max(metric("millrace_metadata_index", node) for node in (1, 2, 3))
        wait_for("the ACL on node 2", lambda: metric("millrace_metadata_index", 2) >= newest)

    admin = user("admin", "kinesis")
    writer = user("writer")
    for name in ("open", "secret"):
        admin.create_stream(StreamName=name, ShardCount=3)
    for name in ("plain", "failures"):
        output("topic", "create", name)

    allow("read", "topic", "open")
    with fails(DENIED, "Group __lambda.open"):
        create("open", writer)
    allow("read", "group", "__lambda.open")

    named_group = {"AmazonManagedKafkaEventSourceConfig": {"ConsumerGroupId": "billing"}}
    for part, members in [
        ("Topic secret", {"EventSourceArn": "arn:aws:kinesis:eu-west-1:000000000000:stream/secret"}),
        ("topic plain", topic_source("plain")),
        ("topic failures", on_failure("kafka://failures")),
        ("group billing", topic_source("open") | named_group),
    ]:
        with fails(DENIED, part):
            create("open", writer, **members)

    function = Function("open")
    uuid = create("open", writer)
    admin.put_record(StreamName="open", PartitionKey="k", Data=b"a")
    function.receives("a")
    with fails(DENIED, "Group __lambda.other"):
        writer.update_event_source_mapping(UUID=uuid, FunctionName="other")

    allow("read", "topic", "plain")
    allow("read", "group", "billing")
    output("produce", "plain", stdin="b\n")
    create("open", writer, **topic_source("plain"), **named_group)
    function.receives("a", "b")
    wait_for("the group", lambda: "billing" in output("group", "list", "-o", "name").split())
    wait_for("the group's offsets", lambda: as_group("billing")["lag"] == 0)

    # The right to a function's mappings must not redirect another user's source.
    hidden = create("secret", user("admin"), FunctionName="open")
    with fails(DENIED, "Topic secret"):
        writer.update_event_source_mapping(UUID=hidden, **on_failure("arn:aws:s3:::stolen"))
    assert user("nobody").list_event_source_mappings()["EventSourceMappings"] == []

    def quote(_):
        raise HandlerError("invalid card 4111")

    def result(caller):
        listed = caller.list_event_source_mappings()["EventSourceMappings"]
        return next(it["LastProcessingResult"] for it in listed if it["UUID"] == hidden)

    function.handler = quote
    admin.put_record(StreamName="secret", PartitionKey="k", Data=b"4111")
    wait_for("the problem", lambda: "invalid card 4111" in result(user("admin")))
    assert result(writer) == "PROBLEM: Lambda.FunctionError: Function call failed"

    def details(caller):
        return firehose.describe("leaky", user(caller, "firehose")).get("FailureDescription", {}).get("Details", "")

    transform = firehose.processors(Lambda=firehose.function("open", BufferIntervalInSeconds="0", NumberOfRetries="0"))
    destination = {"ExtendedS3DestinationConfiguration": firehose.s3("leaky", **transform)}
    source = firehose.stream_source("secret")
    user("admin", "firehose").create_delivery_stream(DeliveryStreamName="leaky", **destination, **source)
    allow("describe", "topic", "__firehose.leaky")
    admin.put_record(StreamName="secret", PartitionKey="k", Data=b"4111")
    wait_for("the failure", lambda: "invalid card 4111" in details("admin"))
    wait_for("its code", lambda: "Lambda.FunctionError" in details("writer"))
    assert "invalid card" not in details("writer")


def too_few_brokers_create_no_stream():
    with fails("InternalFailureException", "3"):
        stream("early")
    with fails("InternalFailureException", "3"):
        firehose.create("early")
    assert output("topic", "list", "-o", "name").split() == []


def rights_include_a_reserve_for_users_with_few_mappings():
    large = {"Enabled": False, "Tags": {f"{number:0128}": "v" * 256 for number in range(50)}}
    large["FilterCriteria"] = {"Filters": [{"Pattern": f'{{"key": ["{number:04000}"]}}'} for number in range(5)]}
    admin = user("admin")
    with fails("InvalidParameterValueException", "delete some"):
        for number in range(300):
            create("open", admin, FunctionName=f"large{number}", **topic_source("open"), **large)

    create("open", user("writer"), **topic_source("open"), **large)


def documents_have_a_reserve_for_users_with_few_streams():
    wide = "\U00020000"
    large = {"Tags": {f"{number}{wide * 126}": wide * 256 for number in range(50)}}
    admin = user("admin", "kinesis", 1)
    with fails("LimitExceededException", "delete some"):
        for number in range(1000):
            admin.create_stream(StreamName=f"large{number}", ShardCount=1, **large)

    user("writer", "kinesis", 1).create_stream(StreamName="own", ShardCount=1, **large)
    user("writer", "kinesisvideo", 1).create_stream(StreamName="camera")
    create("own", user("writer", node=1))
    with fails("LimitExceededException", "delete some"):
        admin.create_stream(StreamName="more", ShardCount=1)
