"""The KPL and KCL workers across a split, a merge, and killed workers and brokers. Only Millrace serves them."""

import json
import os

from test_scene import JAVA, OUTPUT, STREAM, crash, has_metrics, reshard, scene_with_logs, shard
from test_support import ENDPOINTS, client, control, millrace

APPLICATION = "application"


def start_worker(scene, name, endpoint, mode):
    command = [*JAVA, "-cp", os.environ["WORKER_CLASSPATH"], "Worker", STREAM, name, endpoint, mode, OUTPUT]
    return scene.start(name, command)


def checkpoints():
    items = client("dynamodb").scan(TableName=APPLICATION, ConsistentRead=True)["Items"]
    return {item["leaseKey"]["S"]: item["checkpoint"]["S"] for item in items if "checkpoint" in item}


def as_group():
    [found] = json.loads(millrace("group", "describe", APPLICATION, "-o", "json").stdout)
    return found


def owners():
    return {each["owner"] for each in as_group()["shards"] if not each["finished"]}


def start_two_workers(scene, mode):
    reshard("create_stream", ShardCount=2)
    scene.start_producer()
    first = start_worker(scene, "first", ENDPOINTS[0], mode)
    scene.put_round()
    # If two workers create the lease table's first items at once, the KCL shuts one of them down.
    scene.catch_up()

    second = start_worker(scene, "second", ENDPOINTS[-1], mode)
    scene.wait("a lease for each worker", lambda: owners() == {"first", "second"})

    def both_work():
        scene.put_round()
        return scene.ledger.read().rounds_by_worker.keys() == {"first", "second"}

    scene.wait("records at both workers", both_work)
    return first, second


def check_end(scene):
    scene.wait("the last checkpoints", lambda: as_group()["lag"] == 0)
    stored = checkpoints()
    assert all(stored.get(shard(number), "SHARD_END") == "SHARD_END" for number in (0, 1, 3)), stored
    assert all(stored[shard(number)].isdigit() for number in (2, 4)), stored
    assert scene.ledger.shards == {shard(number) for number in range(5)}
    assert scene.ledger.aggregated["true"] > scene.ledger.aggregated["false"]


def test_one_worker():
    with scene_with_logs(keys=100) as scene:
        reshard("create_stream", ShardCount=1)
        records = [{"PartitionKey": f"key-{key}", "Data": b"0"} for key in range(scene.keys)]
        last = client("kinesis").put_records(StreamName=STREAM, Records=records)["Records"][-1]

        start_worker(scene, "only", ENDPOINTS[0], "fan-out")
        scene.wait("the first record", OUTPUT.read_text)
        scene.wait("the checkpoint", lambda: checkpoints() == {shard(0): last["SequenceNumber"]})
        assert OUTPUT.read_text().split("\n")[1:-1] == [f"only {shard(0)} key-{key} 0 false;" for key in range(100)]

        [position] = as_group()["shards"]
        assert [position[name] for name in ("topic", "shard", "owner", "lag")] == [STREAM, shard(0), "only", 0]
        scene.wait("the KCL's metrics", lambda: has_metrics(APPLICATION))


def reshards_and_kills(mode):
    with scene_with_logs(keys=100) as scene:
        workers = start_two_workers(scene, mode)
        scene.split_and_merge()
        for node in range(1, len(ENDPOINTS) + 1):
            scene.under_load(f"kill {node}", lambda node=node: crash(node))
        if len(ENDPOINTS) > 1:
            # No client has this node's address, and it stays down.
            scene.under_load("failover", lambda: control("kill", 2))

        for worker in workers:
            scene.stop(worker)
        check_end(scene)

        scene.put_round()
        start_worker(scene, "third", ENDPOINTS[0], mode)
        scene.catch_up()
        assert scene.ledger.rounds_by_worker["third"] == {scene.rounds - 1}

        arn = client("kinesis").describe_stream_summary(StreamName=STREAM)["StreamDescriptionSummary"]["StreamARN"]
        assert len(client("kinesis").list_stream_consumers(StreamARN=arn)["Consumers"]) == (mode == "fan-out")


def test_polling():
    reshards_and_kills("polling")


def test_fan_out():
    reshards_and_kills("fan-out")


def test_million():
    """KCL 1 polls, and the others use fan-out, which is their default."""
    with scene_with_logs(keys=5000) as scene:
        workers = dict(zip(["first", "second"], start_two_workers(scene, "fan-out"), strict=True))
        scene.split_and_merge()

        # The KCL also balances finished leases, so one worker can have both open shards.
        busy = max(scene.wait("an owner", lambda: owners() - {None}))
        scene.under_load("killed worker", lambda: scene.kill(workers[busy]))
        start_worker(scene, "third", ENDPOINTS[-1], "fan-out")
        scene.under_load("killed broker", lambda: crash(as_group()["coordinator"]))

        scene.complete(1_000_000)
        check_end(scene)
        scene.wait("the KPL's metrics", lambda: has_metrics("KinesisProducerLibrary"))
