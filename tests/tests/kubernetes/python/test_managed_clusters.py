"""Clusters that the manager runs on Kubernetes. `test_java_workloads` has the loss of a zone."""

import json
import os
import re
import subprocess

from test_control_plane import attempt, request, run
from test_kubernetes_support import (
    CHART,
    PATIENCE,
    ZONES,
    InstalledManager,
    Ledger,
    Outages,
    change_secret,
    create_secret,
    kubernetes,
    leftovers,
    objects,
    secret,
)
from test_support import HOME, ON, fails, millrace, provisioned, wait_for
from test_terraform_support import Tofu

PUBLIC = {"PublicAccess": {"Type": "SERVICE_PROVIDED_EIPS"}}
SCRAM_SECRET = "arn:aws:secretsmanager:eu-west-1:000000000000:secret:AmazonMSK_ann"
DEFINITION = """
terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

provider "aws" {
  skip_credentials_validation = true
  skip_requesting_account_id  = true
}

variable "updated" {
  default = false
  type    = bool
}

resource "aws_msk_cluster" "orders" {
  cluster_name           = "orders"
  kafka_version          = "3.9.x"
  number_of_broker_nodes = 2

  broker_node_group_info {
    instance_type   = "kafka.t3.small"
    client_subnets  = ["subnet-1", "subnet-2"]
    security_groups = ["sg-1"]

    storage_info {
      ebs_storage_info {
        volume_size = var.updated ? 20 : 10
      }
    }
  }
}
"""


def placement(nodes, instance):
    """The zone of each node, by the id in its pod's name."""
    pods = objects("pods", instance)
    return {int(name.split("-")[-2]): nodes.zones[pod["spec"]["nodeName"]] for name, pod in pods.items()}


def outside(*command, stdin=""):
    """Runs a client that cannot resolve the cluster's names."""
    script = 'umount /etc/hosts && exec "$@"'
    words = ["unshare", "--mount", "sh", "-c", script, "sh", *command]
    return subprocess.run(words, input=stdin, capture_output=True, text=True, check=False)


