"""Shared by the tests with the KPL: the clients' processes, rounds of records, and the ledger of what was processed."""

import os
import re
import subprocess
import threading
import time
import urllib.request
from collections import Counter, defaultdict
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from urllib.parse import urlparse

from test_support import ENDPOINTS, METRICS, client, control, wait_for

STREAM = "orders"
OUTPUT = Path("processed")
SECONDS = 180
JAVA = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Djava.io.tmpdir=."]


class Ledger:
    """Reads lines of `worker shard key round is-aggregated;`, in the order of processing.

    A record may be repeated, but each key's rounds must first appear in order and without a gap.
    """

    def __init__(self):
        OUTPUT.touch()
        self.position = 0
        self.next_round = defaultdict(int)
        self.rounds_by_worker = defaultdict(set)
        self.shards = set()
        self.aggregated = Counter()

    def read(self):
        with OUTPUT.open() as file:
            file.seek(self.position)
            text = file.read().rpartition("\n")[0]
        self.position += len(text)

        for line in text.split("\n"):
            if line.endswith(";"):
                self.add(*line[:-1].split())
        return self

    def add(self, worker, shard_id, key, number, is_aggregated):
        expected = self.next_round[key]
        assert int(number) <= expected, f"{worker} {shard_id}: {key} has {number} before {expected}"
        self.next_round[key] += int(number) == expected
        self.rounds_by_worker[worker].add(int(number))
        self.shards.add(shard_id)
        self.aggregated[is_aggregated] += 1


class Scene(ExitStack):
    """Each round puts its number under every key."""

    def __init__(self, keys):
        super().__init__()
        self.keys = keys
        self.rounds = 0
        self.running = []
        self.ledger = Ledger()

    def start(self, name, command, **options):
        log = self.enter_context(Path(f"{name}.log").open("a"))  # noqa: SIM115
        pipes = {"stdin": subprocess.PIPE, "stdout": log, "stderr": log, **options}
        process = subprocess.Popen(list(map(str, command)), text=True, start_new_session=True, **pipes)
        self.callback(kill_group, process)
        self.running.append(process)
        return process

    def start_producer(self):
        arguments = [STREAM, urlparse(ENDPOINTS[0]).port, os.environ["CA_FILE"], self.keys]
        command = [*JAVA, "-cp", os.environ["PRODUCER_CLASSPATH"], "Producer", *arguments]
        self.producer = self.start("producer", command, stdout=subprocess.PIPE)

    def stop(self, process):
        self.running.remove(process)
        process.stdin.close()
        assert process.wait(SECONDS) == 0

    def kill(self, process):
        self.running.remove(process)
        kill_group(process)

    def put_round(self):
        print(self.rounds, file=self.producer.stdin, flush=True)
        assert self.producer.stdout.readline() == f"{self.rounds}\n", "the KPL failed a record"
        self.rounds += 1

    def under_load(self, what, action):
        """Puts rounds before, during and after `action`, and waits until they are processed."""
        start = time.monotonic()
        done = threading.Event()
        failures = []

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
        print(f"{what}: {self.rounds * self.keys} records after {time.monotonic() - start:.0f} s", flush=True)

    def split_and_merge(self):
        self.under_load("split", lambda: reshard("split_shard", ShardToSplit=shard(0), NewStartingHashKey=str(2**126)))
        self.under_load("merge", lambda: reshard("merge_shards", ShardToMerge=shard(3), AdjacentShardToMerge=shard(1)))

    def complete(self, records):
        while self.rounds * self.keys < records:
            self.put_round()
        self.catch_up()

    def wait(self, what, condition):
        def check():
            assert all(process.poll() is None for process in self.running), "a client exited"
            time.sleep(0.3)
            return condition()

        return wait_for(what, check, SECONDS)

    def catch_up(self):
        expected = {f"key-{key}": self.rounds for key in range(self.keys)}
        self.wait("the last round", lambda: self.ledger.read().next_round == expected)


def kill_group(process):
    """The group includes the KPL's native process, and the emulator's runtime."""
    if process.poll() is None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, 9)
        process.wait()


@contextmanager
def scene_with_logs(keys):
    try:
        with Scene(keys) as scene:
            yield scene
    except BaseException:
        for log in sorted(Path().glob("*.log")):
            lines = [line[:400] for line in log.read_text().splitlines() if not re.match(r"\tat |\S+ INFO ", line)]
            print(f"--- {log}", *lines[-60:], sep="\n")
        raise


def shard(number):
    return f"shardId-{number:012}"


def reshard(operation, **arguments):
    getattr(client("kinesis"), operation)(StreamName=STREAM, **arguments)
    client("kinesis").get_waiter("stream_exists").wait(StreamName=STREAM, WaiterConfig={"Delay": 1, "MaxAttempts": 60})


def crash(node):
    control("kill", node)
    control("start", node)


def has_metrics(namespace):
    """Whether a client has put metrics of this namespace through node 1."""
    with urllib.request.urlopen(METRICS[0]) as response:
        return f'cloudwatch_namespace="{namespace}"' in response.read().decode()
