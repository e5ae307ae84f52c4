"""Changes topics and leaders. Each function returns once every node knows of its change."""

from collections.abc import Callable, Iterable
from typing import Any

from cluster_state import Partition, Placement, is_settled, placements
from local_cluster import NODES, TIMEOUT_SECONDS, wait
from nodes import PARTITIONS
from wire import request

TIMEOUT_MS = TIMEOUT_SECONDS * 1000
MAX_BATCH_BYTES = 16384
PREFERRED_ELECTION = 0
TOPIC_RESOURCE = 2
SET_CONFIG = 0


def check(results: Iterable[Any]) -> None:
    for result in results:
        assert result.error_code == 0, result


def wait_on_all(what: str, topics: list[str], holds: Callable[[dict[Partition, Placement]], bool]) -> None:
    wait(what, lambda: all(holds(placements(topics, node)) for node in NODES))


def settle(topics: list[str]) -> None:
    wait("leaders, full ISRs and loaded coordinators", lambda: is_settled(topics))


def replicas_from(leader: int) -> list[int]:
    return [*NODES[leader - 1 :], *NODES[: leader - 1]]


def create_internal_topics() -> None:
    def find_coordinators() -> bool:
        try:
            return not any(request(1, "FindCoordinator", key="absent", key_type=kind).error_code for kind in (0, 1))
        except ConnectionError:
            return False

    wait("the coordinators", find_coordinators)
    settle([])


def create_topics(topics: list[str]) -> None:
    """Each node leads one partition of each topic."""
    assignments = [(index, replicas_from(NODES[index])) for index in range(PARTITIONS)]
    new = [(topic, -1, -1, assignments, [("max.message.bytes", str(MAX_BATCH_BYTES))]) for topic in topics]
    check(request(1, "CreateTopics", topics=new, timeout_ms=TIMEOUT_MS).topics)
    settle(topics)


def delete_topics(topics: list[str]) -> None:
    check(request(1, "DeleteTopics", topic_names=topics, timeout_ms=TIMEOUT_MS).responses)
    wait_on_all("the deletion", topics, lambda view: not view)


def add_partition(topics: list[str]) -> None:
    grown = [(topic, PARTITIONS + 1, [(replicas_from(1),)]) for topic in topics]
    check(request(1, "CreatePartitions", topics=grown, timeout_ms=TIMEOUT_MS).results)
    wait_on_all("the new partitions", topics, lambda view: all((topic, PARTITIONS) in view for topic in topics))
    settle(topics)


def set_retention(topics: list[str], retention_ms: int) -> None:
    def is_known(node: int) -> bool:
        wanted = [(TOPIC_RESOURCE, topic, ["retention.ms"]) for topic in topics]
        results = request(node, "DescribeConfigs", resources=wanted).results
        return all(it.configs[0].value == str(retention_ms) for it in results)

    changes = [(TOPIC_RESOURCE, topic, [("retention.ms", SET_CONFIG, str(retention_ms))]) for topic in topics]
    check(request(1, "IncrementalAlterConfigs", resources=changes).responses)
    wait("the new retention", lambda: all(is_known(node) for node in NODES))


def move_leaders(topics: list[str], choose: Callable[[int], int], only_index: int | None = None) -> None:
    """`choose` maps a partition's leader to its next one."""
    wanted = {
        (topic, index): replicas_from(choose(it.leader))
        for (topic, index), it in placements(topics).items()
        if only_index in (None, index)
    }
    indexes = {topic: [index for name, index in wanted if name == topic] for topic in topics}

    orders = [(topic, [(index, wanted[topic, index]) for index in indexes[topic]]) for topic in topics]
    check([request(1, "AlterPartitionReassignments", topics=orders, timeout_ms=TIMEOUT_MS)])
    wait_on_all("the reassignment", topics, lambda view: all(view[it].replicas == wanted[it] for it in wanted))

    check([request(1, "ElectLeaders", election_type=PREFERRED_ELECTION, topic_partitions=list(indexes.items()))])
    wait_on_all("the election", topics, lambda view: all(view[it].leader == wanted[it][0] for it in wanted))
    settle(topics)
