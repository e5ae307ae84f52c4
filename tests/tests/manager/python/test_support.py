"""Shared by the manager's tests. `test_support.py MODULE PREFIX` runs the module's functions that start with PREFIX."""

import importlib
import json
import os
import signal
import subprocess
import sys
import threading
import time
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

HOME = Path.home()
DATA = HOME / ".local/share/millrace/manager"
PLAINTEXT = {"EncryptionInTransit": {"ClientBroker": "PLAINTEXT"}}
ON, OFF = {"Enabled": True}, {"Enabled": False}
MASK = "********"
# Needs escapes in JAAS, in a properties file, in SQL and in a shell.
AWKWARD_PASSWORD = "hush \"'\\n $HOME ${x} é€😀;\\"
# Without jars a connector stays failed, and the test needs no Java.
OFFLINE = {"MILLRACE_OFFLINE": "1"}
MANAGE = ["kafka:*", "kafkaconnect:*", "kinesisanalytics:*"]
DESCRIBE = ["kafka:Describe*", "kafka:List*", "kafkaconnect:Describe*", "kafkaconnect:List*"]


class Manager:
    """`millrace manager` on the default data directory, so that the `millrace` command uses it too."""

    def __init__(self, *options, env=None, listen="127.0.0.1:0"):
        self.options, self.env, self.listen = options, {**os.environ, **(env or {})}, listen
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

    def set_users(self, users, **fields):
        """Rewrites the key file with the first key, which may manage everything, and new users as for `key_file`."""
        file = key_file(users, **fields)
        file["AccessKeys"].insert(0, self.key)
        file["Users"].append(policy(self.key["UserName"], [allow(MANAGE)]))
        write_private(self.key_file, json.dumps(file))

        call = self.client("kafka", file["AccessKeys"][-1]).list_clusters
        wait_for("the new keys", lambda: error_code(call) != "UnrecognizedClientException")

    def reader(self):
        """An MSK Connect client that may describe everything and create nothing."""
        self.set_users({"reader": [allow(DESCRIBE)]})
        return self.client("kafkaconnect", access_key("reader"))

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


def access_key(user):
    return {"UserName": user, "AccessKeyId": f"AKIA{user.upper()}", "SecretAccessKey": f"hush-{user}"}


def allow(actions, resources="*"):
    return {"Effect": "Allow", "Action": actions, "Resource": resources}


def policy(user, statements):
    return {"UserName": user, "PolicyDocument": {"Statement": statements}}


def key_file(users, **fields):
    """`users` maps each name to the statements of its policy, or to None."""
    policies = [policy(user, statements) for user, statements in users.items() if statements]
    return {"AccessKeys": [access_key(user) for user in users], "Users": policies, **fields}


def write_private(path, text):
    """Atomic, because running processes reload key files."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    staged = path.with_suffix(".new")
    staged.touch(mode=0o600)
    staged.write_text(text)
    staged.replace(path)


def provisioned(brokers=3, subnets=("a",), instance="kafka.t3.small", volume=10, **fields):
    storage = {"EbsStorageInfo": {"VolumeSize": volume}}
    nodes = {"ClientSubnets": list(subnets), "InstanceType": instance, "StorageInfo": storage}
    required = {"BrokerNodeGroupInfo": nodes, "KafkaVersion": "3.9.x", "NumberOfBrokerNodes": brokers}
    return {**required, "EncryptionInfo": PLAINTEXT, **fields}


def wait_for(what, condition, seconds=120):
    """Pauses as `tests/src/wait.rs` does, so that an expensive condition leaves the CPU to other tests."""
    started = polled = time.monotonic()
    while not (result := condition()):
        now = time.monotonic()
        assert now < started + seconds, f"timed out waiting for {what}"
        time.sleep(max(0.05, min(8 * (now - polled), (now - started) / 4, 0.25)))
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
        raise AssertionError(f"expected {code}: {part}")


def error_code(call):
    try:
        call()
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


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


def s3(objects):
    """Serves `objects` by path, and returns the variables that select it."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            body = objects.get(self.path, b"")
            self.send_response(200 if body else 404)
            self.send_header("Content-Length", len(body))
            self.send_header("Last-Modified", self.date_time_string())
            self.send_header("ETag", '"1"')
            self.end_headers()
            self.wfile.write(body)

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{server.server_port}"
    return {"AWS_ENDPOINT_URL_S3": url, "AWS_ACCESS_KEY_ID": "dummy", "AWS_SECRET_ACCESS_KEY": "dummy"}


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
