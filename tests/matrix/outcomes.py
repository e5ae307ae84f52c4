"""The outcome of a cell, and the file with Apache Kafka's."""

from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path

RECORDED = Path(__file__).with_name("kafka.tsv")
HEADER = "# Apache Kafka's outcomes, written by `run.sh --record`: cell, outcome, first error.\n"


class Grade(IntEnum):
    """Worst first. The README defines each."""

    CORRUPTS = 0
    STOPS = 1
    RECOVERS = 2
    CONTINUES = 3


# Millrace differs from Kafka in order to reach these grades. Kafka's grades would also pass without the difference.
BETTER_THAN_KAFKA = {
    "first-batches-in-flight.java.idempotent": Grade.CONTINUES,
    "first-batches-in-flight.librdkafka.idempotent": Grade.CONTINUES,
    "first-batches-in-flight.librdkafka.transactional": Grade.CONTINUES,
    "later-batches-in-flight.librdkafka.transactional": Grade.CONTINUES,
    "late-produce.librdkafka.transactional": Grade.RECOVERS,
    "late-offset-commit.aiokafka.transactional": Grade.CONTINUES,
    "late-offset-commit.kafka-python.transactional": Grade.CONTINUES,
    "late-offset-commit.kafkajs.transactional": Grade.RECOVERS,
    "late-offset-commit.librdkafka.transactional": Grade.CONTINUES,
    "late-end-txn.aiokafka.transactional": Grade.CONTINUES,
    "late-end-txn.kafka-python.transactional": Grade.CONTINUES,
    "late-end-txn.librdkafka.transactional": Grade.CONTINUES,
    "late-end-txn.sarama.transactional": Grade.CONTINUES,
}


@dataclass
class Outcome:
    grade: Grade = Grade.CONTINUES
    detail: str = ""

    def lower(self, grade: Grade, detail: str) -> None:
        if grade < self.grade:
            self.grade = grade
            self.detail = f"{self.detail}; {detail}" if self.detail else detail


def load_recorded() -> dict[str, Outcome]:
    rows = (line.split("\t") for line in RECORDED.read_text().splitlines() if not line.startswith("#"))
    return {cell: Outcome(Grade[grade.upper()], *detail) for cell, grade, *detail in rows}


def record(outcomes: dict[str, Outcome]) -> None:
    """Keeps the rows of other cells."""
    merged = sorted((load_recorded() | outcomes).items())
    rows = (f"{cell}\t{it.grade.name.lower()}\t{' '.join(it.detail.split())}".rstrip() for cell, it in merged)
    RECORDED.write_text(HEADER + "".join(f"{row}\n" for row in rows))
