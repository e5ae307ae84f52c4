"""Stands in for all that is not the control plane: kubelets, a storage driver, DNS and load balancers."""

import os
import shutil
import ssl
import threading
import time
import traceback
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlparse

from test_container import HOSTS, timestamp
from test_control_plane import CA, DIR, GATEWAY, Watch, path_of, request, shell
from test_pod import VOLUMES, Pod
from test_support import HOME

ZONE = "topology.kubernetes.io/zone"
PROVISIONER = "millrace.test/directory"
KINDS = ["pods", "secrets", "configmaps", "services", "persistentvolumeclaims", "persistentvolumes"]
HEARTBEAT_SECONDS = 4
# Readers never see a shorter file.
HOSTS_BYTES = 16384


class Nodes:
    """`zones` has the zone of each node."""

    def __init__(self, zones, ipv6):
        self.zones, self.lost, self.pods = zones, set(), {}
        self.cache = {kind: Watch(kind) for kind in KINDS}
        self.balancers, self.routes, self.hosts = {}, set(), ""
        self.has_load_balancers = True
        self.heartbeat_at = 0
        self.lock = threading.Lock()
        self.observers = []
        self.ipv6 = ipv6
        # The names of the pods whose image cannot be pulled.
        self.failing_pulls = set()
        # A pod's name leads to its last address for this long after the pod is gone.
        self.dns_cache_seconds, self.cached_names = 0, {}
        if ipv6:
            shell("ip address add fd77::1/64 dev pods nodad")

        (HOME / "passwd").write_text("appuser:x:1000:1000::/tmp:/bin/bash\n")
        HOSTS.write_text("127.0.0.1 localhost\n")
        shell(f"mount --bind {HOSTS} /etc/hosts")
        for name, expands in [("standard", True), ("fixed", False)]:
            create_storage_class(name, expands)
        for name, zone in zones.items():
            request(
                "POST",
                "/api/v1/nodes",
                {"metadata": {"name": name, "labels": {ZONE: zone, "kubernetes.io/hostname": name}}},
            )

        threading.Thread(target=self.serve_logs, daemon=True).start()
        threading.Thread(target=self.run, daemon=True).start()

    def run(self):
        try:
            while True:
                with self.lock:
                    self.send_heartbeats()
                    self.provide_volumes()
                    self.run_pods()
                    self.balance()
                    self.publish_names()
                    for observe in self.observers:
                        observe()
                time.sleep(0.1)
        except Exception:  # noqa: BLE001 - no test can continue without its nodes
            traceback.print_exc()
            os._exit(1)

    def pod(self, name):
        return next((pod for pod in list(self.pods.values()) if pod.name == name), None)

    def is_lost(self, pod):
        return self.zones[pod["spec"]["nodeName"]] in self.lost

    def lose(self, zone):
        with self.lock:
            self.lost.add(zone)
            for pod in self.pods.values():
                if self.is_lost(pod.pod):
                    pod.power_off()

    def restore(self):
        with self.lock:
            self.lost.clear()
            self.heartbeat_at = 0
            for pod in self.pods.values():
                pod.power_on()

    def send_heartbeats(self):
        if time.monotonic() < self.heartbeat_at:
            return
        self.heartbeat_at = time.monotonic() + HEARTBEAT_SECONDS

        room = {"cpu": "16", "memory": "48Gi", "pods": "100"}
        status = {
            "capacity": room,
            "allocatable": room,
            "addresses": [{"type": "InternalIP", "address": GATEWAY}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
            "conditions": [{"type": "Ready", "status": "True", "lastHeartbeatTime": timestamp()}],
        }
        for name, zone in self.zones.items():
            if zone not in self.lost:
                request("PATCH", f"/api/v1/nodes/{name}/status", {"status": status})

    def run_pods(self):
        scheduled = {it["metadata"]["uid"]: it for it in self.cache["pods"].all() if "nodeName" in it["spec"]}

        for uid in set(self.pods) - set(scheduled):
            self.pods.pop(uid).remove()
        for uid, pod in scheduled.items():
            if not self.is_lost(pod):
                if uid not in self.pods:
                    self.pods[uid] = Pod(pod, self.cache, self.ipv6)
                self.pods[uid].step(pod, can_pull=pod["metadata"]["name"] not in self.failing_pulls)

    def provide_volumes(self):
        for claim in self.cache["persistentvolumeclaims"].all():
            node = claim["metadata"].get("annotations", {}).get("volume.kubernetes.io/selected-node")
            name, size = f"pvc-{claim['metadata']['uid']}", claim["spec"]["resources"]["requests"]

            if node and "volumeName" not in claim["spec"]:
                request("POST", "/api/v1/persistentvolumes", volume(name, claim, self.zones[node]), accept=[409])
            elif claim["status"].get("capacity", size) != size:
                request("PATCH", f"/api/v1/persistentvolumes/{name}", {"spec": {"capacity": size}})
                request("PATCH", f"{path_of(claim, 'persistentvolumeclaims')}/status", {"status": {"capacity": size}})

        for released in self.cache["persistentvolumes"].all():
            if released["status"].get("phase") == "Released":
                shutil.rmtree(VOLUMES / released["metadata"]["name"], ignore_errors=True)
                request("DELETE", path_of(released, "persistentvolumes"), accept=[404])

    def endpoints(self, service):
        selector = service["spec"].get("selector")
        pods = [
            it
            for it in self.pods.values()
            if selector and selector.items() <= it.pod["metadata"].get("labels", {}).items()
        ]
        return [it for it in pods if it.is_ready or service["spec"].get("publishNotReadyAddresses")]

    def balance(self):
        """A load balancer is a further address of its pod."""
        for service in self.cache["services"].all():
            if service["spec"]["type"] != "LoadBalancer" or not self.has_load_balancers:
                continue

            address = self.balancers.setdefault(service["metadata"]["uid"], f"10.77.200.{len(self.balancers) + 1}")
            if not service["status"]["loadBalancer"]:
                status = {"loadBalancer": {"ingress": [{"ip": address}]}}
                request("PATCH", f"{path_of(service, 'services')}/status", {"status": status}, accept=[404])
            for pod in self.endpoints(service):
                if (address, pod.ip) not in self.routes:
                    self.routes.add((address, pod.ip))
                    pod.network(f"ip address add {address}/16 dev eth0")
                    shell(f"ip neighbour flush to {address}")

    def publish_names(self):
        """A Service's name leads straight to its pods."""
        lines = ["127.0.0.1 localhost", f"{GATEWAY} kubernetes.default.svc"]
        lines += [f"{pod.ip} {pod.name}" for pod in self.pods.values()]

        for service in self.cache["services"].all():
            name = "{name}.{namespace}.svc".format(**service["metadata"])
            for pod in self.endpoints(service):
                lines.append(f"{pod.ip} {name} {name}.cluster.local")
                if pod.pod["spec"].get("subdomain") == service["metadata"]["name"]:
                    host = f"{pod.name}.{name}.cluster.local"
                    lines.append(f"{self.cached_address(host, pod.ip)} {host}")

        text = "\n".join(lines) + "\n"
        if text != self.hosts:
            self.hosts = text
            with open(HOSTS, "r+b", buffering=0) as file:
                file.write(text.encode().ljust(HOSTS_BYTES, b"\n"))

    def cached_address(self, host, current):
        address, confirmed_at = self.cached_names.get(host, (current, 0))
        if address == current or time.monotonic() >= confirmed_at + self.dns_cache_seconds:
            self.cached_names[host] = current, time.monotonic()
        return self.cached_names[host][0]

    def serve_logs(self):
        nodes = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self):
                url = urlparse(self.path)
                count = int(parse_qs(url.query).get("tailLines", [1000])[0])
                lines = nodes.pod(url.path.split("/")[3]).log().read_bytes().splitlines(keepends=True)
                body = b"".join(lines[-count:])
                self.send_response(200)
                self.send_header("Content-Length", len(body))
                self.end_headers()
                self.wfile.write(body)

        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(CA, DIR / "key.pem")
        server = ThreadingHTTPServer((GATEWAY, 10250), Handler)
        server.socket = context.wrap_socket(server.socket, server_side=True)
        server.serve_forever()


def create_storage_class(name, expands):
    default = {"storageclass.kubernetes.io/is-default-class": str(name == "standard").lower()}
    fields = {"provisioner": PROVISIONER, "volumeBindingMode": "WaitForFirstConsumer", "allowVolumeExpansion": expands}
    request(
        "POST", "/apis/storage.k8s.io/v1/storageclasses", {"metadata": {"name": name, "annotations": default}, **fields}
    )


def volume(name, claim, zone):
    """Like a cloud's disk, it can be attached in one zone."""
    term = {"matchExpressions": [{"key": ZONE, "operator": "In", "values": [zone]}]}
    spec = {
        "capacity": claim["spec"]["resources"]["requests"],
        "accessModes": claim["spec"]["accessModes"],
        "storageClassName": claim["spec"]["storageClassName"],
        "claimRef": {key: claim["metadata"][key] for key in ("namespace", "name", "uid")},
        "csi": {"driver": "millrace.test", "volumeHandle": name},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
    }
    return {"metadata": {"name": name}, "spec": spec}
