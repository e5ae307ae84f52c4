"""Rollouts, rollbacks and recovery of both charts."""

import json
import subprocess
from contextlib import contextmanager

from test_cluster_chart import CHART, NO_DELAY, refused, upgrade
from test_container import ROOT
from test_control_plane import attempt, request, run
from test_kubernetes_support import (
    NAMESPACE,
    PATIENCE,
    InstalledManager,
    Ledger,
    create_secret,
    kubernetes,
    objects,
    secret,
)
from test_support import HOME, millrace, wait_for

SERVERS = f"events.{NAMESPACE}.svc:9092"
TEXT = 'a "b" $$ $(KAFKA_PROCESS_ROLES) `c` é\nd: #'


class Release:
    def __init__(self, nodes, *options, chart=CHART):
        self.nodes = nodes
        run("helm", "install", "events", chart, "--set=image.tag=test", f"--set={NO_DELAY}", *options)
        self.settle()

    def settle(self):
        for role in ("controllers", "brokers"):
            run("kubectl", "rollout", "status", f"statefulset/events-{role}", f"--timeout={PATIENCE}s")
        wait_for("all pods", lambda: all(it.is_ready for it in self.pods()), PATIENCE)

    def upgrade(self, *settings):
        done = upgrade(*settings)
        assert done.returncode == 0, done
        self.settle()

    def revision(self):
        return json.loads(run("helm", "status", "events", "-o", "json"))["version"]

    def pods(self, role=""):
        found = list(self.nodes.pods.values())
        return [it for it in found if it.name.startswith(f"events-{role}") and "drain-check" not in it.name]

    def execute(self, *words, pod="events-brokers-0", stdin=""):
        done = self.nodes.pod(pod).container.execute(*words, stdin=stdin)
        assert done.returncode == 0, done
        return done.stdout

    def take_down(self, name):
        pod = self.nodes.pod(name)
        self.nodes.failing_pulls.add(name)
        pod.container.signal()
        wait_for("the exit", lambda: not pod.container)

    def readiness(self, name):
        pod = self.nodes.pod(name)
        return subprocess.getoutput(f"curl -s -m 5 http://{pod.ip}:11001/readyz") if pod else ""


def kcat_settings(tls="events-tls"):
    (HOME / "ca.pem").write_text(secret(tls)["ca.crt"])
    password = secret("events-admin")["admin.scram"].split("password=")[1].rstrip("]")
    sasl = ["sasl.mechanism=SCRAM-SHA-512", "sasl.username=admin", f"sasl.password={password}"]
    return ["security.protocol=SASL_SSL", f"ssl.ca.location={HOME}/ca.pem", *sasl]


def kcat(*args, tls="events-tls"):
    command = ["kcat", "-b", SERVERS, *(f"-X{it}" for it in kcat_settings(tls)), *args]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@contextmanager
def under_load():
    with kubernetes(nodes_per_zone=1) as nodes:
        release = Release(nodes)
        release.execute("millrace", "topic", "create", "orders", "--partitions", 6)
        ledger = Ledger(SERVERS, "orders", kcat_settings())
        ledger.wait_for_progress()

        yield nodes, release, ledger
        ledger.check()


def needed_nodes():
    with under_load() as (nodes, release, _):
        first = set(release.pods())
        for name, risk in [("events-brokers-0", "min.insync.replicas"), ("events-controllers-0", "majority")]:
            release.take_down(name)
            refused("drain-check", "image.tag=next")
            assert risk in run("kubectl", "logs", "job/events-drain-check")
            nodes.failing_pulls.clear()
            release.settle()

        pull = attempt("helm", "upgrade", "events", CHART, "--reuse-values", "--set=image.tag=none", "--timeout=5s")
        assert "drain-check" in pull.stderr, pull
        assert set(release.pods()) == first

        # Growing the volumes deletes the StatefulSet, and a broker with a full one may be down.
        release.take_down("events-brokers-0")
        run("kubectl", "delete", "statefulset", "events-brokers", "--cascade=orphan")
        assert upgrade().returncode == 0

        # Helm blocks all upgrades after a refused rollback.
        atomic = attempt(
            "helm",
            "upgrade",
            "events",
            CHART,
            "--reuse-values",
            "--set=image.tag=next",
            "--rollback-on-failure",
            "--timeout=30s",
        )
        assert "drain-check" in atomic.stderr, atomic
        assert upgrade().returncode == 0
        nodes.failing_pulls.clear()
        release.settle()
        assert set(release.pods()) == first


