"""Three nodes on the loopback address, which stand for the hosts `node1` to `node3` of the manual."""

import os
import re
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable
from functools import partial
from pathlib import Path

NODES = (1, 2, 3)
TIMEOUT_SECONDS = 60
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def wait(what: str, condition: Callable[[], bool], timeout_seconds: int = TIMEOUT_SECONDS) -> None:
    deadline = time.monotonic() + timeout_seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waiting for {what}")
        time.sleep(0.05)


def localize(text: str) -> str:
    """Moves `node2:9092` to `localhost:12092`, and the nodes' files to the working directory."""
    # From port 32768 on, an outgoing connection could take the port of a stopped node.
    text = re.sub(r"node(\d):9(\d{3})", r"localhost:1\1\2", text)
    return text.replace("DNS:node$n", "DNS:localhost").replace("/etc/millrace/", "")


def shell(script: str) -> None:
    """Runs commands of the manual. Raises CalledProcessError at the first that fails."""
    print(script, file=sys.stderr)
    command = ["bash", "-eo", "pipefail", "-c", localize(script)]
    subprocess.run(command, stdin=subprocess.DEVNULL, stdout=sys.stderr, timeout=TIMEOUT_SECONDS, check=True)


def is_ready(node: int) -> bool:
    try:
        with HTTP.open(f"http://127.0.0.1:1{node}644/readyz", timeout=TIMEOUT_SECONDS):
            return True
    except OSError:
        return False


class Cluster:
    """Keeps its files in the working directory. The processes end with the caller's PID namespace."""

    def __init__(self) -> None:
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.settings = {node: {"log.dirs": f"data{node}", "http.listeners": f"127.0.0.1:1{node}644"} for node in NODES}

    def configure(self, properties: str, nodes: tuple[int, ...] = NODES) -> None:
        """Applies settings that are written for `node1`. They take effect at the next start."""
        for node in nodes:
            own = re.sub(r"(?<=/)node1\b", f"node{node}", properties).replace("node.id=1", f"node.id={node}")
            for line in localize(own).replace("\\\n", "").splitlines():
                key, value = line.split("=", 1)
                self.settings[node][key] = value

    def start(self, *nodes: int) -> None:
        for node in nodes:
            file = Path(f"node{node}.properties")
            file.write_text("".join(f"{key}={value}\n" for key, value in self.settings[node].items()))
            self.processes[node] = subprocess.Popen([os.environ["MILLRACE_BROKER"], file], stdout=sys.stderr)

        for node in nodes:
            wait(f"node {node} to be ready", partial(self.has_started, node))

    def has_started(self, node: int) -> bool:
        status = self.processes[node].poll()
        assert status is None, f"node {node} exited with {status}"
        return is_ready(node)

    def stop(self, *nodes: int) -> None:
        for node in nodes:
            self.processes[node].terminate()

        for node in nodes:
            status = self.processes[node].wait(TIMEOUT_SECONDS)
            assert status == 0, f"node {node} exited with {status}"
