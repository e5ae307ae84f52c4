"""Drives librdkafka through confluent-kafka."""

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition  # type: ignore[import-not-found]
from line_protocol import report, serve


class Client:
    def __init__(self, name: str) -> None:
        self.name = name
        self.consuming = True

    def idempotent(self, metadata_age_ms: str, brokers: str) -> None:
        self.producer = Producer(common_config(self.name, metadata_age_ms, brokers) | {"enable.idempotence": True})

    def transactional(self, metadata_age_ms: str, brokers: str) -> None:
        config = {"transactional.id": self.name, "transaction.timeout.ms": 600_000}
        self.producer = Producer(common_config(self.name, metadata_age_ms, brokers) | config)
        self.producer.init_transactions()

        # Only a consumer can create this. Without brokers, it never connects.
        self.group = Consumer({"group.id": self.name, "log_level": 0}).consumer_group_metadata()

    def send(self, key: str, value: str) -> None:
        errors = []
        self.producer.produce(self.name, value, key, on_delivery=lambda error, _: errors.append(error))
        self.producer.flush()
        if errors[0] is not None:
            raise KafkaException(*errors)

    def begin(self) -> None:
        self.producer.begin_transaction()

    def offset(self, offset: str) -> None:
        self.producer.send_offsets_to_transaction([TopicPartition(self.name, 0, int(offset))], self.group)

    def commit(self) -> None:
        self.producer.commit_transaction()

    def abort(self) -> None:
        self.producer.abort_transaction()

    def close(self) -> None:
        del self.producer

    def consume(self, metadata_age_ms: str, brokers: str, *topics: str) -> None:
        config = {
            "group.id": self.name,
            "auto.offset.reset": "earliest",
            "auto.commit.interval.ms": 250,
            "max.partition.fetch.bytes": 4096,
        }
        consumer = Consumer(common_config(self.name, metadata_age_ms, brokers) | config)
        consumer.subscribe(list(topics))

        while self.consuming:
            message = consumer.poll(0.25)
            if message is None:
                continue
            if message.error():
                report(self.name, "error", str(message.error()))
            else:
                report(self.name, "record", message.value().decode())
                # Automatic commits never move back, as they would have to in a recreated topic.
                consumer.commit(message)
        consumer.close()

    def leave(self) -> None:
        self.consuming = False


def common_config(name: str, metadata_age_ms: str, brokers: str) -> dict[str, object]:
    return {
        "bootstrap.servers": brokers,
        "client.id": name,
        "topic.metadata.refresh.interval.ms": metadata_age_ms,
        # The default. Unless it is set, it shrinks with the refresh interval.
        "metadata.max.age.ms": 900_000,
    }


if __name__ == "__main__":
    serve(Client)
