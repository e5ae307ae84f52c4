"""The rows of the matrix. Each begins with new clients, and with both coordinators on node 1."""

import os
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

from cluster_changes import add_partition, create_topics, delete_topics, move_leaders, set_retention, settle
from cluster_state import GROUPS, TRANSACTIONS, are_empty, placements
from held_requests import batches_in_flight, late_produce, late_requests
from local_cluster import NODES, wait
from nodes import Nodes
from outcomes import Grade, Outcome
from producers import RECOVERY_ROUNDS, Producer, TransactionalProducer
from proxy import Api
from workload import Workload


@contextmanager
def paused(*pids: int) -> Iterator[None]:
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
        os.waitid(os.P_PID, pid, os.WSTOPPED)
    yield
    for pid in pids:
        os.kill(pid, signal.SIGCONT)


def start(workload: Workload, rounds: int = 1) -> None:
    create_topics(workload.topics)
    workload.open_producers()
    workload.write(rounds)
    workload.open_consumers()


def start_for_node_loss(workload: Workload) -> None:
    # If librdkafka happens to refresh its metadata while the group coordinator is down, it discards that broker's
    # handle but keeps it in its coordinator cache. send_offsets_to_transaction then hangs.
    for producer in workload.producers:
        if isinstance(producer, TransactionalProducer) and producer.driver.client == "librdkafka":
            producer.sends_offsets = False
    start(workload)


def topic_recreation(workload: Workload, _: Nodes) -> None:
    # The new logs stay shorter than the old ones, so a consumer's position is out of range whenever it fetches.
    start(workload, RECOVERY_ROUNDS + 2)

    with workload.across():
        # A running client might or might not see that its topic is absent, and create it.
        with paused(*(driver.process.pid for driver in workload.drivers)):
            delete_topics(workload.topics)
            create_topics(workload.topics)

        # These can take the recreation for a truncation, and skip what is written before they notice.
        for consumer in workload.consumers:
            if consumer.driver.client in ("java", "kafka-python"):
                consumer.wait_for_rewind()

        for producer in workload.producers:
            producer.forget_records()


def added_partitions(workload: Workload, _: Nodes) -> None:
    # Only the periodic refresh finds new partitions.
    workload.metadata_age_ms = 1000
    start(workload)
    with workload.across():
        add_partition(workload.topics)

    workload.each_producer(Producer.write_to_added_partition)
    workload.verify()


def coordinator_move(topic: str, workload: Workload, _: Nodes) -> None:
    start(workload)
    with workload.across():
        move_leaders([topic], lambda _: 2)


def coordinator_return(topic: str, workload: Workload, _: Nodes) -> None:
    start(workload)
    with workload.across():
        move_leaders([topic], lambda _: 2)
        move_leaders([topic], lambda _: 1)


def leader_change(workload: Workload, _: Nodes) -> None:
    start(workload)
    with workload.across():
        move_leaders(workload.topics, lambda leader: leader % len(NODES) + 1)


def rolling_restart(workload: Workload, nodes: Nodes) -> None:
    start_for_node_loss(workload)
    for node in nodes.values():
        with workload.across():
            node.stop()
            node.start()


def automatic_creation(workload: Workload, _: Nodes) -> None:
    workload.open_producers()
    workload.each_producer(lambda it: it.write_round())
    settle(workload.topics)

    # These retry so briefly that the speed of the creation decides their first round, on Kafka too.
    for producer in workload.producers:
        if producer.driver.client in ("franz-go", "sarama") and producer.outcome.grade == Grade.RECOVERS:
            producer.outcome = Outcome()

    workload.write()
    workload.open_consumers()


def fetch_limit(workload: Workload, _: Nodes) -> None:
    """The consumers' limit of 4096 bytes falls inside the second batch, and is smaller than the third."""
    create_topics(workload.topics)
    workload.open_producers()
    for padding_bytes in (3000, 3000, 6000):
        for producer in workload.producers:
            producer.padding_bytes = padding_bytes
        workload.write()
    workload.open_consumers()


def truncated_response(workload: Workload, _: Nodes) -> None:
    create_topics(workload.topics)
    workload.open_producers()
    for producer in workload.producers:
        producer.padding_bytes = 3000
    workload.write()

    workload.proxy.truncations.update(consumer.name for consumer in workload.consumers)
    workload.open_consumers(proxied=True)
    assert not workload.proxy.truncations, f"no response was truncated for {workload.proxy.truncations}"


def rejected_first_batch(workload: Workload, _: Nodes) -> None:
    create_topics(workload.topics)
    workload.open_producers()

    # Not in transactions: there, kafka-python's epoch bump races with the application's abort, on Kafka too.
    for producer in workload.producers:
        if not isinstance(producer, TransactionalProducer):
            producer.send_oversized()

    workload.write()
    workload.open_consumers()


def retention(workload: Workload, _: Nodes) -> None:
    start(workload)
    set_retention(workload.topics, 1)
    wait("all records to expire", lambda: are_empty(workload.topics))
    set_retention(workload.topics, -1)

    for producer in workload.producers:
        producer.forget_records()
    workload.write()
    workload.verify()


def deposed_leader(workload: Workload, nodes: Nodes) -> None:
    """Node 3 resumes with the consumers' fetches, for partitions that it no longer leads."""
    start(workload)
    with workload.across(), paused(nodes[3].process.pid):
        wait("node 3 to be fenced", lambda: all(3 not in it.isr for it in placements(workload.topics).values()))


def cluster_outage(workload: Workload, nodes: Nodes) -> None:
    start_for_node_loss(workload)
    with workload.across():
        for node in nodes.values():
            node.kill()
        for node in nodes.values():
            node.start()


EVENTS: dict[str, Callable[[Workload, Nodes], None]] = {
    "topic-recreation": topic_recreation,
    "added-partitions": added_partitions,
    "group-coordinator-move": partial(coordinator_move, GROUPS),
    "group-coordinator-return": partial(coordinator_return, GROUPS),
    "transaction-coordinator-move": partial(coordinator_move, TRANSACTIONS),
    "transaction-coordinator-return": partial(coordinator_return, TRANSACTIONS),
    "leader-change": leader_change,
    "rolling-restart": rolling_restart,
    "automatic-creation": automatic_creation,
    "fetch-limit": fetch_limit,
    "truncated-response": truncated_response,
    "rejected-first-batch": rejected_first_batch,
    "first-batches-in-flight": partial(batches_in_flight, are_first=True),
    "later-batches-in-flight": partial(batches_in_flight, are_first=False),
    "late-produce": late_produce,
    "late-add-to-txn": partial(late_requests, [Api.ADD_PARTITIONS_TO_TXN, Api.ADD_OFFSETS_TO_TXN]),
    "late-offset-commit": partial(late_requests, [Api.TXN_OFFSET_COMMIT]),
    "late-end-txn": partial(late_requests, [Api.END_TXN]),
    "retention": retention,
    "deposed-leader": deposed_leader,
    "cluster-outage": cluster_outage,
}