def stale_names():
    with under_load() as (nodes, release, ledger):
        nodes.dns_cache_seconds = 10
        second = nodes.pod("events-brokers-1")
        assert upgrade(r"brokers.config.num\.partitions=2").returncode == 0

        def has_stale_name():
            assert nodes.pod(second.name) is second and not second.kill_at, "the rollout was faster than DNS"
            return "have not reached" in release.readiness("events-brokers-2")

        wait_for("the stale name", has_stale_name)

        # A broker fails after the hook has passed.
        release.take_down("events-brokers-0")
        wait_for("the rollout to wait", lambda: "node 101 may not stop" in release.readiness("events-brokers-2"))
        ledger.wait_for_progress()
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": second.name}}
        path = f"/api/v1/namespaces/{NAMESPACE}/pods/{second.name}/eviction"
        assert request("POST", path, eviction, accept=[429])["code"] == 429
        assert second.is_ready and nodes.pod(second.name) is second

        nodes.dns_cache_seconds = 0
        nodes.failing_pulls.clear()
        release.settle()


def fewer_brokers():
    with under_load() as (_, release, _):
        three = release.revision()
        release.upgrade("brokers.replicas=4")
        release.execute("millrace", "topic", "create", "wide", "--partitions", 8)
        assert "drain-check" in attempt("helm", "rollback", "events", three).stderr
        assert "millrace broker drain 103" in run("kubectl", "logs", "job/events-drain-check")
        assert len(release.pods("brokers")) == 4

        release.execute("millrace", "broker", "drain", 103)
        run("helm", "rollback", "events", three)
        release.settle()
        wait_for("three brokers", lambda: len(release.pods("brokers")) == 3)


def old_release():
    """The chart of release 0.2.0, which the owner of a namespace has installed."""
    chart = HOME / "old"
    chart.mkdir()
    archive = subprocess.check_output(["git", "-C", ROOT, "archive", "8babb661:docker/helm/millrace"])
    subprocess.run(["tar", "-xC", chart], input=archive, check=True)

    with kubernetes(nodes_per_zone=1) as nodes:
        run("kubectl", "create", "rolebinding", "owner", "--clusterrole=admin", "--user=owner")
        release = Release(nodes, "--kube-as-user=owner", chart=chart)
        release.execute("millrace", "topic", "create", "orders")
        release.execute("millrace", "produce", "orders", stdin="one\n")
        assert "certificate verify failed" in kcat("-L").stderr

        fewest = []
        nodes.observers.append(lambda: fewest.append(sum(it.is_ready for it in release.pods("brokers"))))
        refused("set trust", "tls.newCa=use")
        for stage in ("trust", "use"):
            run(
                "helm", "upgrade", "events", CHART, "--reuse-values", "--kube-as-user=owner", f"--set=tls.newCa={stage}"
            )
            release.settle()
            assert release.execute("millrace", "consume", "orders") == "one\n"

        assert min(fewest) == 2
        assert kcat("-C", "-e", "-t", "orders", tls="events-tls-2").stdout == "one\n"
        refused("keep its value", "tls.newCa=")

        racks = ["upgrade", "events", CHART, "--reuse-values", "--dry-run=server", "--set=brokers.addRacks=true"]
        assert "kind: ClusterRole" in run("helm", *racks)


def copy_for_recovery(nodes, pod, container):
    options = ["--copy-to=recovery", f"--container={container}", "--same-node", "--profile=restricted"]
    run("kubectl", "debug", pod, *options, "--", "sleep", "infinity")
    wait_for("the copy", lambda: nodes.pod("recovery") and nodes.pod("recovery").is_ready)
    return nodes.pod("recovery").container


