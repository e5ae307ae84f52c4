"""Runs every client through each event, and prints a row per cell. `run.sh` prepares the environment."""

import argparse
import shutil
import signal
import sys
import time

from cluster_changes import create_internal_topics, move_leaders
from cluster_state import GROUPS, TRANSACTIONS
from driver import COMMANDS, Driver
from events import EVENTS
from local_cluster import NODES
from nodes import LOGS, Node, Nodes, prepare_kafka, prepare_millrace
from outcomes import BETTER_THAN_KAFKA, Outcome, load_recorded, record
from proxy import Proxy
from workload import Workload


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="run.sh")
    parser.add_argument("--record", action="store_true", help="run on Apache Kafka, and update kafka.tsv")
    parser.add_argument("events", nargs="*", default=list(EVENTS), help=f"by default all: {', '.join(EVENTS)}")
    arguments = parser.parse_args()
    if unknown := set(arguments.events) - set(EVENTS):
        parser.error(f"unknown events: {', '.join(sorted(unknown))}")
    return arguments


def run_event(event: str, nodes: Nodes, drivers: list[Driver], proxy: Proxy) -> dict[str, Outcome]:
    started = time.monotonic()
    move_leaders([GROUPS, TRANSACTIONS], lambda _: 1)

    workload = Workload(event, drivers, proxy)
    EVENTS[event](workload, nodes)
    workload.close()

    print(f"{event} took {time.monotonic() - started:.1f} s", file=sys.stderr)
    return workload.outcomes()


def judge(cell: str, millrace: Outcome, kafka: Outcome | None) -> tuple[str, str]:
    """The runner's result and detail."""
    if kafka is None:
        return "fail", f"{millrace.grade.name.lower()} (no row in kafka.tsv) {millrace.detail}"

    detail = f"{millrace.grade.name.lower()} (Kafka: {kafka.grade.name.lower()}) {millrace.detail}"
    required = max(kafka.grade, BETTER_THAN_KAFKA.get(cell, kafka.grade))
    if millrace.grade < required:
        return "fail", f"{detail}; required: {required.name.lower()}"
    return "pass", detail


def main() -> int:
    arguments = parse_arguments()
    # The first process of a PID namespace ignores signals that have no handler.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    shutil.rmtree(LOGS, ignore_errors=True)
    LOGS.mkdir()

    prepare = prepare_kafka if arguments.record else prepare_millrace
    nodes = {node: Node(node, prepare(node)) for node in NODES}
    drivers = [Driver(client) for client in COMMANDS]
    proxy = Proxy()
    create_internal_topics()

    if arguments.record:
        for event in arguments.events:
            record(run_event(event, nodes, drivers, proxy))
        return 0

    kafka = load_recorded()
    failed = False
    for event in arguments.events:
        for cell, outcome in run_event(event, nodes, drivers, proxy).items():
            result, detail = judge(cell, outcome, kafka.get(cell))
            print(f"matrix.{cell}\t{result}\t{detail}", flush=True)
            failed |= result == "fail"
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
