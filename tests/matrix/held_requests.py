"""The events in which the proxy decides when a producer's request reaches its broker."""

from collections.abc import Callable

from cluster_changes import create_topics, move_leaders
from nodes import Nodes
from producers import Producer, TransactionalProducer
from proxy import Api, Connection, Proxy
from workload import Workload

# The others wait for the response to a partition's batch before they send its next one.
PIPELINING_CLIENTS = ("java", "librdkafka", "franz-go")
# These use transaction version 2, in which the brokers add partitions and offsets to the transaction.
VERSION_2_CLIENTS = ("java", "franz-go")


def sends(producer: Producer, api: Api) -> bool:
    if not isinstance(producer, TransactionalProducer):
        return False
    if api in (Api.ADD_PARTITIONS_TO_TXN, Api.ADD_OFFSETS_TO_TXN):
        return producer.driver.client not in VERSION_2_CLIENTS
    return api != Api.TXN_OFFSET_COMMIT or producer.sends_offsets


def deliver_late(api: Api, proxy: Proxy, producer: Producer) -> None:
    """The connection of a request breaks, and the request arrives during the producer's next transaction."""
    hold = proxy.hold(producer.name, api, disconnects_client=True)
    producer.write_round()
    late = hold.wait_for()

    producer.before_event()
    late.deliver_next()
    late.release()
    if isinstance(producer, TransactionalProducer):
        producer.wait_for_markers()
    producer.after_event()


def deliver_aborted_batch(proxy: Proxy, producer: TransactionalProducer) -> None:
    """A batch of an aborted transaction arrives just before the batch that reuses its sequence number."""
    # Opens all connections, so that the next ApiVersions belongs to the reconnection.
    producer.write()

    batch = proxy.hold(producer.name, Api.PRODUCE, disconnects_client=True)
    handshake = proxy.hold(producer.name, Api.API_VERSIONS)
    producer.start_send()
    late = batch.wait_for()
    reconnection = handshake.wait_for()
    producer.abort_send()
    reconnection.release()

    next_batch = proxy.hold(producer.name, Api.PRODUCE)
    producer.start_send()
    current = next_batch.wait_for()
    late.deliver_next()
    late.release()
    current.release()

    producer.finish_sends()
    producer.write()


def late_requests(apis: list[Api], workload: Workload, _: Nodes) -> None:
    def run(producer: Producer) -> None:
        sent = [api for api in apis if sends(producer, api)]
        for api in sent:
            deliver_late(api, workload.proxy, producer)
        if not sent:
            producer.write()

    run_proxied(workload, run)


def late_produce(workload: Workload, _: Nodes) -> None:
    def run(producer: Producer) -> None:
        if isinstance(producer, TransactionalProducer) and producer.driver.client == "librdkafka":
            deliver_aborted_batch(workload.proxy, producer)
        else:
            deliver_late(Api.PRODUCE, workload.proxy, producer)

    run_proxied(workload, run)


def run_proxied(workload: Workload, action: Callable[[Producer], None]) -> None:
    create_topics(workload.topics)
    workload.open_producers(proxied=True)
    workload.each_producer(action)
    workload.open_consumers()


def batches_in_flight(workload: Workload, _: Nodes, *, are_first: bool) -> None:
    """Node 1 gets one batch while it is a follower, and the next one when it leads again."""
    connections: dict[Producer, Connection] = {}

    def send_batches(producer: Producer) -> None:
        client = producer.driver.client
        # franz-go pipelines only after its first acknowledgement.
        pipelines = client in PIPELINING_CLIENTS and not (are_first and client == "franz-go")
        hold = workload.proxy.hold(producer.name, Api.PRODUCE)
        for _ in range(2 if pipelines else 1):
            producer.start_send()
            connections[producer] = hold.wait_for(len(producer.in_flight))

    def finish(producer: Producer) -> None:
        # The client sees the error only now, so no retry overtakes the second batch or races with an election.
        connection = connections[producer]
        while connection.count(Api.PRODUCE):
            connection.deliver_next()
        connection.release()

        producer.finish_sends()
        producer.write()

    create_topics(workload.topics)
    workload.open_producers(proxied=True)
    if not are_first:
        workload.write()
    workload.each_producer(send_batches)

    move_leaders(workload.topics, lambda _: 2, only_index=0)
    workload.each_producer(lambda it: connections[it].deliver_next())
    move_leaders(workload.topics, lambda _: 1, only_index=0)

    workload.each_producer(finish)
    workload.open_consumers()
