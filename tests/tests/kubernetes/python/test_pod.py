"""What a kubelet does for one pod: its network, volumes, containers, restarts, readiness and status."""

import base64
import http.client
import itertools
import os
import shutil
import signal
import socket
import subprocess
import time

from test_container import Container, expand, image
from test_control_plane import GATEWAY, path_of, request, shell
from test_support import HOME, wait_for

PODS = HOME / "pods"
VOLUMES = HOME / "volumes"
RESTART_DELAY_SECONDS = 1
PROBE_SECONDS = 0.5
numbers = itertools.count(2)


class Pod:
    """`cache` has a `Watch` for each kind."""

    def __init__(self, pod, cache, ipv6):
        self.pod, self.cache = pod, cache
        self.name, self.namespace = pod["metadata"]["name"], pod["metadata"]["namespace"]
        self.dir = PODS / f"{self.name}-{pod['metadata']['uid'][:8]}"
        self.specs = pod["spec"].get("initContainers", []) + pod["spec"]["containers"]
        self.statuses = [waiting(spec) for spec in self.specs]
        self.position, self.container, self.reported = 0, None, None
        self.start_at = self.probe_at = self.kill_at = 0
        self.is_ready, self.result, self.token, self.projected = False, None, None, {}
        self.is_evicted = False

        number = next(numbers)
        self.ip, self.link = f"10.77.{number // 250}.{number % 250 + 2}", f"pod{number}"
        self.sandbox = subprocess.Popen(["unshare", "--net", "sleep", "infinity"])
        own = os.readlink("/proc/self/ns/net")
        wait_for("the namespace", lambda: os.readlink(f"/proc/{self.sandbox.pid}/ns/net") != own)
        shell(f"ip link add {self.link} master pods up type veth peer name eth0 netns {self.sandbox.pid}")
        self.network(f"ip link set lo up && ip link set eth0 up && ip address add {self.ip}/16 dev eth0")
        if ipv6:
            # The other address stays unpublished, and leads only to the API server and S3.
            self.ip = f"fd77::{number}"
            self.network(f"ip address add {self.ip}/64 dev eth0 nodad")
        self.dir.mkdir(parents=True)

    def network(self, line):
        shell(f"nsenter --net=/proc/{self.sandbox.pid}/ns/net sh -c '{line}'")

    def data(self, kind, name):
        found = self.cache[kind].items[self.namespace, name].get("data", {})
        return {key: base64.b64decode(it) if kind == "secrets" else it.encode() for key, it in found.items()}

    def field(self, path):
        if path.startswith("metadata.labels"):
            return self.pod["metadata"]["labels"].get(path.split("'")[1], "")
        fields = {"status.podIP": self.ip, "spec.nodeName": self.pod["spec"]["nodeName"]}
        return {**fields, "metadata.namespace": self.namespace}[path]

    def variables(self, spec):
        found = {}
        for source in spec.get("envFrom", []):
            found |= {key: it.decode() for key, it in self.data("secrets", source["secretRef"]["name"]).items()}
        for it in spec.get("env", []):
            source = it.get("valueFrom", {})
            if reference := source.get("fieldRef"):
                found[it["name"]] = self.field(reference["fieldPath"])
            elif reference := source.get("configMapKeyRef"):
                if (
                    not reference.get("optional")
                    or (self.namespace, reference["name"]) in self.cache["configmaps"].items
                ):
                    found[it["name"]] = self.data("configmaps", reference["name"])[reference["key"]].decode()
            else:
                found[it["name"]] = expand(it.get("value", ""), found)
        return found

    def files(self, source):
        if "secret" in source:
            secret = source["secret"]
            data = self.data("secrets", secret.get("secretName") or secret["name"])
            return {it["path"]: data[it["key"]] for it in secret["items"]} if "items" in secret else data
        if "configMap" in source:
            return self.data("configmaps", source["configMap"]["name"])
        if "downwardAPI" in source:
            items = source["downwardAPI"]["items"]
            return {it["path"]: self.field(it["fieldRef"]["fieldPath"]).encode() for it in items}
        if "serviceAccountToken" in source:
            account = f"/api/v1/namespaces/{self.namespace}/serviceaccounts/{self.pod['spec']['serviceAccountName']}"
            self.token = self.token or request("POST", f"{account}/token", {"spec": {}})["status"]["token"]
            return {source["serviceAccountToken"]["path"]: self.token.encode()}
        return {name: it for part in source["projected"]["sources"] for name, it in self.files(part).items()}

    def volume(self, volume):
        """Returns its directory, and whether it is read-only. Files are links that follow their objects."""
        group = self.pod["spec"]["securityContext"]["fsGroup"]
        directory = self.dir / volume["name"]
        if "persistentVolumeClaim" in volume:
            claim = self.cache["persistentvolumeclaims"].items[
                self.namespace, volume["persistentVolumeClaim"]["claimName"]
            ]
            directory = VOLUMES / claim["spec"]["volumeName"]

        if not directory.exists():
            directory.mkdir(parents=True)
            os.chown(directory, 0, group)
            directory.chmod(0o2775)
        if "persistentVolumeClaim" in volume or "emptyDir" in volume:
            return directory, False

        files = self.files(volume)
        if self.projected.get(directory) != files:
            self.projected[directory] = files
            project(directory, files, (volume.get("secret") or volume.get("projected", {})).get("defaultMode", 0o644))
        return directory, True

    def step(self, pod, can_pull):
        """Returns whether the pod is gone."""
        self.pod = pod
        if "deletionTimestamp" in pod["metadata"]:
            return self.terminate()

        try:
            volumes = {it["name"]: self.volume(it) for it in pod["spec"].get("volumes", [])}
            if not self.container and not self.result and time.monotonic() >= self.start_at:
                self.start(volumes, can_pull)
        except KeyError as missing:
            # As a kubelet does, it waits for a Secret or a volume.
            if not self.container:
                self.statuses[self.position]["state"] = {"waiting": {"message": f"{missing} not found"}}

        if self.container:
            self.observe()
        self.report()
        return False

    def start(self, volumes, can_pull):
        spec, status = self.specs[self.position], self.statuses[self.position]
        if not can_pull or not image(spec["image"]):
            status["state"] = {"waiting": {"reason": "ErrImagePull", "message": f"failed to pull {spec['image']}"}}
            return

        self.container = Container(self.pod, spec, self.variables(spec), volumes, self.sandbox.pid, self.log(spec))
        status["restartCount"] += "lastState" in status

    def log(self, spec=None):
        return self.dir / f"{(spec or self.specs[-1])['name']}.log"

    def observe(self):
        spec, status = self.specs[self.position], self.statuses[self.position]
        status["state"] = self.container.state()
        is_main = spec is self.specs[-1]

        if "running" in status["state"]:
            if is_main and time.monotonic() >= self.probe_at:
                self.is_ready = self.probe(spec)
                self.probe_at = time.monotonic() + PROBE_SECONDS
            return

        self.container, self.is_ready = None, False
        has_failed = status["state"]["terminated"]["exitCode"] != 0
        if not is_main and not has_failed:
            self.position += 1
        elif self.is_evicted or self.pod["spec"]["restartPolicy"] == "Never":
            self.result = "Failed" if has_failed else "Succeeded"
        else:
            status["lastState"], status["state"] = status["state"], {"waiting": {"reason": "CrashLoopBackOff"}}
            self.start_at = time.monotonic() + RESTART_DELAY_SECONDS

    def probe(self, spec):
        probe = spec.get("readinessProbe")
        if not probe:
            return True

        action = probe.get("httpGet") or probe["tcpSocket"]
        port = {it["name"]: it["containerPort"] for it in spec["ports"]}.get(action["port"], action["port"])
        try:
            if "tcpSocket" in probe:
                socket.create_connection((self.ip, port), timeout=1).close()
                return True
            connection = http.client.HTTPConnection(self.ip, port, timeout=1)
            connection.request("GET", action["path"], headers={"Connection": "close"})
            return connection.getresponse().status == 200
        except TimeoutError:
            return self.is_ready
        except OSError:
            return False

    def report(self):
        main = self.statuses[-1]
        main["ready"] = self.is_ready
        has_started = "running" in main["state"] or "lastState" in main
        ready = "True" if self.is_ready else "False"
        status = {
            "phase": self.result or ("Running" if has_started else "Pending"),
            "hostIP": GATEWAY,
            "podIP": self.ip,
            "podIPs": [{"ip": self.ip}],
            "initContainerStatuses": self.statuses[:-1],
            "containerStatuses": [main],
        }

        # The node controller marks the pods of a lost node as not ready.
        stored = [it["status"] for it in self.pod["status"].get("conditions", []) if it["type"] == "Ready"]
        if (repr(status), [ready]) != (self.reported, stored):
            self.reported = repr(status)
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            status["conditions"] = [{"type": "Ready", "status": ready, "lastTransitionTime": now}]
            patch = {"metadata": {"uid": self.pod["metadata"]["uid"]}, "status": status}
            request("PATCH", f"{path_of(self.pod, 'pods')}/status", patch, accept=[404, 409, 422])

    def terminate(self):
        self.is_ready = False
        if self.container and "running" in self.container.state():
            deadline = time.monotonic() + self.pod["metadata"]["deletionGracePeriodSeconds"]
            if not self.kill_at:
                self.container.signal(signal.SIGTERM)
            self.kill_at = min(self.kill_at or deadline, deadline)
            if time.monotonic() > self.kill_at:
                self.container.signal()
            return False

        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.pod["metadata"]["uid"]}}
        request("DELETE", path_of(self.pod, "pods"), options, accept=[404, 409])
        return True

    def evict(self):
        """As a kubelet that is short of memory: the pod stays in the API, as Failed."""
        self.is_evicted = True
        self.container.signal()

    def power_off(self):
        """The link goes first, so that no peer is told of the end of a connection."""
        shell(f"ip link set {self.link} down")
        self.is_ready = False
        if self.container:
            self.container.signal()

    def power_on(self):
        shell(f"ip link set {self.link} up")

    def remove(self):
        self.power_off()
        self.sandbox.kill()
        self.sandbox.wait()


def waiting(spec):
    state = {"waiting": {"reason": "ContainerCreating"}}
    return {
        "name": spec["name"],
        "image": spec["image"],
        "imageID": "",
        "ready": False,
        "restartCount": 0,
        "state": state,
    }


def project(directory, files, mode):
    version = directory / f"..{time.monotonic_ns()}"
    version.mkdir()
    for name, content in files.items():
        (version / name).write_bytes(content)
        (version / name).chmod(mode)

    previous = (directory / "..data").resolve()
    (directory / "..next").symlink_to(version.name)
    (directory / "..next").replace(directory / "..data")

    visible = {it.name for it in directory.iterdir() if not it.name.startswith("..")}
    for name in set(files) - visible:
        (directory / name).symlink_to(f"..data/{name}")
    for name in visible - set(files):
        (directory / name).unlink()
    if previous.name != "..data":
        shutil.rmtree(previous)