def values_and_recovery():
    values = {
        "config": {"default.replication.factor": 1, "min.insync.replicas": 1},
        "controllers": {"replicas": 1},
        "brokers": {"replicas": 1, "config": {"broker.rack": "r$$1"}},
        "env": {"TEXT": TEXT},
        "environmentSecret": "123",
        "secrets": ["123"],
        "serviceAccount": "no",
    }
    (HOME / "values.json").write_text(json.dumps(values))

    with kubernetes(nodes_per_zone=1, ipv6=True) as nodes:
        create_secret("123", {"KEY": "secret"})
        run("kubectl", "create", "serviceaccount", "no")
        release = Release(nodes, f"--values={HOME}/values.json")
        assert json.loads(release.execute("millrace", "broker", "list", "-o", "json"))[0]["rack"] == "r$$1"
        assert release.execute("printenv", "TEXT", "KEY") == f"{TEXT}\nsecret\n"
        assert release.execute("cat", "/etc/millrace/secrets/123/KEY") == "secret"
        assert {it.pod["spec"]["serviceAccountName"] for it in release.pods()} == {"no"}
        release.execute("millrace", "topic", "create", "orders")
        release.execute("millrace", "produce", "orders", stdin="one\n")

        recovery = copy_for_recovery(nodes, "events-brokers-0", "broker")
        run("kubectl", "delete", "statefulset", "events-brokers", "--cascade=orphan")
        run("kubectl", "delete", "pod", "events-brokers-0")
        done = recovery.execute("millrace", "storage", "verify", "/var/lib/kafka/data")
        assert done.returncode == 0, done
        run("kubectl", "delete", "pod", "recovery", "--now")
        run("helm", "upgrade", "events", CHART, "--reuse-values", "--no-hooks")
        release.settle()
        assert kcat("-C", "-e", "-t", "orders").stdout == "one\n"


def hooks():
    """A change that would keep the new pods from starting, or from connecting to the old ones, stops no pod."""
    with kubernetes(nodes_per_zone=1) as nodes:
        release = Release(nodes, "--set=controllers.replicas=1,brokers.replicas=1")
        first = set(release.pods())
        for value in ("secrets={missing}", "environmentSecret=missing", "serviceAccount=missing"):
            done = attempt("helm", "upgrade", "events", CHART, "--reuse-values", f"--set={value}", "--timeout=10s")
            assert "drain-check" in done.stderr, done

        # The chart's CA with the certificate of another host.
        make = "openssl req -x509 -newkey ed25519 -nodes -keyout - -subj /CN=events -addext subjectAltName=DNS:other"
        other = subprocess.check_output(make.split(), text=True)
        create_secret("other", {"ca.crt": secret("events-tls")["ca.crt"], "tls-combined.pem": other})
        refused("drain-check", "tls.secret=other")
        assert "certificate is not for events-brokers-0" in run("kubectl", "logs", "job/events-drain-check")
        assert set(release.pods()) == first

        release.upgrade("tls.newCa=trust")
        release.upgrade("tls.newCa=use")
        using = release.revision()
        run("helm", "upgrade", "events", CHART, "--reuse-values", "--dry-run=client")
        assert "drain-check" in attempt("helm", "rollback", "events", 1).stderr
        log = run("kubectl", "logs", "job/events-drain-check")
        assert "first upgrade with tls.newCa=trust" in log and "shows as deployed" in log

        run("helm", "rollback", "events", using)
        release.upgrade("tls.newCa=trust")
        run("helm", "rollback", "events", 1)
        release.settle()

        # Helm does not know of this broker, so the rollback seems to change nothing.
        run("kubectl", "scale", "statefulset/events-brokers", "--replicas=2")
        wait_for("the broker", lambda: "101" in release.execute("millrace", "broker", "list", "-o", "name"))
        release.settle()
        release.execute("millrace", "topic", "create", "wide", "--partitions", 2, "--replication-factor", 1)
        assert "drain-check" in attempt("helm", "rollback", "events", release.revision()).stderr
        assert "millrace broker drain 101" in run("kubectl", "logs", "job/events-drain-check")


def unfinished_ca_change():
    """A rollback depends on the certificates that the pods have, not on those of the last revision."""
    with kubernetes(nodes_per_zone=1) as nodes:
        release = Release(nodes, "--set=controllers.replicas=1,brokers.replicas=1")
        release.upgrade("tls.newCa=trust")
        release.upgrade("tls.newCa=use")
        using = release.revision()

        def refuses_rollback(held, revision):
            """The pod of the role `held` keeps its certificates during an upgrade to trust."""
            strategy(held, {"type": "OnDelete", "rollingUpdate": None})
            other = "brokers" if held == "controllers" else "controllers"
            assert upgrade("tls.newCa=trust").returncode == 0
            run("kubectl", "rollout", "status", f"statefulset/events-{other}", f"--timeout={PATIENCE}s")

            deployed = release.revision()
            assert "drain-check" in attempt("helm", "rollback", "events", revision).stderr
            assert f"events-{held}-0" in run("kubectl", "logs", "job/events-drain-check")

            run("helm", "rollback", "events", deployed)
            strategy(held, {"type": "RollingUpdate"})
            release.settle()

        refuses_rollback("controllers", 1)
        run("helm", "rollback", "events", 1)
        release.settle()

        refuses_rollback("brokers", using)
        run("helm", "rollback", "events", using)
        release.settle()


