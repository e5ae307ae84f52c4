"""Shared by the manager's tests. `test_support.py MODULE PREFIX` runs the module's functions that start with PREFIX."""

import importlib
import json
import os
import signal
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

HOME = Path.home()
DATA = HOME / ".local/share/millrace/manager"
PLAINTEXT = {"EncryptionInTransit": {"ClientBroker": "PLAINTEXT"}}
ON, OFF = {"Enabled": True}, {"Enabled": False}


class Manager:
    """`millrace manager` on the default data directory, so that the `millrace` command uses it too."""

    def __init__(self, *options, env=None):
        self.options, self.env, self.listen = options, {**os.environ, **(env or {})}, "127.0.0.1:0"
        self.start()
        self.key = json.loads(self.key_file.read_text())["AccessKeys"][0]
        self.kafka, self.connect = self.client("kafka"), self.client("kafkaconnect")

    def start(self):
        with open(HOME / "manager.log", "a") as log:
            command = ["millrace", "manager", "--listen", self.listen, *self.options]
            self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True, env=self.env)
        words = self.process.stdout.readline().split()
        self.url, self.key_file = words[1].rstrip(","), Path(words[-1])
        self.listen = self.url.partition("://")[2]

    def kill(self):
        self.process.kill()
        self.process.wait()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    def client(self, service, key=None, verify=None, **config):
        """A client that neither validates nor retries, so that the test sees each response of the manager."""
        key = key or self.key
        return boto3.client(
            service,
            endpoint_url=self.url,
            verify=verify,
            region_name="eu-west-1",
            aws_access_key_id=key["AccessKeyId"],
            aws_secret_access_key=key["SecretAccessKey"],
            config=Config(parameter_validation=False, retries={"total_max_attempts": 1}, **config),
        )

    def cluster(self, arn):
        return self.kafka.describe_cluster_v2(ClusterArn=arn)["ClusterInfo"]

    def create(self, name, **fields):
        """Returns the ARN of an active cluster."""
        arn = self.kafka.create_cluster_v2(ClusterName=name, Provisioned=provisioned(**fields))["ClusterArn"]
        wait_for("the creation", lambda: self.cluster(arn)["State"] != "CREATING")
        assert self.cluster(arn)["State"] == "ACTIVE", self.cluster(arn)
        return arn

    def bootstrap(self, arn, listener=""):
        return self.kafka.get_bootstrap_brokers(ClusterArn=arn)["BootstrapBrokerString" + listener]

    def begin(self, method, arn, **fields):
        version = self.cluster(arn)["CurrentVersion"]
        return getattr(self.kafka, method)(ClusterArn=arn, CurrentVersion=version, **fields)["ClusterOperationArn"]

    def operation(self, arn):
        return self.kafka.describe_cluster_operation(ClusterOperationArn=arn)["ClusterOperationInfo"]

    def finish(self, operation, expected="UPDATE_COMPLETE"):
        wait_for("the operation", lambda: "EndTime" in self.operation(operation), 240)
        assert self.operation(operation)["OperationState"] == expected, self.operation(operation)
        return self.operation(operation)

    def update(self, method, arn, **fields):
        return self.finish(self.begin(method, arn, **fields))

    def delete(self, arn):
        assert self.kafka.delete_cluster(ClusterArn=arn)["State"] == "DELETING"
        wait_for("the deletion", lambda: arn not in str(self.kafka.list_clusters()["ClusterInfoList"]))


def provisioned(brokers=3, subnets=("a",), instance="kafka.t3.small", volume=10, **fields):
    storage = {"EbsStorageInfo": {"VolumeSize": volume}}
    nodes = {"ClientSubnets": list(subnets), "InstanceType": instance, "StorageInfo": storage}
    required = {"BrokerNodeGroupInfo": nodes, "KafkaVersion": "3.9.x", "NumberOfBrokerNodes": brokers}
    return {**required, "EncryptionInfo": PLAINTEXT, **fields}


def wait_for(what, condition, seconds=120):
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.05)
    return result


@contextmanager
def fails(code, part=""):
    try:
        yield
    except ClientError as error:
        found = error.response["Error"]
        assert found["Code"] == code and part in found["Message"], found
    else:
        raise AssertionError(f"expected {code}: {part}")


def attempt(*args, stdin="", env=None):
    command = ["millrace", *map(str, args)]
    env = {**os.environ, **(env or {})}
    return subprocess.run(command, input=stdin, capture_output=True, text=True, check=False, env=env)


def millrace(*args, **options):
    done = attempt(*args, **options)
    assert done.returncode == 0, (args, done.stdout, done.stderr)
    return done.stdout


def refused(part, *args, **options):
    done = attempt(*args, **options)
    assert done.returncode != 0 and part in done.stderr, (args, done.stdout, done.stderr)
    return done.stderr


def status(noun, name):
    return next(one for one in json.loads(millrace(noun, "list", "-o", "json")) if one["name"] == name)


def pids(name):
    return {broker["id"]: broker["pid"] for broker in status("cluster", name)["brokers"]}


def admin(name):
    return "--command-config", DATA / "clusters" / name / "admin.properties"


def setting(name, broker, key):
    return json.loads(millrace(*admin(name), "config", "get", "broker", broker, key, "-o", "json"))[0]["value"]


def kill(pid):
    os.kill(pid, signal.SIGKILL)


def lines(path):
    return path.read_text().splitlines() if path.exists() else []


if __name__ == "__main__":
    tests = [
        test
        for name, test in vars(importlib.import_module(f"test_{sys.argv[1]}")).items()
        if name.startswith(sys.argv[2])
    ]
    assert tests, "no such test"
    for test in tests:
        print(test.__name__, flush=True)
        test()
