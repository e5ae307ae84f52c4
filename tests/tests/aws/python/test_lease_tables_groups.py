"""A lease table as `millrace group`, the console and the metrics show it."""

import json
import urllib.request

from test_lease_tables_support import create, put
from test_support import METRICS, client, metric, millrace, wait_for

kinesis = client("kinesis")


def shard(number):
    return f"shardId-{number:012}"


def output(*arguments):
    done = millrace(*arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout


def described(name):
    return json.loads(output("group", "describe", name, "-o", "json"))


def rows(name):
    [found] = described(name)
    return [(each["topic"], each["shard"], each["owner"], each["lag"]) for each in found["shards"]]


def anywhere(series):
    return [value for node in (1, 2, 3) if (value := metric(series, node)) is not None]


def put_records(stream, hash_key, count):
    records = [{"PartitionKey": "k", "ExplicitHashKey": str(hash_key), "Data": b"x"}] * count
    return [record["SequenceNumber"] for record in kinesis.put_records(StreamName=stream, Records=records)["Records"]]


def console(path):
    with urllib.request.urlopen(METRICS[1].removesuffix("metrics") + "console/" + path) as response:
        return response.read().decode()


def test_a_checkpoint_identifies_the_stream():
    for name in ("clicks", "orders", "views"):
        kinesis.create_stream(StreamName=name, ShardCount=2)
    numbers = put_records("orders", 0, 10)
    put_records("orders", 2**127, 4)

    create("billing")
    put("billing", shard(0), checkpoint="TRIM_HORIZON", leaseOwner="<b>one")
    put("billing", shard(1), checkpoint="TRIM_HORIZON")
    put("billing", "Leader", ownerName="one")
    assert rows("billing") == [(None, shard(0), "<b>one", None), (None, shard(1), None, None)]

    put("billing", shard(0), checkpoint=numbers[2], leaseOwner="<b>one")
    assert rows("billing") == [("orders", shard(0), "<b>one", 7), ("orders", shard(1), None, 4)]


def test_the_list_the_console_and_the_metrics_agree():
    [listed] = json.loads(output("group", "list", "-o", "json"))
    assert [listed[name] for name in ("name", "type", "state", "members", "lag")] == ["billing", "kcl", "Stable", 1, 11]
    assert "KCL application" in output("group", "describe", "billing")

    assert "billing" in console("groups")
    page = console("group?name=billing")
    assert shard(1) in page and "&lt;b&gt;one" in page and "<b>one" not in page

    series = f'millrace_group_shard_lag{{group="billing",topic="orders",shard="{shard(0)}",owner="<b>one"}}'
    wait_for("the shard's lag", lambda: anywhere(series) == [7])
    wait_for("the group's lag", lambda: anywhere('millrace_group_lag{group="billing",topic="orders"}') == [11])


def test_children_without_a_lease_are_part_of_the_lag():
    kinesis.split_shard(StreamName="orders", ShardToSplit=shard(0), NewStartingHashKey="1000")
    kinesis.get_waiter("stream_exists").wait(StreamName="orders", WaiterConfig={"Delay": 1})
    put_records("orders", 0, 2)
    [number] = put_records("orders", 1000, 1)
    assert [(name, lag) for _, name, _, lag in rows("billing")] == [
        (shard(n), lag) for n, lag in enumerate((7, 4, 2, 1))
    ]

    put("billing", shard(0), checkpoint="SHARD_END")
    put("billing", shard(2), checkpoint="TRIM_HORIZON", leaseOwner="two")
    put("billing", shard(3), checkpoint=number, leaseOwner="two")
    assert [lag for *_, lag in rows("billing")] == [0, 4, 2, 0]


def test_an_application_of_several_streams_names_them():
    create("all")
    for name, count in [("clicks", 3), ("views", 5)]:
        put_records(name, 0, count)
        stream = f"000000000000:{name}:1"
        put("all", f"{stream}:{shard(0)}", streamName=stream, shardId=shard(0), checkpoint="TRIM_HORIZON")
    assert rows("all") == [("clicks", shard(0), None, 3), ("views", shard(0), None, 5)]


def test_an_application_has_no_offsets_to_reset_or_delete():
    for arguments in (["delete", "billing"], ["reset-offsets", "billing", "--topic", "orders", "--to-latest"]):
        done = millrace("group", *arguments, "--yes")
        assert done.returncode != 0 and "aws dynamodb delete-table" in done.stderr, done
    assert len(described("billing")) == 1


def test_a_kafka_group_can_have_the_same_name():
    output("consume", "clicks", "--group", "billing", "-n", "1")
    assert sorted(found.get("type") == "kcl" for found in described("billing")) == [False, True]
