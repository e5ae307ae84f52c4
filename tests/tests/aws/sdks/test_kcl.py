"""The KPL and two KCL workers across a split, a merge and killed brokers. moto is their DynamoDB."""

import logging
import os
import re
import subprocess
import threading
import time
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlparse

from moto.server import create_backend_app
from test_support import ENDPOINTS, client, control, wait_for
from werkzeug.serving import make_server

STREAM = "orders"
KEYS = 100
OUTPUT = Path("processed")
SECONDS = 180


def start_dynamodb():
    """One request at a time, because moto's conditional writes are not atomic."""
    app, lock = create_backend_app("dynamodb"), threading.Lock()

    def serialized(environ, start_response):
        with lock:
            return list(app(environ, start_response))

    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    server = make_server("127.0.0.1", 0, serialized, threaded=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.port}"


def processed():
    """Worker, shard, key, round and whether the record was aggregated, in the order of processing."""
    return [line.split() for line in OUTPUT.read_text().split("\n")[:-1]]


class Scene(ExitStack):
    def __init__(self, mode):
        super().__init__()
        self.mode, self.dynamodb, self.rounds, self.running = mode, start_dynamodb(), 0, []
        OUTPUT.touch()

    def java(self, name, *args):
        log = self.enter_context(Path(f"{name}.log").open("w"))  # noqa: SIM115
        flags = ["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Djava.io.tmpdir=."]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log}
        process = subprocess.Popen(["java", *flags, *map(str, args)], text=True, start_new_session=True, **pipes)
        # The group includes the KPL's native process.
        self.callback(lambda: process.poll() is None and os.killpg(process.pid, 9))
        self.running.append(process)
        return process

    def start_producer(self):
        port = urlparse(ENDPOINTS[0]).port
        self.producer = self.java("producer", "Producer", STREAM, port, os.environ["CA_FILE"], KEYS)

    def start_worker(self, name, endpoint):
        return self.java(name, "Worker", STREAM, name, endpoint, self.dynamodb, self.mode, OUTPUT)

    def stop(self, process):
        self.running.remove(process)
        process.stdin.close()
        assert process.wait(SECONDS) == 0

    def put_round(self):
        print(self.rounds, file=self.producer.stdin, flush=True)
        assert self.producer.stdout.readline() == f"{self.rounds}\n", "the KPL failed a record"
        self.rounds += 1

    def under_load(self, what, action):
        """Puts rounds before, during and after `action`, and waits until they are processed."""
        start, done, failures = time.monotonic(), threading.Event(), []

        def load():
            try:
                while not done.is_set():
                    self.put_round()
            except (AssertionError, OSError) as error:
                failures.append(error)

        self.put_round()
        thread = threading.Thread(target=load, daemon=True)
        thread.start()
        action()
        done.set()
        thread.join(SECONDS)
        assert not failures and not thread.is_alive(), failures
        self.put_round()
        self.catch_up()
        print(f"{what}: {self.rounds} rounds after {time.monotonic() - start:.0f} s", flush=True)

    def wait(self, what, condition):
        def check():
            assert all(process.poll() is None for process in self.running), "a client exited"
            time.sleep(0.3)
            return condition()

        return wait_for(what, check, SECONDS)

    def catch_up(self):
        last = str(self.rounds - 1)
        self.wait("the last round", lambda: len({key for _, _, key, n, _ in processed() if n == last}) == KEYS)

    def checkpoints(self):
        items = client("dynamodb", endpoint_url=self.dynamodb).scan(TableName="application")["Items"]
        return {item["leaseKey"]["S"]: item["checkpoint"]["S"] for item in items if "checkpoint" in item}


def shard(number):
    return f"shardId-{number:012}"


def wait_until_active():
    client("kinesis").get_waiter("stream_exists").wait(StreamName=STREAM, WaiterConfig={"Delay": 1, "MaxAttempts": 60})


