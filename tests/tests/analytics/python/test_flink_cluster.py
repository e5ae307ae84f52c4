"""Queries and applications on a JobManager and a TaskManager in their own processes."""

import json
import subprocess
import urllib.request

from test_analytics_support import PATIENCE, Application, Broker, committed, jars, query
from test_applications import FOREST, Feed, kill_in_transaction
from test_support import HOME, Manager, kill, millrace, refused, wait_for

# Flink's distribution has none of these. The cluster also lacks the planner, which only a client needs.
NOT_IN_FLINK = ("flink-connector-kafka", "kafka-", "jackson-", "zstd-", "randomcutforest-", "flink-table-planner")
CONFIG = """
jobmanager.rpc.address: localhost
jobmanager.bind-host: localhost
rest.bind-address: localhost
pekko.ask.timeout: 2 min
taskmanager.host: localhost
taskmanager.bind-host: localhost
taskmanager.numberOfTaskSlots: 2
taskmanager.cpu.cores: 1
taskmanager.memory.task.heap.size: 256m
taskmanager.memory.managed.size: 256m
taskmanager.memory.network.min: 128m
taskmanager.memory.network.max: 128m
taskmanager.memory.jvm-overhead.min: 192m
taskmanager.memory.jvm-overhead.max: 192m
taskmanager.memory.jvm-metaspace.size: 256m
taskmanager.memory.task.off-heap.size: 0m
taskmanager.memory.framework.heap.size: 128m
taskmanager.memory.framework.off-heap.size: 128m
"""


def flink(main):
    class_path = ":".join(str(jar) for jar in jars() if not jar.name.startswith(NOT_IN_FLINK))
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", f"-Djava.io.tmpdir={HOME}", "-cp", class_path]
    return subprocess.Popen(["java", *options, f"org.apache.flink.runtime.{main}", "--configDir", HOME])


def rest(path):
    try:
        with urllib.request.urlopen(f"http://localhost:8081/{path}") as response:
            return json.load(response)
    except OSError:
        return {}


def states():
    return [job["state"] for job in rest("jobs/overview")["jobs"] if job["name"] == "remote"]


def start_cluster():
    (HOME / "config.yaml").write_text(CONFIG)
    cluster = [flink("entrypoint.StandaloneSessionClusterEntrypoint"), flink("taskexecutor.TaskManagerRunner")]
    wait_for("the TaskManager", lambda: rest("overview").get("slots-total"), PATIENCE)
    return cluster


def schemas():
    """An application reads a later version than it started with, and leaves no decoder behind."""
    url = "http://127.0.0.1:8085"
    registry = ["-X", f"schema.registry.url={url}"]

    def write(value):
        fields = [{"name": name, "type": "int", "default": 0} for name in value]
        schema = json.dumps({"type": "record", "name": "Order", "fields": fields})
        millrace(*registry, "schema", "register", "orders-value", "-", "--type", "avro", stdin=schema)
        millrace(*registry, "produce", "orders", "--value-format", "schema", stdin=json.dumps(value))

    def decoders():
        return subprocess.run(["pgrep", "-P", str(cluster[1].pid)], capture_output=True, check=False).stdout

    with Broker("--override", "schema.registry.listeners=127.0.0.1:8085"), Manager() as manager:
        cluster = start_cluster()
        millrace("topic", "create", "orders", "--partitions", 1)
        write({"id": 1})

        sql = {"TextContent": "CREATE TABLE ids AS SELECT id FROM orders"}
        kafka = {"bootstrap.servers": "localhost:9092", "schema.registry.url": url}
        application = Application(manager, "decoding", sql, kafka=kafka, flink={"rest.address": "localhost"})
        assert application.start() is None
        write({"added": 7, "id": 2})
        wait_for("both rows", lambda: committed("ids") == ['{"id":1}', '{"id":2}'], PATIENCE)

        assert decoders()
        application.delete()
        wait_for("the end of the decoder", lambda: not decoders(), PATIENCE)
        for process in cluster:
            process.kill()
            process.wait()


def existing():
    with Broker(), Manager() as manager:
        feed = Feed()
        refused("cannot reach Flink at localhost:8081", "sql", "--flink", "localhost:8081", "SELECT 1")
        cluster = start_cluster()
        assert query("SELECT COUNT(*) AS n FROM readings", "--flink", "localhost:8081") == [{"n": 1}]
        assert len(rest("jobs")["jobs"]) == 1

        sql = f"CREATE TABLE scores AS SELECT id, ANOMALY_SCORE FROM {FOREST}"
        application = Application(manager, "remote", {"TextContent": sql}, flink={"rest.address": "localhost"})
        with feed:
            assert application.start() is None
            feed.wait_for_output()
            # The job continues without its runner, and the next runner must not submit a second one.
            kill_in_transaction(application)
            feed.wait_for_output()
            application.take_snapshot("remote")
            application.stop()
            assert states() == ["FINISHED"]
            assert application.start() is None
        feed.check_scores()
        kill(application.pid())
        application.delete()
        assert sorted(states()) == ["CANCELED", "FINISHED"]
        for process in cluster:
            process.kill()
            process.wait()