def access():
    with kubernetes() as nodes:
        create_secret("settings", {"AmazonMSK_ann.json": json.dumps({"username": "ann", "password": "hush"})})
        manager = InstalledManager(nodes, manager={"settingsSecret": "settings"})
        kafka = manager.kafka

        for verb, kind in [("get", "secrets"), ("list", "nodes"), ("create", "pods"), ("create", "rolebindings")]:
            account = "--as=system:serviceaccount:streams:manager"
            assert attempt("kubectl", "auth", "can-i", verb, kind, account).stdout.strip() == "no"
        with fails("BadRequestException", "needs a zone of its own"):
            kafka.create_cluster(ClusterName="wide", **provisioned(brokers=4, subnets="abcd"))
        with fails("BadRequestException", "tiered storage needs S3"):
            kafka.create_cluster(ClusterName="tiered", **provisioned(StorageMode="TIERED"))
        open_to_all = provisioned()
        open_to_all["BrokerNodeGroupInfo"]["ConnectivityInfo"] = PUBLIC
        with fails("BadRequestException", "public access needs authentication"):
            kafka.create_cluster(ClusterName="open", **open_to_all)

        assert "created" in manager.millrace(
            "cluster", "create", "shop", "--racks", "x,y,z", "--listeners", "scram,iam"
        )
        status = manager.status("cluster", "shop")
        arn, instance = status["arn"], status["kubernetes"]["instance"]
        assert [it["rack"] for it in status["brokers"]] == ZONES
        assert "ready" in manager.millrace("cluster", "logs", "shop", 2)
        ca = HOME / "ca.pem"
        ca.write_text(secret(f"{instance}-ca")["ca.pem"])

        manager.aws_client("kinesis", status["kubernetes"]["aws_endpoint"], ca).create_stream(
            StreamName="clicks", ShardCount=3
        )
        hosts = [it["BrokerNodeInfo"]["Endpoints"][0] for it in kafka.list_nodes(ClusterArn=arn)["NodeInfoList"]]
        for host in hosts:
            kinesis = manager.aws_client("kinesis", f"https://{host}:4566", ca)
            wait_for("the stream", lambda kinesis=kinesis: kinesis.list_streams()["StreamNames"] == ["clicks"])
            kinesis.put_record(StreamName="clicks", PartitionKey=host, Data=b"inside")

        assert not kafka.batch_associate_scram_secret(ClusterArn=arn, SecretArnList=[SCRAM_SECRET])[
            "UnprocessedScramSecrets"
        ]
        settings = ["security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", f"ssl.ca.location={ca}"]
        kcat = ["kcat", *(f"-X{it}" for it in [*settings, "sasl.username=ann", "sasl.password=hush"]), "-t", "clicks"]
        assert outside(*kcat, "-b", manager.bootstrap(arn, "SaslScram"), "-L", "-m", "2").returncode != 0

        with fails("BadRequestException", "allow.everyone.if.no.acl.found=false"):
            manager.begin("update_connectivity", arn, ConnectivityInfo=PUBLIC)
        manager.admin("shop", "acl", "add", "ann", "read", "topic", "clicks")
        manager.admin("shop", "acl", "add", "IAM:admin", "write", "topic", "clicks")
        closed = kafka.create_configuration(Name="closed", ServerProperties=b"allow.everyone.if.no.acl.found=false")
        manager.update("update_cluster_configuration", arn, ConfigurationInfo={"Arn": closed["Arn"], "Revision": 1})

        outages = Outages(nodes, instance)
        manager.update("update_connectivity", arn, ConnectivityInfo=PUBLIC)
        assert outages.end() == (1, {1})
        public = manager.bootstrap(arn, "PublicSaslScram")
        assert re.fullmatch(r"(10\.77\.200\.\d:9196,?){3}", public), public

        manager.aws_client("kinesis", f"https://{public.split(':')[0]}:4566", ca).put_record(
            StreamName="clicks", PartitionKey="k", Data=b"outside"
        )
        read = outside(*kcat, "-b", public, "-C", "-e")
        assert sorted(read.stdout.split()) == ["inside"] * 3 + ["outside"], read

        manager.millrace("cluster", "scale", "shop", 6)
        assert len(manager.bootstrap(arn, "PublicSaslIam").split(",")) == 6
        assert "6 brokers" in outside(*kcat, "-b", public, "-L").stdout

        manager.update("update_connectivity", arn, ConnectivityInfo={"PublicAccess": {"Type": "DISABLED"}})
        wait_for("the deletion of the load balancers", lambda: "-public" not in str(list(objects("services"))))
        assert "Public" not in str(kafka.get_bootstrap_brokers(ClusterArn=arn))

        manager.millrace("cluster", "delete", "shop", "--yes")
        wait_for("the deletion of all objects", lambda: not leftovers(instance))

        change_secret(manager, "settings", {"broker.properties": "num.partitions=many"})
        failed = manager.pod().container.execute("millrace", "cluster", "create", "wrong", "--broker-count", 1)
        assert "broker 1 exited with status" in failed.stderr and "num.partitions" in failed.stderr, failed


