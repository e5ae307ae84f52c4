"""A Kubernetes cluster of three zones, the manager's chart on it, and a ledger of acknowledged records."""

import base64
import itertools
import json
import os
import subprocess
import sys
import threading
from collections import Counter
from contextlib import contextmanager

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError
from test_container import ROOT
from test_control_plane import request, run, start_control_plane
from test_nodes import Nodes
from test_pod import PODS
from test_support import HOME, Manager, millrace, wait_for

CHART = ROOT / "docker/helm/millrace-manager"
NAMESPACE = "streams"
ZONES = ["zone-a", "zone-b", "zone-c"]
INSTANCE = "app.kubernetes.io/instance"
PATIENCE = 300
LOG_LINES = 15

# All processes and mounts end with this one.
if os.getpid() != 1:
    os.execvp("unshare", ["unshare", "--pid", "--mount-proc", "--kill-child", sys.executable, *sys.argv])


@contextmanager
def kubernetes(nodes_per_zone=2, ipv6=False):
    start_control_plane()
    nodes = Nodes({f"{zone}-{number}": zone for zone in ZONES for number in range(nodes_per_zone)}, ipv6)
    labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
    request("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": labels}})
    wait_for("the controller manager", lambda: (NAMESPACE, "kube-root-ca.crt") in nodes.cache["configmaps"].items)

    try:
        yield nodes
    except BaseException:
        for log in sorted(PODS.glob("*/*.log"), key=os.path.getmtime)[-12:]:
            lines = [it[:400] for it in log.read_text(errors="replace").splitlines() if not it.startswith("\t")]
            print(f"--- {log}", *lines[-LOG_LINES:], sep="\n")
        print(run("kubectl", "get", "pods,pvc", "-o", "wide"))
        print(run("kubectl", "get", "events", "--field-selector=type=Warning"), flush=True)
        raise


def objects(kinds, instance=None):
    selector = ["-l", f"{INSTANCE}={instance}"] if instance else []
    found = json.loads(run("kubectl", "get", kinds, "-o", "json", *selector))["items"]
    return {
        it["metadata"]["name"] if "," not in kinds else f"{it['kind']}/{it['metadata']['name']}": it for it in found
    }


def leftovers(instance):
    return list(objects("all,pvc,secrets,pdb", instance))


def secret(name):
    return {key: base64.b64decode(it).decode() for key, it in objects("secrets")[name]["data"].items()}


def create_secret(name, data):
    request("POST", f"/api/v1/namespaces/{NAMESPACE}/secrets", {"metadata": {"name": name}, "stringData": data})


def change_secret(manager, name, data):
    """Adds files to the manager's `settingsSecret`, and waits until its pod has them."""
    request("PATCH", f"/api/v1/namespaces/{NAMESPACE}/secrets/{name}", {"stringData": data})
    wait_for("the files", lambda: all((manager.pod().dir / "settings" / it).exists() for it in data))


