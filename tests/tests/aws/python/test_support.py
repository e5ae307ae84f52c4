"""Shared by the boto3 tests. `test_support.py MODULE PREFIX` runs the module's functions that start with PREFIX."""

import importlib
import os
import subprocess
import sys
import time
import urllib.request
from contextlib import contextmanager

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

ENDPOINTS = os.environ["AWS_ENDPOINTS"].split(",")
BROKERS = os.environ["KAFKA_BROKERS"]
METRICS = os.environ["METRICS_URLS"].split(",")


def client(service, node=1, **options):
    """A client that neither validates nor retries, so that the test sees each response of the server."""
    config = Config(parameter_validation=False, retries={"total_max_attempts": 1})
    return boto3.client(service, **{"endpoint_url": ENDPOINTS[node - 1], "config": config, **options})


def control(action, node):
    """`action` is kill, stop, start, pause or resume."""
    print(f"@{action} {node}", flush=True)
    assert sys.stdin.readline() == "done\n"


def wait_for(what, condition, seconds=60):
    """Pauses as `tests/src/wait.rs` does, so that an expensive condition leaves the CPU to other tests."""
    started = polled = time.monotonic()
    while not (result := condition()):
        now = time.monotonic()
        assert now < started + seconds, f"timed out waiting for {what}"
        time.sleep(max(0.02, min(8 * (now - polled), (now - started) / 4, 0.25)))
        polled = time.monotonic()
    return result


@contextmanager
def fails(code, part=""):
    try:
        yield
    except ClientError as error:
        found = error.response["Error"]
        assert found["Code"] == code and part in found["Message"], found
    else:
        raise AssertionError(f"expected {code}")


def metric(series, node=1):
    """The value of the series with exactly this name and these labels, or None."""
    with urllib.request.urlopen(METRICS[node - 1]) as response:
        lines = response.read().decode().splitlines()
    return next((float(line.rsplit(" ", 1)[1]) for line in lines if line.startswith(series + " ")), None)


def millrace(*args, stdin=""):
    command = [os.environ["MILLRACE"], "-b", BROKERS, *args]
    return subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)


if __name__ == "__main__":
    tests = [test for name, test in vars(importlib.import_module(sys.argv[1])).items() if name.startswith(sys.argv[2])]
    assert tests, "no such test"
    for test in tests:
        print(test.__name__, flush=True)
        test()
