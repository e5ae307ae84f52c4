"""The chart of a cluster without a manager."""

import json
import subprocess

from test_container import ROOT
from test_control_plane import KUBECONFIG, attempt, run, tool
from test_kubernetes_support import PATIENCE, ZONES, Outages, kubernetes, objects
from test_support import wait_for

CHART = ROOT / "docker/helm/millrace"
NO_DELAY = r"config.readiness\.rollout\.delay\.ms=0"


def upgrade(*settings):
    return attempt("helm", "upgrade", "events", CHART, "--reuse-values", *(f"--set={it}" for it in settings))


def refused(part, *settings):
    done = upgrade(*settings)
    assert done.returncode != 0 and part in done.stderr, done
    return done.stderr


def upgrades():
    with kubernetes(nodes_per_zone=1) as nodes:

        def millrace(*args, stdin=""):
            done = nodes.pod("events-brokers-0").container.execute("millrace", *args, stdin=stdin)
            assert done.returncode == 0, done
            return done.stdout

        def ready():
            return sum(pod.is_ready for pod in list(nodes.pods.values()))

        run("kubectl", "cordon", "zone-b-0", "zone-c-0")
        values = [
            "image.tag=test",
            "requireSpreading=true",
            "brokers.replicas=4",
            "brokers.storage.size=1024Mi",
            NO_DELAY,
        ]
        run("helm", "install", "events", CHART, *(f"--set={it}" for it in values))
        wait_for("the scheduler", lambda: str(objects("pods")).count("'Unschedulable'") == 5)
        run("kubectl", "uncordon", "zone-b-0", "zone-c-0")
        wait_for("all nodes", lambda: ready() == 7, PATIENCE)

        zones = [nodes.zones[objects("pods")[f"events-brokers-{it}"]["spec"]["nodeName"]] for it in range(4)]
        assert [it["rack"] for it in json.loads(millrace("broker", "list", "-o", "json"))] == zones
        assert set(zones) == set(ZONES)
        millrace("topic", "create", "orders", "--partitions", 8)
        millrace("produce", "orders", stdin="one\n")

        outages = Outages(nodes, "events")
        assert upgrade().returncode == 0
        for count in (1, 5):
            refused("would end its quorum", f"controllers.replicas={count}")
        refused("cannot shrink", "brokers.storage.size=512Mi")

        message = refused("Helm cannot grow volumes", "brokers.storage.size=2Gi")
        for line in message.splitlines():
            if line.startswith("kubectl "):
                command = line.replace("kubectl", f"{tool('kubectl')} --kubeconfig={KUBECONFIG}", 1)
                subprocess.run(command, shell=True, check=True)
        refused("drain-check", "brokers.storage.size=2Gi", "brokers.replicas=3")
        assert upgrade("brokers.storage.size=2Gi").returncode == 0
        wait_for(
            "larger volumes", lambda: {it["status"]["capacity"]["storage"] for it in objects("pvc").values()} == {"2Gi"}
        )

        refused("drain-check", "brokers.replicas=3")
        assert "millrace broker drain 103" in run("kubectl", "logs", "job/events-drain-check")
        assert outages.end() == (0, {0})

        millrace("broker", "drain", 103)
        done = upgrade("brokers.replicas=3")
        assert done.returncode == 0, done
        wait_for("three brokers", lambda: "events-brokers-3" not in objects("pods"))
        assert millrace("consume", "orders") == "one\n"

        run("helm", "uninstall", "events", "--wait")
        again = attempt("helm", "install", "events", CHART, "--set=controllers.replicas=1,brokers.storage.size=2Gi")
        assert "would end its quorum" in again.stderr, again
