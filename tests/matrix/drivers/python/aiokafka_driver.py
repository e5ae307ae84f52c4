"""Drives aiokafka."""

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition  # type: ignore[import-not-found]
from aiokafka.errors import KafkaError  # type: ignore[import-not-found]
from line_protocol import report, serve


class Client:
    def __init__(self, name: str) -> None:
        self.name = name
        self.consuming = True

    async def idempotent(self, metadata_age_ms: str, brokers: str, **options: object) -> None:
        self.producer = AIOKafkaProducer(
            bootstrap_servers=brokers,
            client_id=self.name,
            metadata_max_age_ms=int(metadata_age_ms),
            enable_idempotence=True,
            **options,
        )
        await self.producer.start()

    async def transactional(self, metadata_age_ms: str, brokers: str) -> None:
        await self.idempotent(metadata_age_ms, brokers, transactional_id=self.name, transaction_timeout_ms=600_000)

    async def send(self, key: str, value: str) -> None:
        await self.producer.send_and_wait(self.name, value.encode(), key.encode())

    async def begin(self) -> None:
        await self.producer.begin_transaction()

    async def offset(self, offset: str) -> None:
        offsets = {TopicPartition(self.name, 0): int(offset)}
        await self.producer.send_offsets_to_transaction(offsets, self.name)

    async def commit(self) -> None:
        await self.producer.commit_transaction()

    async def abort(self) -> None:
        await self.producer.abort_transaction()

    async def close(self) -> None:
        await self.producer.stop()

    async def consume(self, metadata_age_ms: str, brokers: str, *topics: str) -> None:
        consumer = AIOKafkaConsumer(
            *topics,
            bootstrap_servers=brokers,
            client_id=self.name,
            metadata_max_age_ms=int(metadata_age_ms),
            group_id=self.name,
            auto_offset_reset="earliest",
            auto_commit_interval_ms=250,
            isolation_level="read_committed",
            max_partition_fetch_bytes=4096,
        )
        await consumer.start()

        while self.consuming:
            try:
                for records in (await consumer.getmany(timeout_ms=250)).values():
                    for record in records:
                        report(self.name, "record", record.value.decode())
            except KafkaError as error:
                report(self.name, "error", repr(error))
        await consumer.stop()

    def leave(self) -> None:
        self.consuming = False


if __name__ == "__main__":
    serve(Client)
