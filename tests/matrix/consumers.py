"""The application that consumes the topics of one library's producers, in a group."""

from collections.abc import Callable

from cluster_state import committed_offsets
from driver import Driver
from local_cluster import wait
from outcomes import Grade, Outcome
from producers import Producer

# Far above the 45 s for which a consumer may have to wait until its old session expires.
PROGRESS_TIMEOUT_SECONDS = 150


class Consumer:
    """It polls and commits continuously, so timing decides which errors it sees. Only its progress counts."""

    def __init__(self, event: str, driver: Driver, producers: list[Producer]) -> None:
        self.name = f"{event}.{driver.client}.consumer"
        self.driver = driver
        self.producers = [producer for producer in producers if producer.driver is driver]
        self.outcome = Outcome()

    def open(self, metadata_age_ms: int, brokers: str) -> None:
        topics = [producer.name for producer in self.producers]
        self.inbox = self.driver.post(self.name, "consume", metadata_age_ms, brokers, *topics)

    def has_committed(self) -> bool:
        committed = committed_offsets(self.name)
        # Some clients commit the offset of a trailing transaction marker, and others the one after it.
        return all(
            max(log.values) < committed.get(partition, -1) <= log.high_watermark
            for producer in self.producers
            for partition, log in producer.logs.items()
            if log.values
        )

    def catch_up(self) -> None:
        """Waits for all records that the producers' audits found."""
        stored = {value for it in self.producers for log in it.logs.values() for value in log.values.values()}
        if not stored:
            self.outcome.lower(Grade.STOPS, "the producers stored nothing")

        self.expect("records", lambda: stored <= self.inbox.records)
        self.expect("committed offsets", self.has_committed)

    def wait_for_rewind(self) -> None:
        start = {partition: 0 for producer in self.producers for partition in producer.logs}
        self.expect("a commit of offset 0", lambda: committed_offsets(self.name) == start)

    def expect(self, what: str, condition: Callable[[], bool]) -> None:
        if self.outcome.grade == Grade.STOPS:
            return

        try:
            wait(what, condition, PROGRESS_TIMEOUT_SECONDS)
        except TimeoutError as error:
            self.driver.trace(f"{self.name} has committed {committed_offsets(self.name)}")
            self.outcome.lower(Grade.STOPS, f"{error}; last error: {self.inbox.last_error or 'none'}")
