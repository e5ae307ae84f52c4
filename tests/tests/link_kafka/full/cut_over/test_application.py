"""Runs the application NAME as the SCRAM user NAME, until the file NAME.stop exists.

It appends each number that it has finished to NAME.done. It deletes NAME.stop if it ends without an error.
"""

import itertools
import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

NAME, BOOTSTRAP, CA, PASSWORD = sys.argv[1:]
PARTITIONS = 3
PACE_SECONDS = 0.2
TIMEOUT_SECONDS = 120
CLIENT = {
    "bootstrap.servers": BOOTSTRAP,
    "security.protocol": "SASL_SSL",
    "ssl.ca.location": CA,
    "sasl.mechanism": "SCRAM-SHA-512",
    "sasl.username": NAME,
    "sasl.password": PASSWORD,
}


def rounds():
    while not Path(f"{NAME}.stop").exists():
        yield
        time.sleep(PACE_SECONDS)


def count_done(name):
    return Path(f"{name}.done").read_text().count("\n")


def record_done(numbers):
    with open(f"{NAME}.done", "a") as file:
        file.write("".join(f"{number}\n" for number in numbers))


def raise_error(error, _message=None):
    if error:
        raise KafkaException(error)


def write(producer, topic, numbers):
    for number in numbers:
        producer.produce(topic, str(number), partition=number % PARTITIONS, on_delivery=raise_error)
    assert producer.flush(TIMEOUT_SECONDS) == 0


def subscribe(topic):
    consumer = Consumer({**CLIENT, "group.id": NAME, "enable.auto.commit": False, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    return consumer


def take(consumer, limit):
    """Returns up to `limit` numbers, and the offsets after them."""
    messages = consumer.consume(limit, 0.05)
    offsets = {}
    for message in messages:
        raise_error(message.error())
        offsets[message.partition()] = TopicPartition(
            message.topic(), message.partition(), message.offset() + 1, leader_epoch=message.leader_epoch()
        )
    return [int(message.value()) for message in messages], list(offsets.values())


def shop():
    producer = Producer({**CLIENT, "enable.idempotence": True})
    for _ in rounds():
        first = count_done(NAME)
        numbers = range(first, first + 2 * PARTITIONS)
        write(producer, "orders", numbers)
        record_done(numbers)


def packer():
    """Aborts some transactions, and then repeats them."""
    producer = Producer({**CLIENT, "transactional.id": "packer-1"})
    producer.init_transactions(TIMEOUT_SECONDS)
    consumer = subscribe("orders")

    def transact(numbers, offsets, end):
        producer.begin_transaction()
        write(producer, "parcels", numbers)
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), TIMEOUT_SECONDS)
        end(TIMEOUT_SECONDS)

    aborts = itertools.cycle([True, False, False])
    for _ in rounds():
        numbers, offsets = take(consumer, 100)
        if not numbers:
            continue
        if next(aborts):
            transact(numbers, offsets, producer.abort_transaction)
        transact(numbers, offsets, producer.commit_transaction)
        record_done(numbers)
    consumer.close()


def consume(topic, limit):
    consumer = subscribe(topic)
    for _ in rounds():
        numbers, offsets = take(consumer, limit())
        if numbers:
            for partition in consumer.commit(offsets=offsets, asynchronous=False):
                raise_error(partition.error)
            record_done(numbers)
    consumer.close()


def audit():
    consume("parcels", lambda: 100)


def billing():
    """Reads only half of the orders, until the file catch-up exists."""
    consume("orders", lambda: 100 if Path("catch-up").exists() else count_done("shop") // 2 - count_done(NAME))


{"shop": shop, "packer": packer, "audit": audit, "billing": billing}[NAME]()
Path(f"{NAME}.stop").unlink()
