"""A broker, queries and applications for the cases in this directory. They also use the manager's `test_support`."""

import json
import os
import subprocess
from pathlib import Path

from test_support import DATA, HOME, access_key, allow, millrace, wait_for

ROOT = Path(__file__).parents[4]
# Each test has its own network namespace, so the default address is free.
SERVERS = "localhost:9092"
ROLE = "arn:aws:iam::000000000000:role/unused"
PATIENCE = 400


class Broker:
    def __init__(self, *options):
        self.command = ["millrace-broker", *options]
        self.start()

    def start(self):
        with open(HOME / "output.log", "a") as log:
            self.process = subprocess.Popen(self.command, stdout=subprocess.PIPE, stderr=log, text=True)
        assert "ready" in self.process.stdout.readline()

    def kill(self):
        self.process.kill()
        self.process.wait()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()


def produce(topic, records, partitions=1):
    if topic not in millrace("topic", "list", "-o", "name").split():
        millrace("topic", "create", topic, "--partitions", partitions)
    millrace("produce", topic, stdin="".join(f"{it if isinstance(it, str) else json.dumps(it)}\n" for it in records))


def committed(topic):
    return millrace("consume", topic).splitlines()


def reader(manager):
    """A client that may not create applications, and so sees no secrets."""
    manager.set_users({"reader": [allow("kinesisanalytics:Describe*")]})
    return manager.client("kinesisanalyticsv2", access_key("reader"))


def parse(text):
    return [json.loads(line) for line in text.splitlines()]


def query(sql, *options):
    return parse(millrace("sql", "--bounded", "-o", "json", *options, sql))


def jars():
    """Flink's jars in the cache, without the runner."""
    lines = (ROOT / "admin-cli/manager/flink/2.2/jars.lock").read_text().splitlines()[1:]
    cache = Path(os.environ["MILLRACE_CACHE"], "jars")
    return [cache / digest[:16] / Path(path).name for digest, _, path in map(str.split, lines)]


def compile_java(source, class_path):
    """Compiles a program of `tests/tests/analytics` into `classes`, for the Java of Flink and the manager's image."""
    options = ["-J-XX:TieredStopAtLevel=1", "--release", "17", "-proc:none", "-d", "classes"]
    options += ["-cp", ":".join(map(str, class_path))]
    subprocess.run(["javac", *options, ROOT / "tests/tests/analytics" / source], check=True)


def groups(**more):
    properties = {"kafka": {"bootstrap.servers": SERVERS}, **more}
    return {"PropertyGroups": [{"PropertyGroupId": name, "PropertyMap": it} for name, it in properties.items()]}


class Application:
    def __init__(self, manager, name, content, runtime="FLINK-2_2", **properties):
        self.api, self.name = manager.client("kinesisanalyticsv2", read_timeout=PATIENCE), name
        checkpoints = {"ConfigurationType": "CUSTOM", "CheckpointInterval": 1000, "MinPauseBetweenCheckpoints": 0}
        kind = "PLAINTEXT" if "TextContent" in content else "ZIPFILE"
        configuration = {
            "ApplicationCodeConfiguration": {"CodeContentType": kind, "CodeContent": content},
            "FlinkApplicationConfiguration": {"CheckpointConfiguration": checkpoints},
            "EnvironmentProperties": groups(**properties),
        }
        required = {"RuntimeEnvironment": runtime, "ServiceExecutionRole": ROLE}
        self.call("create_application", ApplicationConfiguration=configuration, **required)

    def call(self, method, **fields):
        return getattr(self.api, method)(ApplicationName=self.name, **fields)

    def detail(self):
        return self.call("describe_application")["ApplicationDetail"]

    def operation(self, number):
        return self.call("describe_application_operation", OperationId=number)["ApplicationOperationInfoDetails"]

    def settle(self, method, status, **fields):
        """Waits until the application has `status` again, and returns the operation's error."""
        number = self.call(method, **fields)["OperationId"]
        wait_for(method, lambda: self.detail()["ApplicationStatus"] in ("READY", "RUNNING"), PATIENCE)
        operation = self.operation(number)
        error = operation.get("OperationFailureDetails", {}).get("ErrorInfo", {}).get("ErrorString")
        assert self.detail()["ApplicationStatus"] == status, operation
        assert operation["OperationStatus"] == ("FAILED" if error else "SUCCESSFUL"), operation
        return error

    def start(self, status="RUNNING", **fields):
        return self.settle("start_application", status, **fields)

    def stop(self, **fields):
        assert self.settle("stop_application", "READY", **fields) is None

    def update(self, sql=None, status="RUNNING", **update):
        if sql:
            update["ApplicationCodeConfigurationUpdate"] = {"CodeContentUpdate": {"TextContentUpdate": sql}}
        version = self.detail()["ApplicationVersionId"]
        fields = {"CurrentApplicationVersionId": version, "ApplicationConfigurationUpdate": update}
        return self.settle("update_application", status, **fields)

    def snapshot(self, name):
        return self.call("describe_application_snapshot", SnapshotName=name)["SnapshotDetails"]

    def take_snapshot(self, name):
        self.call("create_application_snapshot", SnapshotName=name)
        wait_for("the snapshot", lambda: self.snapshot(name)["SnapshotStatus"] != "CREATING", PATIENCE)
        assert self.snapshot(name)["SnapshotStatus"] == "READY"

    def exists(self):
        return any(it["ApplicationName"] == self.name for it in self.api.list_applications()["ApplicationSummaries"])

    def failures(self):
        listed = self.call("list_application_operations", Operation="RunApplication")["ApplicationOperationInfoList"]
        details = [self.operation(it["OperationId"])["OperationFailureDetails"] for it in listed]
        return [it["ErrorInfo"]["ErrorString"] for it in details]

    def wait_for_checkpoint(self):
        """The test jars name a directory of their own, where a restart would not look."""

        def written():
            directories = (Path(path) for path, _, _ in os.walk(HOME))
            return [path for path in directories if path.name.startswith("chk-")]

        for checkpoint in wait_for("a checkpoint", written, PATIENCE):
            assert checkpoint.parents[1].name == "checkpoints", checkpoint

    def pid(self):
        status = json.loads((DATA / "applications" / self.name / "runner/process.json").read_text())
        return (status["identity"] or {}).get("pid")

    def delete(self):
        self.call("delete_application", CreateTimestamp=self.detail()["CreateTimestamp"])
        wait_for("the deletion", lambda: not self.exists(), PATIENCE)
