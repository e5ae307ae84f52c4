"""Shared by the tests of tiered streams: eviction, topic settings and a broken bucket."""

import json
import socket
import struct
from contextlib import contextmanager
from pathlib import Path

from test_support import BROKERS, control, millrace, wait_for

LATEST, EARLIEST_LOCAL = -1, -4


def output(*arguments):
    done = millrace(*arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout


def configure(*arguments):
    output("config", "set", *arguments, "--yes")


def setting(topic, key):
    return json.loads(output("config", "get", "topic", topic, key, "-o", "json"))[0]["value"]


def offset(topic, partition, timestamp):
    """ListOffsets in version 8, the first with the local start offset. None after an error."""
    header = struct.pack(">hhihb", 2, 8, 0, -1, 0)
    name = bytes([len(topic) + 1]) + topic.encode()
    request = header + struct.pack(">ibb", -1, 0, 2) + name + struct.pack(">biiq3x", 2, partition, -1, timestamp)

    host, port = BROKERS.rsplit(":", 1)
    with socket.create_connection((host, int(port))) as peer, peer.makefile("rb") as reader:
        peer.sendall(struct.pack(">i", len(request)) + request)
        response = reader.read(int.from_bytes(reader.read(4), "big"))
    error, _, found, _ = struct.unpack(">hqqi3x", response[-25:])
    return None if error else found


def wait_for_eviction(topic, partitions):
    def is_evicted(partition):
        end = offset(topic, partition, LATEST)
        return end is not None and offset(topic, partition, EARLIEST_LOCAL) == end

    wait_for(f"the eviction of {topic}", lambda: all(map(is_evicted, range(partitions))))


def restart():
    """Empties the broker's caches."""
    control("stop", 1)
    control("start", 1)


@contextmanager
def broken_bucket():
    """Replaces the directory of the objects with a file."""
    data = Path("tiers/data")
    control("stop", 1)
    data.rename("data.kept")
    data.touch()
    control("start", 1)
    yield

    # The broker is paused, so that no upload creates the directory in between.
    control("pause", 1)
    data.unlink()
    Path("data.kept").rename(data)
    control("resume", 1)