class InstalledManager(Manager):
    """The manager in its pod, with its service account."""

    def __init__(self, nodes, **values):
        self.nodes = nodes
        images = {"brokerImage": {"tag": "test"}, "managerImage": {"tag": "test"}}
        self.values = {**images, "zones": ZONES, **values}
        self.helm("install")

        self.url = f"https://manager.{NAMESPACE}.svc:9650"
        self.ca = HOME / "manager-ca.pem"
        self.ca.write_text(secret("manager-tls")["ca.crt"])
        self.key = json.loads(secret("manager-keys")["access-keys.json"])["AccessKeys"][0]
        self.start()

    def helm(self, action, **values):
        self.values |= values
        run("helm", action, "manager", CHART, "--values", "-", stdin=json.dumps(self.values))

    def upgrade(self, **values):
        before = self.pod()
        self.helm("upgrade", **values)
        wait_for("the next pod", lambda: self.pod() not in (before, None))
        self.start()

    def pod(self):
        return self.nodes.pod("manager-0")

    def client(self, service, **config):
        return super().client(service, verify=str(self.ca), **config)

    def start(self):
        """Waits until Kubernetes has started it."""

        def responds():
            self.kafka, self.connect = self.client("kafka", connect_timeout=2), self.client("kafkaconnect")
            try:
                return self.kafka.list_clusters()
            except BotoCoreError:
                return False

        wait_for("the manager", responds, PATIENCE)

    def kill(self):
        container = self.pod().container
        container.signal()
        container.process.wait()

    def millrace(self, *args):
        done = self.pod().container.execute("millrace", *args)
        assert done.returncode == 0, (args, done.stdout, done.stderr)
        return done.stdout

    def status(self, noun, name):
        return next(it for it in json.loads(self.millrace(noun, "list", "-o", "json")) if it["name"] == name)

    def instance(self, name):
        return self.status("cluster", name)["kubernetes"]["instance"]

    def admin(self, name, *args):
        return self.millrace("--command-config", f"clusters/{name}/admin.properties", *args)

    def aws_client(self, service, endpoint, ca):
        keys = {"aws_access_key_id": self.key["AccessKeyId"], "aws_secret_access_key": self.key["SecretAccessKey"]}
        config = Config(retries={"total_max_attempts": 1})
        return boto3.client(
            service, endpoint_url=endpoint, verify=str(ca), region_name="eu-west-1", config=config, **keys
        )


class Outages:
    """Watches how many pods of an instance are down at once, and which pods it has had."""

    def __init__(self, nodes, instance):
        self.nodes, self.instance = nodes, instance
        self.count = len(self.pods())
        self.most, self.seen = 0, set()
        nodes.observers.append(self.observe)

    def pods(self):
        return [
            it for it in list(self.nodes.pods.values()) if it.pod["metadata"]["labels"].get(INSTANCE) == self.instance
        ]

    def observe(self):
        running = [it for it in self.pods() if it.container and not it.kill_at]
        self.most = max(self.most, self.count - len(running))
        self.seen |= {(it.name, it.ip) for it in self.pods()}

    def end(self):
        """Returns the most that were down, and the set of the numbers of times that a pod was replaced."""
        with self.nodes.lock:
            self.nodes.observers.remove(self.observe)
        return self.most, {count - 1 for count in Counter(name for name, _ in self.seen).values()}


class Ledger:
    """Writes numbers with kcat and acks=all, and records those that were acknowledged."""

    BATCH = 200

    def __init__(self, servers, topic, security=()):
        self.servers, self.topic, self.security = servers, topic, security
        self.acknowledged, self.stopping = [], threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def write(self):
        settings = [
            "acks=all",
            "enable.idempotence=true",
            "message.timeout.ms=20000",
            "socket.connection.setup.timeout.ms=2000",
            *self.security,
        ]
        command = ["kcat", "-P", "-K:", "-b", self.servers, "-t", self.topic, *(f"-X{it}" for it in settings)]

        for first in itertools.count(0, self.BATCH):
            numbers = range(first, first + self.BATCH)
            text = "".join(f"{number}:{number}\n" for number in numbers)
            if subprocess.run(command, input=text, text=True, capture_output=True, check=False).returncode == 0:
                self.acknowledged.extend(numbers)
            if self.stopping.wait(0.2):
                return

    def wait_for_progress(self):
        target = len(self.acknowledged) + 3 * self.BATCH
        wait_for("acknowledgements", lambda: len(self.acknowledged) >= target, PATIENCE)

    def check(self):
        """Returns all stored numbers."""
        self.stopping.set()
        self.thread.join()

        stored = Counter(
            map(int, millrace("-b", self.servers, *(f"-X{it}" for it in self.security), "consume", self.topic).split())
        )
        assert not set(self.acknowledged) - set(stored), "acknowledged records are lost"
        assert max(stored.values()) == 1, "records are repeated"
        print(f"{len(self.acknowledged)} records were acknowledged, and {len(stored)} are stored", flush=True)
        return set(stored)