def reshard(operation, **arguments):
    getattr(client("kinesis"), operation)(StreamName=STREAM, **arguments)
    wait_until_active()


def crash(node):
    control("kill", node)
    control("start", node)


def check_order(rounds):
    """A record may be repeated, but each key's rounds first appear in order and without a gap."""
    next_round = defaultdict(int)
    for worker, shard_id, key, number, _ in processed():
        assert int(number) <= next_round[key], f"{worker} {shard_id}: {key} has {number} before {next_round[key]}"
        next_round[key] += int(number) == next_round[key]
    assert next_round == {f"key-{key}": rounds for key in range(KEYS)}


def one_worker(scene):
    reshard("create_stream", ShardCount=1)
    records = [{"PartitionKey": f"key-{key}", "Data": b"0"} for key in range(KEYS)]
    last = client("kinesis").put_records(StreamName=STREAM, Records=records)["Records"][-1]

    scene.start_worker("only", ENDPOINTS[0])
    scene.wait("the first record", processed)
    scene.wait("the checkpoint", lambda: scene.checkpoints() == {shard(0): last["SequenceNumber"]})
    assert processed() == [["only", shard(0), f"key-{key}", "0", "false"] for key in range(KEYS)]


def reshards_and_kills(scene):
    reshard("create_stream", ShardCount=2)
    scene.start_producer()
    workers = [scene.start_worker("first", ENDPOINTS[0])]
    scene.put_round()
    # If two workers create the lease table's first items at once, the KCL shuts one of them down.
    scene.catch_up()
    workers.append(scene.start_worker("second", ENDPOINTS[-1]))

    def both_work():
        scene.put_round()
        return {worker for worker, *_ in processed()} == {"first", "second"}

    scene.wait("records at both workers", both_work)
    scene.under_load("split", lambda: reshard("split_shard", ShardToSplit=shard(0), NewStartingHashKey=str(2**126)))
    scene.under_load("merge", lambda: reshard("merge_shards", ShardToMerge=shard(3), AdjacentShardToMerge=shard(1)))
    for node in range(1, len(ENDPOINTS) + 1):
        scene.under_load(f"kill {node}", lambda node=node: crash(node))
    if len(ENDPOINTS) > 1:
        # No client has this node's address, and it stays down.
        scene.under_load("failover", lambda: control("kill", 2))

    for worker in workers:
        scene.stop(worker)
    checkpoints = scene.checkpoints()
    assert [checkpoints[shard(number)] for number in (0, 1, 3)] == ["SHARD_END"] * 3, checkpoints
    assert all(checkpoints[shard(number)].isdigit() for number in (2, 4)), checkpoints
    first_new = scene.rounds
    scene.put_round()
    scene.start_worker("third", ENDPOINTS[0])
    scene.catch_up()
    assert {int(number) for worker, _, _, number, _ in processed() if worker == "third"} == {first_new}

    check_order(scene.rounds)
    assert {shard_id for _, shard_id, *_ in processed()} == {shard(number) for number in range(5)}
    assert sum(aggregated == "true" for *_, aggregated in processed()) > len(processed()) / 2
    arn = client("kinesis").describe_stream_summary(StreamName=STREAM)["StreamDescriptionSummary"]["StreamARN"]
    consumers = client("kinesis").list_stream_consumers(StreamARN=arn)["Consumers"]
    assert len(consumers) == (scene.mode == "fan-out")


def with_logs(mode, run):
    try:
        with Scene(mode) as scene:
            run(scene)
    except BaseException:
        for log in sorted(Path().glob("*.log")):
            lines = [line[:400] for line in log.read_text().splitlines() if not re.match(r"\tat |\S+ INFO ", line)]
            print(f"--- {log}", *lines[-60:], sep="\n")
        raise


def test_one_worker():
    with_logs("fan-out", one_worker)


def test_polling():
    with_logs("polling", reshards_and_kills)


def test_fan_out():
    with_logs("fan-out", reshards_and_kills)