def updates():
    with kubernetes() as nodes:
        manager = InstalledManager(nodes, storageClass="fixed", startTimeoutSeconds=20)
        arn = manager.create("busy", subnets=ZONES)
        instance = manager.instance("busy")
        millrace("-b", manager.bootstrap(arn), "topic", "create", "load", "--partitions", 6)
        ledger = Ledger(manager.bootstrap(arn), "load")

        def containers():
            return [pod["spec"]["containers"][0] for pod in objects("pods", instance).values()]

        def failure(method, **fields):
            operation = manager.finish(manager.begin(method, arn, **fields), "UPDATE_FAILED")
            return operation["ErrorInfo"]["ErrorString"]

        # A new manager changes no cluster by itself.
        outages = Outages(nodes, instance)
        manager.upgrade(brokerImage={"tag": "next"})
        assert "support resize" in failure("update_storage", VolumeSizeGB=20)
        assert outages.end() == (0, {0})

        outages = Outages(nodes, instance)
        manager.update("update_cluster_kafka_version", arn, TargetKafkaVersion="4.3.x")
        manager.update("update_broker_type", arn, TargetInstanceType="kafka.m5.large")
        assert outages.end() == (1, {2})
        resources = {"requests": {"cpu": "2", "memory": "8589934592"}, "limits": {"memory": "8589934592"}}
        assert [(it["image"], it["resources"]) for it in containers()] == [("millrace:next", resources)] * 3

        outages = Outages(nodes, instance)
        assert "Insufficient memory" in failure("update_broker_type", TargetInstanceType="kafka.m5.4xlarge")
        manager.upgrade(brokerImage={"tag": "missing"})
        assert "failed to pull millrace:missing" in failure("update_cluster_kafka_version", TargetKafkaVersion="4.4.x")
        assert outages.end()[0] == 1
        assert [(it["image"], it["resources"]) for it in containers()] == [("millrace:next", resources)] * 3

        outages = Outages(nodes, instance)
        manager.finish(manager.kafka.reboot_broker(ClusterArn=arn, BrokerIds=["2"])["ClusterOperationArn"])
        assert outages.end() == (1, {0, 1})
        ledger.wait_for_progress()
        ledger.check()

        nodes.has_load_balancers = False
        secured = {"EncryptionInTransit": {"ClientBroker": "TLS"}}
        authentication = {"Sasl": {"Iam": ON}, "Unauthenticated": {"Enabled": False}}
        manager.update("update_security", arn, EncryptionInfo=secured, ClientAuthentication=authentication)
        assert "has no address after 20 s" in failure("update_connectivity", ConnectivityInfo=PUBLIC)
        wait_for(
            "the deletion of the load balancers", lambda: "-public" not in str(list(objects("services", instance)))
        )

        # A failed creation keeps its claims until it is deleted.
        failed = manager.kafka.create_cluster(ClusterName="lost", **provisioned(brokers=1))["ClusterArn"]
        wait_for("the failure", lambda: manager.cluster(failed)["State"] == "FAILED")
        assert "failed to pull" in manager.cluster(failed)["StateInfo"]["Message"]
        lost = manager.instance("lost")
        assert len(objects("pvc", lost)) == 1
        manager.delete(failed)
        wait_for("the deletion of all objects", lambda: not leftovers(lost))


def refusals():
    """An operation that Kubernetes does not let through ends, and leaves the cluster as it was."""
    with kubernetes() as nodes:
        manager = InstalledManager(nodes, startTimeoutSeconds=12)
        for value in ("zone=a", "stateUrl=bucket/x", "subnets.a=nowhere"):
            assert attempt("helm", "upgrade", "manager", CHART, "--reuse-values", f"--set={value}").returncode != 0
        arn = manager.create("1st_Shop.eu", subnets=ZONES)
        instance = manager.instance("1st_Shop.eu")
        servers = manager.bootstrap(arn)
        millrace("-b", servers, "topic", "create", "load", "--partitions", 6)
        ledger = Ledger(servers, "load")

        def add(kind, spec):
            request("POST", f"/api/v1/namespaces/streams/{kind}", {"metadata": {"name": "limit"}, "spec": spec})

        def failure(operation):
            return manager.finish(operation, "UPDATE_FAILED")["ErrorInfo"]["ErrorString"]

        def expect_three_brokers():
            wait_for("three claims", lambda: len(objects("pvc", instance)) == 3)
            assert millrace("-b", servers, "broker", "list", "-o", "name").split() == ["1", "2", "3"]
            assert manager.cluster(arn)["State"] == "ACTIVE"

        add("limitranges", {"limits": [{"type": "Container", "max": {"memory": "4Gi"}}]})
        operation = manager.begin("update_broker_type", arn, TargetInstanceType="kafka.m5.large")
        wait_for("the outage", lambda: not nodes.pod(f"{instance}-1-0"))
        templates = [it["spec"]["template"]["spec"] for it in objects("statefulsets", instance).values()]
        assert [it["containers"][0]["resources"]["requests"]["cpu"] for it in templates] == ["2", "500m", "500m"]
        assert "broker 1 has no pod" in failure(operation)

        # Two of the new brokers start and get replicas.
        run("kubectl", "cordon", "zone-c-0", "zone-c-1")
        operation = manager.begin("update_broker_count", arn, TargetNumberOfBrokerNodes=6)
        wait_for("new brokers", lambda: len(millrace("-b", servers, "broker", "list", "-o", "name").split()) == 5)
        millrace("-b", servers, "topic", "create", "single", "--partitions", 10, "--replication-factor", 1)
        millrace("-b", servers, "produce", "single", stdin="one\n")
        assert "broker 6 did not start within 12 s" in failure(operation)
        expect_three_brokers()
        assert millrace("-b", servers, "consume", "single") == "one\n"
        run("kubectl", "uncordon", "zone-c-0", "zone-c-1")

        add("resourcequotas", {"hard": {"persistentvolumeclaims": "4"}})
        wait_for("the quota", lambda: objects("resourcequotas")["limit"]["status"].get("used"))
        assert "exceeded quota" in failure(manager.begin("update_broker_count", arn, TargetNumberOfBrokerNodes=6))
        expect_three_brokers()
        ledger.wait_for_progress()
        ledger.check()


