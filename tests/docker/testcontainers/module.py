"""Starts the Kafka module of Testcontainers in both modes, and passes a record through it: module.py IMAGE LABEL."""

import importlib
import subprocess
import sys


def kcat(servers: str, *arguments: str, text: str = "") -> str:
    command = ["kcat", "-b", servers, "-t", "greetings", *arguments]
    return subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, check=True, timeout=60).stdout


def main(image: str, label: str) -> None:
    # The linters run without this package.
    kafka = importlib.import_module("testcontainers.community.kafka")
    for kraft in (False, True):
        container = kafka.KafkaContainer(image, labels={label: ""})
        with container.with_kraft() if kraft else container:
            servers = container.get_bootstrap_server()
            kcat(servers, "-P", text="hello\n")
            assert kcat(servers, "-C", "-e", "-q") == "hello\n", container.get_logs()


main(*sys.argv[1:])
