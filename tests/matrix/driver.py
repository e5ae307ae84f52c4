"""Starts the driver of each client library, and exchanges lines with it."""

import queue
import subprocess
import sys
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path

from local_cluster import TIMEOUT_SECONDS
from nodes import BUILD, JAVA, LOGS

SOURCES = Path(__file__).with_name("drivers")
COMMANDS = {
    "java": [*JAVA, "Driver"],
    "librdkafka": [sys.executable, f"{SOURCES}/python/librdkafka_driver.py"],
    "franz-go": [f"{BUILD}/go-driver", "franz-go"],
    "sarama": [f"{BUILD}/go-driver", "sarama"],
    "kafkajs": ["node", f"{SOURCES}/kafkajs.js"],
    "aiokafka": [sys.executable, f"{SOURCES}/python/aiokafka_driver.py"],
    "kafka-python": [sys.executable, f"{SOURCES}/python/kafka_python_driver.py"],
}
MAX_LOGGED_CHARACTERS = 400


@dataclass
class Inbox:
    """What a driver has reported for one producer or consumer."""

    responses: queue.Queue[tuple[str, str]] = field(default_factory=queue.Queue)
    records: set[str] = field(default_factory=set)
    last_error: str = ""


class Driver:
    def __init__(self, client: str) -> None:
        self.client = client
        self.inboxes: dict[str, Inbox] = {}
        self.input_lock = threading.Lock()
        self.log = (LOGS / f"{client}.log").open("ab", buffering=0)
        self.process = subprocess.Popen(
            COMMANDS[client],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self.log,
            text=True,
        )
        threading.Thread(target=self.read_output, daemon=True).start()

    def trace(self, line: str) -> None:
        self.log.write(f"{time.time():.3f} {line.strip()[:MAX_LOGGED_CHARACTERS]}\n".encode())

    def read_output(self) -> None:
        for line in self.process.stdout or ():
            self.trace(f"< {line}")
            name, kind, text = line.rstrip("\n").split(" ", 2)
            inbox = self.inboxes[name]
            if kind == "record":
                inbox.records.add(text)
            else:
                inbox.last_error = text or inbox.last_error
                inbox.responses.put((kind, text))

    def post(self, name: str, *words: object) -> Inbox:
        """Sends a command without waiting for its response."""
        inbox = self.inboxes.setdefault(name, Inbox())
        line = " ".join(map(str, (name, *words)))
        self.trace(f"> {line}")
        with self.input_lock:
            print(line, file=self.process.stdin, flush=True)
        return inbox

    def call(self, name: str, command: str, *arguments: object) -> str | None:
        self.post(name, command, *arguments)
        return self.receive(name, command)

    def receive(self, name: str, command: str) -> str | None:
        """Returns the client's error, if any. Raises TimeoutError if the client hangs."""
        try:
            kind, text = self.inboxes[name].responses.get(timeout=TIMEOUT_SECONDS)
        except queue.Empty:
            raise TimeoutError(f"{command} did not return") from None
        return None if kind == "ok" else text