def strategy(role, value):
    run("kubectl", "patch", "statefulset", f"events-{role}", "-p", json.dumps({"spec": {"updateStrategy": value}}))


def guards():
    """No pod starts, because the image is missing."""
    config = {"log.retention.ms": 2**63 - 1, "super.users": ["User:a", "User:b"]}
    config |= {"log.retention.bytes": 2**60 + 1, "node.id": 1}
    values = {"config": config, "serviceAccount": "events-brokers", "brokers": {"storage": {"size": "1.2Ti"}}}
    (HOME / "values.json").write_text(json.dumps(values))

    with kubernetes(nodes_per_zone=1):
        run("kubectl", "create", "serviceaccount", "events-brokers")
        notes = run("helm", "install", "events", CHART, "--set=image.tag=none", f"--values={HOME}/values.json")
        assert notes.count("WARNING") == 2 and "rounded log.retention.bytes" in notes and "node.id in" in notes
        wait_for("the claims", lambda: len(objects("pvc")) == 6)
        assert upgrade().returncode == 0

        container = objects("statefulsets")["events-brokers"]["spec"]["template"]["spec"]["containers"][0]
        variables = {it["name"]: it.get("value") for it in container["env"]}
        assert variables["KAFKA_LOG_RETENTION_MS"] == "9223372036854775807"
        assert variables["KAFKA_SUPER_USERS"].endswith(";User:a;User:b")
        run("kubectl", "delete", "statefulset", "events-brokers", "--cascade=orphan")
        assert upgrade().returncode == 0
        refused("cannot change its class", "brokers.storage.className=other")

        # The hooks must trust the CA that the nodes will have.
        assert "ssl.truststore.certificates" in secret("events-admin")["admin.properties"]
        assert upgrade("tls.secret=own").returncode == 0
        assert "ssl.truststore.location" in secret("events-admin")["admin.properties"]

        # A broker that was removed has left a smaller claim.
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        path = f"/api/v1/namespaces/{NAMESPACE}/persistentvolumeclaims"
        request("POST", path, {"metadata": {"name": "data-events-brokers-3"}, "spec": claim})
        refused("patch pvc data-events-brokers-3", "brokers.replicas=4")


def managed_values_and_recovery():
    with kubernetes(nodes_per_zone=1, ipv6=True) as nodes:
        create_secret("123", {"KEY": "secret"})
        run("kubectl", "create", "serviceaccount", "no")
        own = {"env": {"TEXT": TEXT}, "secrets": ["123"], "serviceAccountAnnotations": {"role": "1"}}
        manager = InstalledManager(nodes, brokerServiceAccount="no", manager=own)
        assert manager.pod().container.execute("printenv", "TEXT").stdout == f"{TEXT}\n"
        assert manager.pod().container.execute("cat", "/etc/millrace/secrets/123/KEY").stdout == "secret"
        assert objects("serviceaccounts")["manager"]["metadata"]["annotations"]["role"] == "1"

        manager.millrace("cluster", "create", "east", "--broker-count", 1)
        client = ["-b", manager.status("cluster", "east")["bootstrap_plaintext"]]
        millrace(*client, "topic", "create", "orders")
        millrace(*client, "produce", "orders", stdin="one\n")
        node = f"{manager.instance('east')}-1"
        assert objects("pods")[f"{node}-0"]["spec"]["serviceAccountName"] == "no"

        recovery = copy_for_recovery(nodes, f"{node}-0", "broker")
        run("kubectl", "delete", "statefulset", "manager", "--cascade=foreground")
        run("kubectl", "delete", "statefulset", node, "--cascade=foreground")
        done = recovery.execute("millrace", "storage", "verify", "/var/lib/millrace/work/data")
        assert done.returncode == 0, done
        run("kubectl", "delete", "pod", "recovery", "--now")

        run("kubectl", "patch", "pvc", "data-manager-0", "-p", '{"spec":{"resources":{"requests":{"storage":"20Gi"}}}}')
        manager.upgrade(manager={**own, "storage": {"size": "20Gi"}})
        wait_for("the broker", lambda: nodes.pod(f"{node}-0") and nodes.pod(f"{node}-0").is_ready)
        assert millrace(*client, "consume", "orders") == "one\n"
        assert objects("pvc")["data-manager-0"]["status"]["capacity"]["storage"] == "20Gi"
