"""Conditional writes through every broker while leaders are killed and paused, and what outlives a broker's disk."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor

from botocore.exceptions import BotoCoreError, ClientError
from test_lease_tables_support import FAILED, add_index, create, dynamodb, get, item, keys, owned_by, put, scan, typed
from test_support import client, control, fails, metric, millrace, wait_for

NODES = (1, 2, 3)
TOPIC = "__lease_tables"


def partition():
    done = millrace("topic", "describe", TOPIC, "-o", "json")
    return json.loads(done.stdout)[0]["partitions"][0] if done.returncode == 0 else {}


def leader_with_full_isr():
    return wait_for("the ISR", lambda: len((found := partition()).get("in_sync", [])) == len(NODES) and found["leader"])


class Counter:
    """Compare-and-set from several threads. Each value has at most one winner, and no read goes back."""

    def __init__(self):
        self.won = []
        self.highest = 0
        self.lock = threading.Lock()
        self.stopped = threading.Event()

    def run(self, node):
        through = client("dynamodb", node)
        while not self.stopped.is_set():
            try:
                self.increment(through)
            except ClientError as error:
                code = error.response["Error"]["Code"]
                assert code == FAILED or error.response["ResponseMetadata"]["HTTPStatusCode"] >= 500, error.response
            except BotoCoreError:
                # The node is down.
                self.stopped.wait(0.05)

    def increment(self, through):
        known = self.highest
        read = int(get("counter", "c", through)["n"]["N"])
        assert read >= known, f"read {read} after {known}"
        self.observe(read)

        change = {"Expected": {"n": {"Value": typed(read)}}, "AttributeUpdates": {"n": {"Value": typed(read + 1)}}}
        through.update_item(TableName="counter", Key=item("c"), **change)
        self.won.append(read + 1)
        self.observe(read + 1)

    def observe(self, value):
        with self.lock:
            self.highest = max(self.highest, value)

    def advance(self, workers):
        def has_advanced():
            for worker in workers:
                assert not worker.done(), worker.result()
            return len(self.won) >= wanted

        wanted = len(self.won) + 30
        wait_for("more increments", has_advanced)


def test_one_of_the_concurrent_creations_wins():
    def attempt(node):
        try:
            return create("counter", clients[node])["TableStatus"]
        except ClientError as error:
            return error.response["Error"]["Code"]

    clients = {node: client("dynamodb", node) for node in NODES}
    with ThreadPoolExecutor() as pool:
        assert sorted(pool.map(attempt, NODES)) == ["ACTIVE", "ResourceInUseException", "ResourceInUseException"]


def test_compare_and_set_survives_failover():
    put("counter", "c", n=0)
    counter = Counter()

    with ThreadPoolExecutor(2 * len(NODES)) as pool:
        workers = [pool.submit(counter.run, node) for node in NODES * 2]
        try:
            for fault, repair in [("kill", "start"), ("pause", "resume"), ("stop", "start")]:
                counter.advance(workers)
                node = leader_with_full_isr()
                control(fault, node)
                counter.advance(workers)
                control(repair, node)
            counter.advance(workers)
        finally:
            counter.stopped.set()
    for worker in workers:
        worker.result()

    assert len(set(counter.won)) == len(counter.won), "two writers won one value"
    for node in NODES:
        assert int(get("counter", "c", client("dynamodb", node))["n"]["N"]) >= max(counter.won)


def replicas_are_awaited():
    with fails("InternalServerError", "needs 4 brokers"):
        create("early")
    assert partition() == {}


def durable_before():
    for name in ("kept", "reused", "deleted"):
        create(name)
        put(name, "old", leaseOwner="a")
    add_index("kept")
    dynamodb.delete_table(TableName="deleted")
    dynamodb.delete_table(TableName="reused")
    create("reused")
    put("reused", "new")
    put("kept", "removed")
    dynamodb.delete_item(TableName="kept", Key=item("removed"))
    dynamodb.transact_write_items(**transaction())

    def is_compacted():
        put("kept", "renewed", data="x" * 1000)
        dynamodb.delete_item(TableName="kept", Key=item("renewed"))
        return metric("millrace_cleaner_removed_bytes_total")

    assert millrace("config", "set", "topic", TOPIC, "segment.ms=100", "min.cleanable.dirty.ratio=0").returncode == 0
    wait_for("the compaction", is_compacted)
    put("kept", "renewed", n=1)
    assert millrace("backup", "create", "backup").returncode == 0


def transaction():
    update = {"UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": typed(1)}}
    parts = [{"Update": {"TableName": "kept", "Key": item("once"), **update}}]
    return {"TransactItems": parts, "ClientRequestToken": "token"}


def durable_after():
    assert dynamodb.list_tables()["TableNames"] == ["kept", "reused"]
    dynamodb.transact_write_items(**transaction())
    assert scan("kept") == [item("old", leaseOwner="a"), item("once", n=1), item("renewed", n=1)]
    assert (keys(owned_by("kept", "a")), keys(scan("reused"))) == (["old"], ["new"])
    with fails(FAILED):
        dynamodb.put_item(TableName="kept", Item=item("old"), Expected={"leaseKey": {"Exists": False}})
