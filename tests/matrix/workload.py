"""The producers and consumers of all libraries during one event."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from cluster_changes import settle
from consumers import Consumer
from driver import Driver
from local_cluster import NODES
from nodes import HOST, port, proxy_port
from outcomes import Grade, Outcome
from producers import Producer, TransactionalProducer
from proxy import Proxy

# The default of most clients. They therefore learn of an event from the brokers' errors.
METADATA_AGE_MS = 300_000


def brokers(proxied: bool) -> str:
    return ",".join(f"{HOST}:{proxy_port(node) if proxied else port(node)}" for node in NODES)


class Workload:
    def __init__(self, event: str, drivers: list[Driver], proxy: Proxy) -> None:
        self.drivers = drivers
        self.proxy = proxy
        self.producers = [kind(event, driver) for driver in drivers for kind in (Producer, TransactionalProducer)]
        self.consumers = [Consumer(event, driver, self.producers) for driver in drivers]
        self.topics = [producer.name for producer in self.producers]
        self.metadata_age_ms = METADATA_AGE_MS

    def each_producer(self, action: Callable[[Producer], object]) -> None:
        """Runs the action concurrently for the producers that have not stopped."""

        def run(producer: Producer) -> None:
            try:
                action(producer)
            except TimeoutError as error:
                producer.outcome.lower(Grade.STOPS, str(error))

        with ThreadPoolExecutor(len(self.producers)) as pool:
            list(pool.map(run, [it for it in self.producers if it.outcome.grade > Grade.STOPS]))

    def open_producers(self, *, proxied: bool = False) -> None:
        self.each_producer(lambda it: it.open(self.metadata_age_ms, brokers(proxied)))

    def write(self, rounds: int = 1) -> None:
        for _ in range(rounds):
            self.each_producer(Producer.write)

    def open_consumers(self, *, proxied: bool = False) -> None:
        for consumer in self.consumers:
            consumer.open(self.metadata_age_ms, brokers(proxied))
        self.verify()

    def verify(self) -> None:
        for producer in self.producers:
            producer.audit()

        with ThreadPoolExecutor(len(self.consumers)) as pool:
            list(pool.map(Consumer.catch_up, self.consumers))

    @contextmanager
    def across(self) -> Iterator[None]:
        """Keeps transactions open during the block. Then every client has to continue."""
        self.each_producer(lambda it: it.before_event())
        yield
        settle(self.topics)
        self.each_producer(lambda it: it.after_event())
        self.verify()

    def close(self) -> None:
        for producer in self.producers:
            producer.driver.post(producer.name, "close")
        for consumer in self.consumers:
            consumer.driver.post(consumer.name, "leave")

    def outcomes(self) -> dict[str, Outcome]:
        return {it.name: it.outcome for it in self.producers} | {it.name: it.outcome for it in self.consumers}
