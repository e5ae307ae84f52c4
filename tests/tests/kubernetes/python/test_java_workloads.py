"""The cases with Kafka Connect or Flink, which need S3."""

import json
import os
import shutil
import socket
import ssl
import subprocess
import threading
import zipfile
from contextlib import suppress
from urllib.parse import urlparse

import boto3
from test_analytics_support import Application, compile_java
from test_connectors import Connector, capacity
from test_control_plane import GATEWAY, request, run
from test_kubernetes_support import (
    NAMESPACE,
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
)
from test_managed_clusters import placement
from test_pod import VOLUMES
from test_support import HOME, attempt, millrace, wait_for
from test_topics import IAM, delete_replicator, replicate

KEYS = {"AWS_ACCESS_KEY_ID": "dummy", "AWS_SECRET_ACCESS_KEY": "dummy"}
PASSWORD = "a-password-to-look-for"


def relay(source, target):
    with suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)


def install_with_s3(nodes):
    """The pods reach the S3 server, which is on loopback, through the bridge."""
    port = urlparse(os.environ["S3_URL"]).port
    listener = socket.create_server((GATEWAY, port))

    def accept():
        while True:
            client, server = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
            for ends in [(client, server), (server, client)]:
                threading.Thread(target=relay, args=ends, daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    create_secret("s3", {**KEYS, "AWS_ENDPOINT_URL_S3": f"http://{GATEWAY}:{port}"})
    create_secret("settings", {})
    secrets = {"environmentSecret": "s3", "settingsSecret": "settings"}
    return InstalledManager(nodes, stateUrl="s3://state/manager", manager=secrets)


def s3():
    keys = {name.lower(): value for name, value in KEYS.items()}
    return boto3.client("s3", endpoint_url=os.environ["S3_URL"], region_name="us-east-1", **keys)


def stored_keys():
    return [it["Key"] for it in s3().list_objects_v2(Bucket="state", Prefix="manager/").get("Contents", [])]


def pods_of(nodes, component):
    pods = list(nodes.pods.values())
    return [it for it in pods if it.pod["metadata"]["labels"].get("app.kubernetes.io/component") == component]


def finish_despite_kills(manager, operation):
    """Kills the manager once in each step."""
    killed = set()
    while "EndTime" not in (described := manager.operation(operation)):
        current = {
            it["StepName"] for it in described["OperationSteps"] if it["StepInfo"]["StepStatus"] == "IN_PROGRESS"
        }
        if current - killed:
            killed |= current
            manager.kill()
            manager.start()
        else:
            wait_for("a step", lambda before=described: manager.operation(operation) != before, PATIENCE)

    manager.finish(operation)
    return killed


def evict(pod):
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    return request("POST", f"/api/v1/namespaces/{NAMESPACE}/pods/{pod}/eviction?dryRun=All", eviction, accept=[429])[
        "code"
    ]


def lose_a_zone(nodes, manager, arn, ledger):
    instance = manager.instance("orders")
    own = nodes.zones[manager.pod().pod["spec"]["nodeName"]]
    survivor = next(f"{instance}-{node}-0" for node, zone in placement(nodes, instance).items() if zone != own)
    wait_for("room in the budget", lambda: evict(survivor) == 201)

    # The manager is lost with it.
    nodes.lose(own)
    ledger.wait_for_progress()
    wait_for("the budget to refuse a further outage", lambda: evict(survivor) == 429)
    ledger.wait_for_progress()

    nodes.restore()
    wait_for("the manager's pod", lambda: manager.pod().is_ready)
    manager.start()
    wait_for("all brokers", lambda: all(it.is_ready for it in pods_of(nodes, "broker")), PATIENCE)
    wait_for("an active cluster", lambda: manager.cluster(arn)["State"] == "ACTIVE")


def create_connector(manager, servers):
    """Copies the ledger's topic on two workers, which also get a plugin."""
    with zipfile.ZipFile("plugin.zip", "w") as plugin:
        plugin.writestr("marker.txt", "from S3")
    s3().upload_file("plugin.zip", "state", "plugin.zip")
    location = {"s3Location": {"bucketArn": "arn:aws:s3:::state", "fileKey": "plugin.zip"}}
    arn = manager.connect.create_custom_plugin(name="plugin", contentType="ZIP", location=location)["customPluginArn"]
    wait_for(
        "the plugin",
        lambda: manager.connect.describe_custom_plugin(customPluginArn=arn)["customPluginState"] == "ACTIVE",
    )

    converter = "org.apache.kafka.connect.converters.ByteArrayConverter"
    configuration = {
        "connector.class": "org.apache.kafka.connect.mirror.MirrorSourceConnector",
        "tasks.max": "2",
        "topics": "load",
        "sync.topic.acls.enabled": "false",
        "replication.factor": "3",
        "source.cluster.alias": "copy",
        # The header shows that the workers have read the secret.
        "transforms": "password",
        "transforms.password.type": "org.apache.kafka.connect.transforms.InsertHeader",
        "transforms.password.header": "mark",
        "transforms.password.value.literal": PASSWORD,
        **{f"{side}.cluster.bootstrap.servers": servers for side in ("source", "target")},
        **{f"{part}.converter": converter for part in ("key", "value")},
    }
    fields = {"capacity": {"provisionedCapacity": {"mcuCount": 1, "workerCount": 2}}}
    fields["plugins"] = [{"customPlugin": {"customPluginArn": arn, "revision": 1}}]
    return Connector(manager, "copy", servers, configuration, **fields)


def zones():
    with kubernetes() as nodes:
        manager = install_with_s3(nodes)
        arn = manager.create("orders", brokers=6, subnets=ZONES)
        instance = manager.instance("orders")
        assert placement(nodes, instance) == dict(zip(range(1, 7), ZONES * 2, strict=True))
        assert len({pod["spec"]["nodeName"] for pod in objects("pods", instance).values()}) == 6

        servers = manager.bootstrap(arn)
        assert [it["rack"] for it in json.loads(millrace("-b", servers, "broker", "list", "-o", "json"))] == ZONES * 2
        millrace("-b", servers, "topic", "create", "load", "--partitions", 12)
        ledger = Ledger(servers, "load")
        ledger.wait_for_progress()
        lose_a_zone(nodes, manager, arn, ledger)
        claims = {name: claim["metadata"]["uid"] for name, claim in objects("pvc", instance).items()}

        # The first setting needs a restart.
        properties = b"socket.request.max.bytes=52428800\nnum.partitions=12"
        revision = {
            "Arn": manager.kafka.create_configuration(Name="tuned", ServerProperties=properties)["Arn"],
            "Revision": 1,
        }
        assert finish_despite_kills(
            manager, manager.begin("update_cluster_configuration", arn, ConfigurationInfo=revision)
        )
        for broker in range(1, 7):
            assert "52428800" in manager.admin("orders", "config", "get", "broker", broker, "socket.request.max.bytes")

        outages = Outages(nodes, instance)
        assert len(finish_despite_kills(manager, manager.begin("update_storage", arn, VolumeSizeGB=20))) == 6
        assert outages.end() == (1, {1})
        assert {claim["status"]["capacity"]["storage"] for claim in objects("pvc", instance).values()} == {"20Gi"}
        ledger.wait_for_progress()

        assert finish_despite_kills(manager, manager.begin("update_broker_count", arn, TargetNumberOfBrokerNodes=3))
        kept = {f"{instance}-{node}": claims[f"{instance}-{node}"] for node in (1, 2, 3)}
        wait_for(
            "three claims",
            lambda: {name: it["metadata"]["uid"] for name, it in objects("pvc", instance).items()} == kept,
        )
        servers = ledger.servers = manager.bootstrap(arn)

        create_connector(manager, servers).settle("RUNNING")
        workers = pods_of(nodes, "connect-worker")
        assert [(it.dir / "work/plugin-0/content/plugin/marker.txt").read_text() for it in workers] == ["from S3"] * 2
        assert PASSWORD not in run("kubectl", "get", "deployments,pods,configmaps", "-o", "json")
        assert {task["worker"] for task in manager.status("connector", "copy")["tasks"]} == {1, 2}
        assert manager.millrace("connector", "logs", "copy")

        # Without the manager, Kubernetes replaces a broker and a worker.
        run("helm", "uninstall", "manager", "--wait")
        replaced = [workers[0], nodes.pod(f"{instance}-1-0")]
        run("kubectl", "delete", "pods", *(it.name for it in replaced))
        wait_for(
            "new pods",
            lambda: sum(it.is_ready for it in list(nodes.pods.values()) if it not in replaced) == 5,
            PATIENCE,
        )
        ledger.wait_for_progress()
        numbers = ledger.check()
        wait_for(
            "the copy",
            lambda: set(map(int, millrace("-b", servers, "consume", "copy.load").split())) == numbers,
            PATIENCE,
        )
        assert PASSWORD in millrace("-b", servers, "consume", "copy.load", "--count", 1, "-o", "json")

        manager.helm("install")
        manager.start()
        assert stored_keys()
        manager.millrace("connector", "delete", "copy", "--yes")
        assert not stored_keys() and not objects("deployments")
        manager.delete(arn)
        wait_for("the deletion of all objects", lambda: not leftovers(instance))


def records():
    """Copies the manager's JSON files to `records`, while a resource of each kind is running."""
    with kubernetes(nodes_per_zone=1) as nodes:
        manager = install_with_s3(nodes)
        bucket = {
            "rsm.config.url": "s3://state/tiers",
            "rsm.config.s3.endpoint.url": f"http://{GATEWAY}:{urlparse(os.environ['S3_URL']).port}",
            "rsm.config.aws.access.key.id": "dummy",
            "rsm.config.aws.secret.access.key": "dummy",
        }
        change_secret(manager, "settings", {"broker.properties": "\n".join(map("=".join, bucket.items()))})
        arn = manager.create("orders", brokers=3, subnets=ZONES, StorageMode="TIERED")
        manager.update("update_storage", arn, VolumeSizeGB=20)

        servers = manager.bootstrap(arn)
        millrace("-b", servers, "topic", "create", "load")
        millrace("-b", servers, "produce", "load", stdin='{"id": 1}\n')
        create_connector(manager, servers).settle("RUNNING")
        sql = {"TextContent": "CREATE TABLE ids AS SELECT id FROM `load`"}
        assert Application(manager, "ids", sql, kafka={"bootstrap.servers": servers}).start() is None

        (namespace,) = VOLUMES.glob("*/**/kubernetes.json")
        files = [it.relative_to(namespace.parent) for it in namespace.parent.rglob("*.json")]
        for file in files:
            (HOME / "records" / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(namespace.parent / file, HOME / "records" / file)
        assert {"record.json", "state-url.json", "tiered-storage.json"} <= {it.name for it in files}, files


def connectors():
    with kubernetes(nodes_per_zone=1) as nodes:
        manager = install_with_s3(nodes)
        manager.millrace("cluster", "create", "east", "--broker-count", 1, "--listeners", "plaintext,iam")
        east, west = manager.status("cluster", "east"), manager.create("west", **IAM)
        client = ["-b", east["bootstrap_plaintext"]]
        millrace(*client, "topic", "create", "orders", "--partitions", 1)

        configuration = {
            "connector.class": "org.apache.kafka.connect.mirror.MirrorHeartbeatConnector",
            "source.cluster.alias": "east",
            "target.cluster.bootstrap.servers": east["bootstrap_plaintext"],
            "heartbeats.topic.replication.factor": "1",
            "transforms": "password",
            "transforms.password.type": "org.apache.kafka.connect.transforms.InsertHeader",
            "transforms.password.header": "mark",
            "transforms.password.value.literal": "first-secret",
        }

        def wait_for_header(value):
            wait_for(value, lambda: value in attempt(*client, "consume", "heartbeats", "-o", "json").stdout, PATIENCE)

        connector = Connector(manager, "beat", east["bootstrap_plaintext"], configuration)
        connector.settle("RUNNING")
        wait_for_header("first-secret")

        rotated = {**configuration, "transforms.password.value.literal": "second-secret"}
        connector.change("update", connectorConfiguration=rotated)
        wait_for_header("second-secret")
        connector.change("update", capacity=capacity(2))
        assert len(pods_of(nodes, "connect-worker")) == 2

        (manager.pod().dir / "tmp/worker.properties").write_text("offset.flush.interval.ms=soon")
        update = ["connector", "update", "beat", "--worker-config", "/tmp/worker.properties"]
        refused = manager.pod().container.execute("millrace", *update)
        assert "exited with status" in refused.stderr and "soon" in refused.stderr, refused
        connector.settle("RUNNING")
        connector.delete()
        assert not pods_of(nodes, "connect-worker")

        arn = replicate(manager.kafka, "copy", east["arn"], west)
        millrace(*client, "produce", "orders", stdin="copied")
        read = ["millrace", "--command-config", "clusters/west/admin.properties", "consume", "orders"]
        wait_for("the copy", lambda: manager.pod().container.execute(*read).stdout == "copied\n", PATIENCE)
        delete_replicator(manager, arn)

        manager.millrace("cluster", "create", "mutual", "--broker-count", 1, "--listeners", "mtls")
        manager.admin("mutual", "topic", "create", "users")
        settings = ["connector.class=FileStreamSource", "file=/etc/passwd", "topic=users"]
        manager.millrace("connector", "create", "reader", "--cluster", "mutual", *(f"-c{it}" for it in settings))
        wait_for("the line", lambda: "appuser" in manager.admin("mutual", "consume", "users"))


def evicted_worker():
    with kubernetes(nodes_per_zone=1, ipv6=True) as nodes:
        manager = install_with_s3(nodes)
        manager.millrace("cluster", "create", "east", "--broker-count", 1)
        manager.admin("east", "topic", "create", "users")
        settings = ["connector.class=FileStreamSource", "file=/etc/passwd", "topic=users"]
        manager.millrace("connector", "create", "reader", "--cluster", "east", *(f"-c{it}" for it in settings))
        wait_for("the line", lambda: "appuser" in manager.admin("east", "consume", "users"))

        [worker] = pods_of(nodes, "connect-worker")
        worker.evict()
        wait_for("the deletion of the failed pod", lambda: not nodes.pod(worker.name))
        manager.millrace("connector", "pause", "reader")
        status = manager.status("connector", "reader")
        assert status["state"] == "PAUSED"
        # The connector, and its task.
        assert [(it["state"], it["worker"]) for it in status["tasks"]] == [("PAUSED", 1)] * 2, status


def old_jar():
    """A job for Flink 1.20 that copies one Kinesis stream to another, and numbers the records."""
    libraries = os.environ["CONNECTOR_JARS"]
    compile_java("kinesis/Numbered.java", [f"{os.environ['FLINK_JARS']}/*", f"{libraries}/*"])
    shutil.copytree(libraries, "classes/lib")
    subprocess.run(["jar", "cfe0", "job.jar", "Numbered", "-C", "classes", "."], check=True)
    s3().upload_file("job.jar", "state", "job.jar")

    with kubernetes(nodes_per_zone=1) as nodes:
        manager = install_with_s3(nodes)
        keys = f"AWS_ACCESS_KEY_ID={manager.key['AccessKeyId']}\nAWS_SECRET_ACCESS_KEY={manager.key['SecretAccessKey']}"
        change_secret(manager, "settings", {"application-environment.properties": keys})
        manager.create("data", **IAM)
        endpoint = manager.status("cluster", "data")["kubernetes"]["aws_endpoint"].replace("https:", "http:")
        kinesis = manager.aws_client("kinesis", endpoint, manager.ca)
        for stream in ("words", "numbered"):
            kinesis.create_stream(StreamName=stream, ShardCount=1)

        def copy(word, number):
            kinesis.put_record(StreamName="words", PartitionKey="key", Data=word)
            line = f"{number} {word} 1.20.3"
            wait_for(line, lambda: line in manager.admin("data", "consume", "numbered"), PATIENCE)

        connection = {"aws.region": "eu-west-1", "aws.endpoint": endpoint}
        groups = {
            "Input": {"stream.name": "words", "flink.stream.initpos": "TRIM_HORIZON", **connection},
            "Output": {"stream.name": "numbered", **connection},
        }
        code = {"S3ContentLocation": {"BucketARN": "arn:aws:s3:::state", "FileKey": "job.jar"}}
        application = Application(manager, "numbered", code, runtime="FLINK-1_20", **groups)
        assert application.start() is None
        copy("one", 1)

        application.stop()
        assert application.start() is None
        copy("two", 2)
        assert len(manager.admin("data", "consume", "numbered").splitlines()) == 2


def applications():
    with kubernetes(nodes_per_zone=1, ipv6=True) as nodes:
        manager = install_with_s3(nodes)
        manager.millrace("cluster", "create", "data", "--broker-count", 1, "--listeners", "plaintext,iam")
        status = manager.status("cluster", "data")
        client = ["-b", status["bootstrap_plaintext"]]
        millrace(*client, "topic", "create", "orders", "--partitions", 2)
        for_iam = {"bootstrap.servers": status["bootstrap_iam"]}
        written = 0

        def write_and_check():
            """Each row counts the orders so far, so lost state or a repeated record shows."""
            nonlocal written
            rows = "".join(json.dumps({"id": written + it, "shop": 1}) + "\n" for it in range(10))
            millrace(*client, "produce", "orders", stdin=rows)
            written += 10
            return lambda: sorted(json.loads(it)["n"] for it in millrace(*client, "consume", "counts").splitlines())

        def expect_all():
            counts = write_and_check()
            wait_for("the output", lambda: len(counts()) >= written, PATIENCE)
            assert counts() == list(range(1, written + 1)), application.failures()

        write_and_check()
        sql = """CREATE TABLE counts AS SELECT id, COUNT(*) OVER (PARTITION BY shop ORDER BY seen) AS n
            FROM (SELECT *, PROCTIME() AS seen FROM orders)"""
        quick = {"heartbeat.interval": "2 s", "heartbeat.timeout": "20 s", "pekko.ask.timeout": "60 s"}
        application = Application(manager, "counter", {"TextContent": sql}, kafka=for_iam, flink=quick)
        assert application.start() is None
        expect_all()
        assert any(key.endswith("/_metadata") for key in stored_keys())

        (job_manager,) = pods_of(nodes, "jobmanager")
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        with (
            suppress(ssl.SSLError, ConnectionError),
            context.wrap_socket(socket.create_connection((job_manager.ip, 8081))),
        ):
            raise AssertionError("Flink accepted a client without a certificate")

        for component in ("taskmanager", "jobmanager"):
            pods_of(nodes, component)[0].container.signal()
            expect_all()
        manager.kill()
        manager.start()
        application.api = manager.client("kinesisanalyticsv2")
        expect_all()

        parallelism = {"ConfigurationTypeUpdate": "CUSTOM", "ParallelismUpdate": 2}
        assert (
            application.update(FlinkApplicationConfigurationUpdate={"ParallelismConfigurationUpdate": parallelism})
            is None
        )
        assert len({it.pod["spec"]["nodeName"] for it in pods_of(nodes, "taskmanager")}) == 2
        expect_all()

        application.stop()
        wait_for("the end of Flink's pods", lambda: not pods_of(nodes, "jobmanager") + pods_of(nodes, "taskmanager"))
        wait_for("only snapshots", lambda: all("/snapshots/" in key for key in stored_keys()))
        application.delete()
        assert not stored_keys()
        assert [name for name in objects("services,secrets,deployments,statefulsets") if "counter" in name] == []
