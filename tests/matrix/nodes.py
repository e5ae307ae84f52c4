"""Starts and stops three nodes of Millrace or Apache Kafka, with the same settings."""

import os
import subprocess
from pathlib import Path

from local_cluster import NODES, TIMEOUT_SECONDS

HOST = "127.0.0.1"
JAVA = ["java", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]
DATA = Path(os.environ["MATRIX_DATA"])
BUILD = Path(os.environ["MATRIX_BUILD"])
LOGS = BUILD / "logs"
PARTITIONS = 3
SETTINGS = {
    "process.roles": "broker,controller",
    "controller.listener.names": "CONTROLLER",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,PROXIED:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "inter.broker.listener.name": "PLAINTEXT",
    "controller.quorum.voters": ",".join(f"{node}@{HOST}:{node}093" for node in NODES),
    "default.replication.factor": 3,
    "min.insync.replicas": 2,
    "num.partitions": PARTITIONS,
    "group.initial.rebalance.delay.ms": 0,
    "log.retention.check.interval.ms": 500,
    # All clients share one coordinator of each kind.
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    # Only an event may move a leader, also on a busy machine.
    "auto.leader.rebalance.enable": "false",
    "broker.session.timeout.ms": 9000,
    "broker.heartbeat.interval.ms": 500,
}


def port(node: int) -> int:
    return node * 1000 + 92


def proxy_port(node: int) -> int:
    return node * 1000 + 94


def proxied_port(node: int) -> int:
    return node * 1000 + 95


def write_settings(node: int, extra: dict[str, str]) -> Path:
    direct = f"PLAINTEXT://{HOST}:{port(node)}"
    own = {
        "node.id": node,
        "listeners": f"{direct},PROXIED://{HOST}:{proxied_port(node)},CONTROLLER://{HOST}:{node}093",
        "advertised.listeners": f"{direct},PROXIED://{HOST}:{proxy_port(node)}",
        "log.dirs": DATA / f"data{node}",
    }
    file = DATA / f"node{node}.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in (SETTINGS | own | extra).items()))
    return file


def prepare_millrace(node: int) -> list[str]:
    file = write_settings(node, {"http.listeners": f"{HOST}:{node}644"})
    return [f"{os.environ['MILLRACE_BIN']}/millrace-broker", str(file)]


def prepare_kafka(node: int) -> list[str]:
    file = write_settings(node, {"log.cleaner.dedupe.buffer.size": "2097152"})
    java = [*JAVA, "-cp", f"{os.environ['KAFKA_LIBS']}/*"]
    storage = ["kafka.tools.StorageTool", "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", str(file)]
    subprocess.run([*java, *storage], stdout=subprocess.DEVNULL, check=True)
    return [*java, "kafka.Kafka", str(file)]


class Node:
    def __init__(self, node: int, command: list[str]) -> None:
        self.command = command
        self.log = LOGS / f"node{node}.log"
        self.start()

    def start(self) -> None:
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log, cwd=DATA)

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(TIMEOUT_SECONDS)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


Nodes = dict[int, Node]
