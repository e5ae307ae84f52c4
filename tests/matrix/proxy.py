"""Forwards the connections of the nodes' second listener, holds back chosen requests, and truncates responses."""

import socket
import struct
import threading
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from enum import IntEnum

from local_cluster import NODES, wait
from nodes import HOST, proxied_port, proxy_port

SIZE_BYTES = 4
# Skips the size and the version. Has the API key, the correlation id and the length of the client id.
REQUEST_HEADER = struct.Struct(">4xh2xih")
# Skips the size. Has the correlation id.
RESPONSE_HEADER = struct.Struct(">4xi")
# A longer Fetch response has records.
TRUNCATED_BYTES = 2000


class Api(IntEnum):
    PRODUCE = 0
    FETCH = 1
    API_VERSIONS = 18
    ADD_PARTITIONS_TO_TXN = 24
    ADD_OFFSETS_TO_TXN = 25
    END_TXN = 26
    TXN_OFFSET_COMMIT = 28


class Request:
    def __init__(self, frame: bytes) -> None:
        self.frame = frame
        self.api, self.correlation_id, length = REQUEST_HEADER.unpack_from(frame)
        self.client_id = frame[REQUEST_HEADER.size : REQUEST_HEADER.size + length].decode()


def read_frames(source: socket.socket) -> Iterator[bytes]:
    with suppress(ConnectionError), source.makefile("rb") as stream:
        while size := stream.read(SIZE_BYTES):
            yield size + stream.read(int.from_bytes(size, "big"))


def send(target: socket.socket, frame: bytes) -> None:
    # The thread that reads from the socket notices that it is closed.
    with suppress(OSError):
        target.sendall(frame)


def disconnect(target: socket.socket) -> None:
    with suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


class Connection:
    """While it is held, it queues requests and responses, and the broker does not notice if the client disconnects."""

    def __init__(self, client: socket.socket, broker: socket.socket, truncations: set[str]) -> None:
        self.client = client
        self.broker = broker
        self.lock = threading.Lock()
        self.is_held = False
        self.client_closed = False
        self.broker_closed = False
        self.requests: deque[Request] = deque()
        # By correlation id.
        self.responses: dict[int, bytes] = {}
        self.truncations = truncations
        # The client id of each Fetch in flight, by correlation id.
        self.fetches: dict[int, str] = {}

    def forward_request(self, request: Request, hold: bool) -> None:
        with self.lock:
            if request.api == Api.FETCH:
                self.fetches[request.correlation_id] = request.client_id

            self.is_held |= hold
            if self.is_held:
                self.requests.append(request)
            else:
                send(self.broker, request.frame)

    def forward_responses(self) -> None:
        for frame in read_frames(self.broker):
            (correlation_id,) = RESPONSE_HEADER.unpack_from(frame)
            with self.lock:
                consumer = self.fetches.pop(correlation_id, "")
                if consumer in self.truncations and len(frame) > TRUNCATED_BYTES:
                    self.truncations.discard(consumer)
                    send(self.client, frame[:TRUNCATED_BYTES])
                    break

                if self.is_held:
                    self.responses[correlation_id] = frame
                else:
                    send(self.client, frame)

        self.broker_closed = True
        disconnect(self.client)

    def on_client_closed(self) -> None:
        with self.lock:
            self.client_closed = True
            if not self.is_held:
                disconnect(self.broker)

    def count(self, api: Api) -> int:
        with self.lock:
            return sum(request.api == api for request in self.requests)

    def deliver_next(self) -> None:
        """Returns once the broker has handled the oldest queued request."""
        request = self.requests.popleft()
        assert not self.broker_closed, f"the broker closed a held connection of {request.client_id}"
        send(self.broker, request.frame)
        wait("the response to a held request", lambda: request.correlation_id in self.responses or self.broker_closed)

    def release(self) -> None:
        with self.lock:
            self.is_held = False
            send(self.client, b"".join(self.responses.values()))
            self.responses.clear()
            while self.requests:
                send(self.broker, self.requests.popleft().frame)
            if self.client_closed:
                disconnect(self.broker)


@dataclass
class Hold:
    """Holds the connection on which a client sends its next request of one API."""

    api: Api
    disconnects_client: bool
    connection: Connection | None = None

    def wait_for(self, requests: int = 1) -> Connection:
        def have_arrived() -> bool:
            return self.connection is not None and self.connection.count(self.api) >= requests

        wait(f"{requests} {self.api.name} requests", have_arrived)
        assert self.connection is not None
        return self.connection


class Proxy:
    def __init__(self) -> None:
        # By client id and API key, until the request arrives.
        self.holds: dict[tuple[str, int], Hold] = {}
        # The client ids whose connection closes in the middle of their next Fetch response with records.
        self.truncations: set[str] = set()
        for node in NODES:
            listener = socket.create_server((HOST, proxy_port(node)))
            threading.Thread(target=self.accept, args=(listener, node), daemon=True).start()

    def hold(self, client_id: str, api: Api, *, disconnects_client: bool = False) -> Hold:
        hold = Hold(api, disconnects_client)
        self.holds[client_id, api] = hold
        return hold

    def accept(self, listener: socket.socket, node: int) -> None:
        while True:
            client, _ = listener.accept()
            threading.Thread(target=self.serve, args=(client, node), daemon=True).start()

    def serve(self, client: socket.socket, node: int) -> None:
        with client, suppress(ConnectionError), socket.create_connection((HOST, proxied_port(node))) as broker:
            for side in (client, broker):
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

            connection = Connection(client, broker, self.truncations)
            responses = threading.Thread(target=connection.forward_responses, daemon=True)
            responses.start()
            self.forward_requests(connection)
            responses.join()

    def forward_requests(self, connection: Connection) -> None:
        for request in map(Request, read_frames(connection.client)):
            hold = self.holds.pop((request.client_id, request.api), None)
            connection.forward_request(request, hold is not None)
            if hold is not None:
                hold.connection = connection
                if hold.disconnects_client:
                    disconnect(connection.client)
        connection.on_client_closed()