def resize():
    """The last brokers cannot catch up, as with full volumes, so the disruption budget allows no eviction."""
    with kubernetes() as nodes:
        manager = InstalledManager(nodes)
        arn = manager.create("full", subnets=ZONES)
        instance = manager.instance("full")
        client = ["-b", manager.bootstrap(arn)]
        settings = ["-c", "follower.replication.throttled.replicas=*", "-c", "min.insync.replicas=1"]
        millrace(*client, "topic", "create", "load", *settings)
        rate = "follower.replication.throttled.rate"

        def readiness(pod):
            port = pod.specs[-1]["readinessProbe"]["httpGet"]["port"]
            return subprocess.getoutput(f"curl -s -m 5 http://{pod.ip}:{port}/readyz")

        pods = {broker: nodes.pod(f"{instance}-{broker}-0") for broker in (1, 2, 3)}
        for broker in (2, 3):
            pod = pods[broker]
            manager.admin("full", "config", "set", "broker", str(broker), f"{rate}=1")
            nodes.failing_pulls.add(pod.name)
            pod.container.signal()
            wait_for("the exit", lambda pod=pod: not pod.container)
            millrace(*client, "produce", "load", stdin=f"{'x' * 1000}\n" * 8000)
            nodes.failing_pulls.clear()
            wait_for("the backlog", lambda pod=pod: "not in sync" in readiness(pod) and not pod.is_ready)

        operation = manager.begin("update_storage", arn, VolumeSizeGB=20)
        for broker in (2, 3):
            pod = pods[broker]
            wait_for("the larger volume", lambda pod=pod: nodes.pod(pod.name) not in (pod, None), PATIENCE)
            assert nodes.pod(pods[1].name) is pods[1], "the only complete replica has stopped"
            wait_for("its start", lambda pod=pod: "not in sync" in readiness(nodes.pod(pod.name)))
            manager.admin("full", "config", "unset", "broker", str(broker), rate)

        manager.finish(operation)
        assert {it["status"]["capacity"]["storage"] for it in objects("pvc", instance).values()} == {"20Gi"}


def terraform():
    with kubernetes() as nodes:
        manager = InstalledManager(nodes, subnets={"subnet-1": "zone-c", "subnet-2": "zone-a"})
        os.environ["AWS_CA_BUNDLE"] = str(manager.ca)
        tofu = Tofu(manager, DEFINITION)

        tofu.apply()
        instance = manager.instance("orders")
        listed = manager.kafka.list_nodes(ClusterArn=tofu.attribute("aws_msk_cluster.orders", "arn"))["NodeInfoList"]
        ids = {it["BrokerNodeInfo"]["ClientSubnet"]: it["BrokerNodeInfo"]["BrokerId"] for it in listed}
        assert placement(nodes, instance) == {ids["subnet-1"]: "zone-c", ids["subnet-2"]: "zone-a", 10001: "zone-b"}

        tofu.update()
        sizes = [claim["status"]["capacity"]["storage"] for claim in objects("pvc", instance).values()]
        assert sorted(sizes) == ["10Gi", "20Gi", "20Gi"]

        tofu.destroy()
        wait_for("the deletion of all objects", lambda: not leftovers(instance))
