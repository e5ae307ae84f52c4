"""The applications that produce. Each has its own topic, and a ledger of its acknowledged records."""

import itertools
import random
from collections import Counter

from cluster_changes import MAX_BATCH_BYTES
from cluster_state import Log, Partition, committed_offsets, read_topic, transaction
from driver import Driver
from local_cluster import wait
from nodes import PARTITIONS
from outcomes import Grade, Outcome

# Key n hashes to n modulo 12 with murmur2, CRC-32 and FNV-1a, so every default partitioner sends it to partition n.
KEYS = ("k11329", "k1424", "k729", "k1176")
# Rounds in which a producer may recover from an error.
RECOVERY_ROUNDS = 3


class Producer:
    """A round writes one record to each partition, one at a time, so that timing does not decide the batches."""

    role = "idempotent"

    def __init__(self, event: str, driver: Driver) -> None:
        self.name = f"{event}.{driver.client}.{self.role}"
        self.driver = driver
        self.outcome = Outcome()
        self.serials = itertools.count()
        self.keys: tuple[str, ...] = KEYS[:PARTITIONS]
        self.padding_bytes = 0
        self.acknowledged: set[str] = set()
        self.in_flight: list[str] = []
        # As of the last audit.
        self.logs: dict[Partition, Log] = {}

    def call(self, command: str, *arguments: object) -> bool:
        self.driver.post(self.name, command, *arguments)
        return self.receive(command)

    def receive(self, command: str) -> bool:
        error = self.driver.receive(self.name, command)
        if error is not None:
            self.outcome.lower(Grade.RECOVERS, f"{command}: {error}")
        return error is None

    def open(self, metadata_age_ms: int, brokers: str) -> None:
        assert self.call(self.role, metadata_age_ms, brokers), f"{self.name} failed to start: {self.outcome.detail}"

    def next_value(self) -> str:
        return f"{self.role}-{next(self.serials)}.{random_text(self.padding_bytes)}"

    def send(self, key: str, ledger: set[str]) -> bool:
        value = self.next_value()
        if sent := self.call("send", key, value):
            ledger.add(value)
        return sent

    def start_send(self) -> None:
        """Writes to partition 0 without waiting for the acknowledgement."""
        self.in_flight.append(self.next_value())
        self.driver.post(self.name, "send", KEYS[0], self.in_flight[-1])

    def receive_sends(self, ledger: set[str]) -> bool:
        # A response does not name its record, so the records count as acknowledged only together.
        sent = [self.receive("send") for _ in self.in_flight]
        if all(sent):
            ledger.update(self.in_flight)
        self.in_flight.clear()
        return all(sent)

    def finish_sends(self) -> None:
        self.receive_sends(self.acknowledged)

    def send_oversized(self) -> None:
        error = self.driver.call(self.name, "send", KEYS[0], random_text(2 * MAX_BATCH_BYTES))
        assert error is not None, f"{self.name} wrote a batch above max.message.bytes"

    def write_round(self) -> bool:
        sent = [self.send(key, self.acknowledged) for key in self.keys]
        return all(sent)

    def write(self) -> None:
        """Writes a whole round. Every error on the way lowers the outcome."""
        for _ in range(RECOVERY_ROUNDS):
            if self.write_round():
                return
        self.outcome.lower(Grade.STOPS, f"{RECOVERY_ROUNDS} rounds failed")

    def write_to_added_partition(self) -> None:
        def write_and_look() -> bool:
            self.write()
            return self.outcome.grade <= Grade.STOPS or bool(read_topic(self.name)[self.name, PARTITIONS].values)

        self.keys = KEYS
        wait("a record in the added partition", write_and_look)

    def before_event(self) -> None:
        """An idempotent producer leaves nothing open."""

    def after_event(self) -> None:
        self.write_round()
        self.write()

    def forget_records(self) -> None:
        self.acknowledged.clear()

    def audit(self) -> None:
        self.logs = read_topic(self.name)
        copies = Counter(value for log in self.logs.values() for value in log.values.values())
        for value in sorted(self.acknowledged | set(copies)):
            if copies[value] != 1:
                self.outcome.lower(Grade.CORRUPTS, f"{value.partition('.')[0]} is stored {copies[value]} times")

        for log in self.logs.values():
            serials = [serial(value) for value in log.values.values() if value in self.acknowledged]
            if serials != sorted(serials):
                self.outcome.lower(Grade.CORRUPTS, f"records are stored in the order {serials}")


class TransactionalProducer(Producer):
    """A round is a transaction, which also commits an offset. The commit acknowledges its records."""

    role = "transactional"

    def __init__(self, event: str, driver: Driver) -> None:
        super().__init__(event, driver)
        self.pending: set[str] = set()
        self.pending_offset: int | None = None
        self.can_commit = False
        # franz-go adds offsets to a transaction only for its own group consumer.
        self.sends_offsets = driver.client != "franz-go"

    def send_to_all(self) -> bool:
        return all(self.send(key, self.pending) for key in self.keys)

    def send_offset(self) -> bool:
        if not self.sends_offsets:
            return True
        self.pending_offset = next(self.serials)
        return self.call("offset", self.pending_offset)

    def begin(self) -> None:
        self.pending.clear()
        self.can_commit = self.call("begin") and self.send_to_all() and self.send_offset()

    def end(self) -> bool:
        committed = self.can_commit and self.call("commit")
        if committed:
            self.acknowledged |= self.pending
        else:
            self.call("abort")

        # Otherwise the next transaction would spend its retries on CONCURRENT_TRANSACTIONS.
        self.wait_for_markers()
        if committed and self.pending_offset is not None:
            wait("the transaction's offset", lambda: self.pending_offset in committed_offsets(self.name).values())
        return committed

    def wait_for_markers(self) -> None:
        wait("the markers", lambda: not transaction(self.name).transaction_state.startswith("Prepare"))

    def start_send(self) -> None:
        if not self.in_flight:
            self.pending.clear()
            self.pending_offset = None
            self.can_commit = self.call("begin")
        super().start_send()

    def abort_send(self) -> None:
        """Aborts while a batch waits for its retry. That fails the send, which does not lower the outcome."""
        self.driver.post(self.name, "abort")
        errors = [self.driver.receive(self.name, "send or abort") for _ in range(2)]
        assert errors.count(None) == 1, f"{self.name} did not abort its batch: {errors}"
        self.in_flight.clear()
        self.wait_for_markers()

    def finish_sends(self) -> None:
        self.can_commit &= self.receive_sends(self.pending)
        self.end()

    def write_round(self) -> bool:
        self.begin()
        return self.end()

    def before_event(self) -> None:
        self.begin()

    def after_event(self) -> None:
        self.can_commit = self.can_commit and self.send_to_all()
        self.end()
        self.write()

    def forget_records(self) -> None:
        super().forget_records()
        self.pending.clear()
        self.pending_offset = None


def serial(value: str) -> int:
    return int(value.partition(".")[0].partition("-")[2])


def random_text(length: int) -> str:
    """Text that franz-go's default compression does not shrink."""
    return random.Random(0).randbytes(length // 2).hex()
