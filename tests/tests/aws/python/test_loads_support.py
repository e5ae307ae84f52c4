"""Shared by the load tests: the memory watchdog, and an HTTP/2 client that leaves its requests unfinished."""

import os
import re
import signal
import socket
import struct
import threading
from contextlib import suppress
from pathlib import Path

from test_secured_support import AWS, OTHER_ADDRESS, TIMEOUT_SECONDS, broker_pid

MIB = 1 << 20
# memory.limit, and the documented allowance for the process.
BROKER_BYTES = 256 * MIB + 100_000_000
# aws.firehose.memory.bytes, and half as much for endpoints.
FIREHOSE_BYTES = 192 * MIB
QUERY_WORKERS_BYTES = 2 * 192 * MIB
CAP_BYTES = 1024 * MIB
SAMPLE_SECONDS = 0.05


def read_proc(path):
    """Empty once the process or thread has ended."""
    with suppress(FileNotFoundError, ProcessLookupError):
        return Path("/proc", path).read_text(errors="replace")
    return ""


def peak_resident_bytes(pid):
    found = re.search(r"VmHWM:\s+(\d+) kB", read_proc(f"{pid}/status"))
    return int(found[1]) * 1024 if found else 0


def query_workers(parent):
    pids = filter(str.isdigit, os.listdir("/proc"))
    children = [pid for pid in pids if f"\nPPid:\t{parent}\n" in read_proc(f"{pid}/status")]
    return [pid for pid in children if "--query-worker" in read_proc(f"{pid}/cmdline")]


class Watchdog:
    """Kills the broker if it and its query workers reach CAP_BYTES. Checks their peak resident sizes on exit."""

    def __init__(self, allowance_bytes=0):
        self.limit = BROKER_BYTES + allowance_bytes
        self.pid = broker_pid()
        self.broker_peak = 0
        self.workers_peak = 0
        self.stop = threading.Event()
        self.thread = threading.Thread(target=self.watch)

    def sample(self):
        self.broker_peak = max(self.broker_peak, peak_resident_bytes(self.pid))
        self.workers_peak = max(self.workers_peak, sum(map(peak_resident_bytes, query_workers(self.pid))))

    def watch(self):
        while not self.stop.wait(SAMPLE_SECONDS):
            self.sample()
            if self.broker_peak + self.workers_peak >= CAP_BYTES:
                os.kill(self.pid, signal.SIGKILL)
                return

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.stop.set()
        self.thread.join()
        self.sample()
        peaks = (
            f"peak: broker {self.broker_peak // MIB} of {self.limit // MIB} MiB, workers {self.workers_peak // MIB} MiB"
        )
        print(peaks, flush=True)
        assert 0 < self.broker_peak < self.limit and self.workers_peak < QUERY_WORKERS_BYTES, peaks


def open_socket(source=OTHER_ADDRESS):
    return socket.create_connection((AWS.hostname, AWS.port), TIMEOUT_SECONDS, (source, 0))


DATA, HEADERS, RST_STREAM, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 3, 4, 6, 8
ACK, END_HEADERS = 1, 4
MAX_CONCURRENT_STREAMS, INITIAL_WINDOW_SIZE = 3, 4
DEFAULT_WINDOW_BYTES = 65_535
FRAME_BYTES = 16_384


def hpack_string(text):
    """RFC 7541, section 5.2, for up to 254 bytes."""
    assert len(text) < 255
    return bytes([len(text)] if len(text) < 127 else [127, len(text) - 127]) + text.encode()


class Http2:
    """A connection that obeys the server's settings and flow control."""

    def __init__(self):
        self.socket = open_socket()
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.settings = {INITIAL_WINDOW_SIZE: DEFAULT_WINDOW_BYTES}
        # By open stream. Stream 0 is the connection.
        self.windows = {0: DEFAULT_WINDOW_BYTES}
        self.sent_bytes = 0
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self.send(SETTINGS, 0, 0, b"")
        self.ping()

    def send(self, kind, flags, stream, payload):
        self.socket.sendall(len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload)

    def ping(self):
        """Handles the server's frames until it has read everything that was sent."""
        self.send(PING, 0, 0, bytes(8))
        while len(head := self.input.read(9)) == 9:
            kind, flags, stream = struct.unpack(">BBI", head[3:])
            payload = self.input.read(int.from_bytes(head[:3]))
            if kind == PING and flags == ACK:
                return
            if kind == SETTINGS and flags != ACK:
                self.settings.update(struct.iter_unpack(">HI", payload))
                self.send(SETTINGS, ACK, 0, b"")
            elif kind == WINDOW_UPDATE and stream in self.windows:
                self.windows[stream] += int.from_bytes(payload)
            elif kind == RST_STREAM:
                self.windows.pop(stream, None)
        raise ConnectionResetError

    def start_requests(self, count, headers, body_bytes):
        """Sends as much of each body as the windows allow."""
        fields = {":method": "POST", ":scheme": "http", ":path": "/", ":authority": AWS.netloc} | headers
        block = b"".join(b"\0" + hpack_string(name.lower()) + hpack_string(value) for name, value in fields.items())
        for index in range(min(count, self.settings.get(MAX_CONCURRENT_STREAMS, count))):
            stream = 2 * index + 1
            self.windows[stream] = self.settings[INITIAL_WINDOW_SIZE]
            self.send(HEADERS, END_HEADERS, stream, block)
            unsent = body_bytes
            while size := min(unsent, FRAME_BYTES, self.windows[0], self.windows[stream]):
                self.send(DATA, 0, stream, bytes(size))
                unsent -= size
                self.windows[0] -= size
                self.windows[stream] -= size
                self.sent_bytes += size
            self.ping()
