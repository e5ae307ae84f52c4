"""Applications, through boto3."""

import json
import subprocess
import threading
import time

from test_analytics_support import (
    PATIENCE,
    ROLE,
    Application,
    Broker,
    committed,
    compile_java,
    groups,
    jars,
    produce,
    query,
    reader,
)
from test_support import DATA, HOME, Manager, fails, kill, millrace, s3, wait_for

FOREST = "RANDOM_CUT_FOREST(TABLE readings PARTITION BY sensor, 10, 32, 1000, 2, DESCRIPTOR(level))"
PIPELINE = f"""
CREATE TABLE scores AS SELECT id, ANOMALY_SCORE FROM {FOREST};
CREATE TABLE rooms AS SELECT id, room FROM (SELECT *, PROCTIME() AS seen FROM readings) AS r
JOIN sensors FOR SYSTEM_TIME AS OF r.seen AS s ON r.sensor = s.sensor WHERE id >= 0;
"""


class Feed:
    """Writes numbered readings while it is open. Their order within a sensor is fixed, so their scores are too."""

    def __init__(self):
        self.count, self.closed = 0, threading.Event()
        produce("readings", [self.reading()])

    def reading(self):
        self.count += 1
        return {"id": self.count, "sensor": self.count % 3, "level": self.count * 7919 % 101}

    def run(self):
        with subprocess.Popen(["millrace", "produce", "readings"], stdin=subprocess.PIPE, text=True) as producer:
            while not self.closed.wait(0.05):
                print(json.dumps(self.reading()), file=producer.stdin, flush=True)

    def __enter__(self):
        self.thread = threading.Thread(target=self.run)
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.closed.set()
        self.thread.join()

    def wait_for_output(self, topic="scores"):
        written = self.count

        def has_caught_up():
            time.sleep(0.5)
            return any(json.loads(row)["id"] >= written for row in committed(topic)[-10:])

        wait_for(f"output in {topic}", has_caught_up, PATIENCE)

    def check_scores(self):
        self.wait_for_output()
        expected = query(f"SELECT id, ANOMALY_SCORE FROM {FOREST} ORDER BY id")
        assert len(expected) == self.count and len({row["ANOMALY_SCORE"] for row in expected}) > 50
        assert sorted(map(json.loads, committed("scores")), key=lambda row: row["id"]) == expected


def exactly_once():
    store = s3({"/tables/sensors.csv": b"sensor,room\n0,hall\n1,lab\n2,shop\n"})
    with Broker() as broker, Manager(env=store) as manager:
        with Feed() as feed:
            references = {"sensors": "s3://tables/sensors.csv"}
            application = Application(manager, "scores", {"TextContent": PIPELINE}, references=references)
            assert application.start() is None
            feed.wait_for_output()
            kill_in_transaction(application)
            feed.wait_for_output()
            assert "killed by signal 9" in application.failures()[0]

            pid = application.pid()
            manager.kill()
            feed.wait_for_output()
            manager.start()
            application.take_snapshot("first")
            assert application.pid() == pid

            # The restart must use the newest checkpoint, and not the older snapshot.
            feed.wait_for_output()
            kill_in_transaction(application)
            broker.kill()
            broker.start()
            feed.wait_for_output()
            assert application.update(PIPELINE.replace("id >= 0", "id >= -1")) is None
            feed.wait_for_output()
            application.stop()
            assert application.start() is None
        feed.check_scores()
        feed.wait_for_output("rooms")
        rooms = [{"id": n, "room": ["hall", "lab", "shop"][n % 3]} for n in range(1, feed.count + 1)]
        assert list(map(json.loads, committed("rooms"))) == rooms

        listed = application.call("list_application_snapshots")["SnapshotSummaries"]
        assert [it["SnapshotName"].split("-")[0] for it in listed] == ["STOP", "UPDATE", "first"]
        created = application.snapshot("first")["SnapshotCreationTimestamp"]
        application.call("delete_application_snapshot", SnapshotName="first", SnapshotCreationTimestamp=created)
        wait_for("the deletion", lambda: len(list((DATA / "applications/scores/snapshots").iterdir())) == 2)
        application.delete()


def committed_snapshot():
    with Broker(), Manager() as manager:
        produce("numbers", [{"id": 1}])
        application = Application(manager, "copy", {"TextContent": "CREATE TABLE copies AS SELECT id FROM numbers"})
        rare = {"CheckpointIntervalUpdate": 600_000, "MinPauseBetweenCheckpointsUpdate": 240_000}
        application.update(status="READY", FlinkApplicationConfigurationUpdate={"CheckpointConfigurationUpdate": rare})
        assert application.start() is None
        wait_for("the output", lambda: millrace("consume", "copies", "--uncommitted"), PATIENCE)

        application.take_snapshot("first")
        application.stop(Force=True)
        wait_for("the commit", lambda: committed("copies"), 20)
        application.delete()


def kill_in_transaction(application):
    wait_for("an open transaction", lambda: "Ongoing" in millrace("txn", "list"), PATIENCE)
    kill(application.pid())


def failures():
    copy = "CREATE TABLE copies AS SELECT id FROM numbers"
    with Broker(), Manager() as manager:
        with fails("CodeValidationException", "line 2, column 1: syntax error"):
            Application(manager, "copy", {"TextContent": "CREATE\nPUMP p AS SELECT STREAM 1"})
        application = Application(manager, "copy", {"TextContent": copy})
        assert application.start("READY") == "line 1, column 39: Object 'numbers' not found"

        produce("numbers", [{"id": 1}])
        assert application.start() is None
        wait_for("the output", lambda: committed("copies"), PATIENCE)
        assert "Column 'di' not found" in application.update(copy.replace(" id ", " di "))
        assert application.detail()["ApplicationVersionId"] == 3

        # A job that fails on a record takes no savepoint, and is updated from its last checkpoint.
        produce("numbers", ["{broken", {"id": 2}])
        assert "does not match the table" in wait_for("the failure", application.failures, PATIENCE)[0]
        application.call("create_application_snapshot", SnapshotName="late")
        wait_for("the snapshot's end", lambda: application.snapshot("late")["SnapshotStatus"] == "FAILED", PATIENCE)
        assert application.update(f"{copy} /*+ OPTIONS('json.ignore-parse-errors' = 'true') */") is None
        wait_for("the output", lambda: len(committed("copies")) > 1, PATIENCE)
        assert committed("copies") == ['{"id":1}', '{"id":2}']
        application.stop(Force=True)
        assert application.pid() is None
        application.delete()


def unsafe_starts():
    def copy(topic, timeout_ms=60_000):
        return f"""CREATE TABLE numbers (id INT) WITH ('topic' = '{topic}');
            CREATE TABLE copies (id INT) WITH ('properties.transaction.timeout.ms' = '{timeout_ms}');
            INSERT INTO copies SELECT id FROM numbers"""

    with Broker(), Manager() as manager:
        produce("one", [{"id": 1}])
        produce("two", [{"id": 2}])
        slow = "SET 'execution.checkpointing.interval' = '50 s';" + copy("one", timeout_ms=10_000)
        application = Application(manager, "copy", {"TextContent": slow})
        assert "every 50000 ms, and the broker aborts its transactions after 10000 ms" in application.start("READY")

        assert application.update(copy("one"), "READY") is None
        assert application.start() is None
        wait_for("the output", lambda: committed("copies"), PATIENCE)
        assert "the state has offsets of the topic one" in application.update(copy("two"))

        application.stop()
        millrace("topic", "delete", "one", "--yes")
        produce("one", [{"id": 3}, {"id": 4}])
        assert "the topic one was recreated" in application.start("READY")

        restore = {"ApplicationRestoreType": "SKIP_RESTORE_FROM_SNAPSHOT"}
        assert application.start(RunConfiguration={"ApplicationRestoreConfiguration": restore}) is None
        wait_for("the output", lambda: len(committed("copies")) >= 3, PATIENCE)
        assert committed("copies") == ['{"id":1}', '{"id":3}', '{"id":4}']
        application.delete()


def user_jar():
    compile_java("Upper.java", jars())
    subprocess.run(["jar", "cfe", "upper.jar", "Upper", "-C", "classes", "."], check=True)
    code = (HOME / "upper.jar").read_bytes()
    with Broker(), Manager(env=s3({"/code/upper.jar": code})) as manager:
        produce("words", ["one"])
        millrace("topic", "create", "upper", "--partitions", 1)
        application = Application(manager, "upper", {"ZipFileContent": code}, text={"suffix": "!"})
        assert application.start() is None
        wait_for("the output", lambda: committed("upper"), PATIENCE)
        application.wait_for_checkpoint()
        location = {"S3ContentLocationUpdate": {"BucketARNUpdate": "arn:aws:s3:::code", "FileKeyUpdate": "upper.jar"}}
        update = {"ApplicationCodeConfigurationUpdate": {"CodeContentUpdate": location}}
        assert application.update(**update, EnvironmentPropertyUpdates=groups(text={"suffix": "?"})) is None
        produce("words", ["two"])
        wait_for("the output", lambda: "TWO?" in committed("upper"), PATIENCE)
        assert committed("upper") == ["ONE!", "TWO?"]
        assert len(list((DATA / "applications/upper/jars").iterdir())) == 1
        application.delete()


def legacy_defaults():
    def create(name):
        named = "'connector' = 'kafka', 'format' = 'json'"
        columns = "(t TIMESTAMP(3), price DECIMAL(5, 0))"
        sql = f"""
            CREATE TABLE sales {columns} WITH ({named}, 'properties.group.id' = '{name}');
            CREATE TABLE {name} {columns} WITH ({named});
            INSERT INTO {name} SELECT t, price FROM sales"""
        millrace("topic", "create", name, "--partitions", 1)
        millrace("consume", "sales", "--group", name, "--count", 1)
        return Application(manager, name, {"TextContent": sql})

    def output(application):
        assert application.start() is None
        wait_for("the last row", lambda: "2026-01-02" in str(committed(application.name)), PATIENCE)
        application.stop(Force=True)
        return committed(application.name)

    rows = [f'{{"t":"2026-01-0{day}T08:00:00","price":100}}' for day in (1, 2)]
    with Broker(), Manager() as manager:
        produce("sales", rows)
        earlier = create("earlier")
        later = create("later")

        # Release 0.2.0 wrote no format version.
        manager.kill()
        file = DATA / "applications/earlier/record.json"
        record = json.loads(file.read_text())
        del record["format_version"]
        file.write_text(json.dumps(record))

        # The second start finds a record that has a version.
        manager.start()
        manager.kill()
        manager.start()
        assert output(earlier) == rows
        assert [json.loads(row)["t"] for row in output(later)] == ["2026-01-02 08:00:00"]


def requests():
    """Needs no Java."""
    with Manager() as manager:
        api = manager.client("kinesisanalyticsv2")

        def create(name="a", runtime="FLINK-2_2", **configuration):
            fields = {"RuntimeEnvironment": runtime, "ServiceExecutionRole": ROLE}
            return api.create_application(ApplicationName=name, ApplicationConfiguration=configuration, **fields)

        not_a_jar = {"CodeContentType": "ZIPFILE", "CodeContent": {"ZipFileContent": b"text"}}
        too_wide = {"ParallelismConfiguration": {"ConfigurationType": "CUSTOM", "Parallelism": 65}}
        for code, part, fields in [
            ("ValidationException", "applicationName", {"name": "../a"}),
            ("InvalidArgumentException", "invalid application name", {"name": ".."}),
            ("InvalidArgumentException", "FLINK-2_2", {"runtime": "FLINK-1_13"}),
            ("InvalidArgumentException", "SqlApplicationConfiguration", {"SqlApplicationConfiguration": {}}),
            (
                "InvalidArgumentException",
                "reference table",
                {"EnvironmentProperties": groups(references={"../a": "/a"})},
            ),
            (
                "InvalidArgumentException",
                "the manager sets",
                {"EnvironmentProperties": groups(flink={"execution.target": "a"})},
            ),
            ("ValidationException", "64", {"FlinkApplicationConfiguration": too_wide}),
            ("CodeValidationException", "Main-Class", {"ApplicationCodeConfiguration": not_a_jar}),
        ]:
            with fails(code, part):
                create(**fields)
        assert not list((DATA / "applications").iterdir())

        detail = create(EnvironmentProperties=groups(db={"password": "hush"}))["ApplicationDetail"]
        create("b")
        assert "hush" in str(detail)
        masked = reader(manager).describe_application(ApplicationName="a")["ApplicationDetail"]
        assert "hush" not in str(masked)
        pages = api.get_paginator("list_applications").paginate(PaginationConfig={"PageSize": 1})
        assert [[it["ApplicationName"] for it in page["ApplicationSummaries"]] for page in pages] == [["a"], ["b"]]
        api.tag_resource(ResourceARN=detail["ApplicationARN"], Tags=[{"Key": key, "Value": "v"} for key in "kl"])
        api.untag_resource(ResourceARN=detail["ApplicationARN"], TagKeys=["l"])
        assert api.list_tags_for_resource(ResourceARN=detail["ApplicationARN"])["Tags"] == [{"Key": "k", "Value": "v"}]
        shown = masked["ApplicationConfigurationDescription"]["EnvironmentPropertyDescriptions"]
        update = {"EnvironmentPropertyUpdates": {"PropertyGroups": shown["PropertyGroupDescriptions"]}}
        api.update_application(
            ApplicationName="a", CurrentApplicationVersionId=1, ApplicationConfigurationUpdate=update
        )
        assert "hush" in (DATA / "applications/a/record.json").read_text()
        for code, method, fields in [
            (
                "ResourceInUseException",
                "create_application",
                {"RuntimeEnvironment": "FLINK-2_2", "ServiceExecutionRole": ROLE},
            ),
            ("ConcurrentModificationException", "update_application", {"CurrentApplicationVersionId": 1}),
            ("ConcurrentModificationException", "update_application", {"ConditionalToken": detail["ConditionalToken"]}),
            ("InvalidApplicationConfigurationException", "start_application", {}),
            ("ResourceInUseException", "stop_application", {}),
            ("ResourceInUseException", "create_application_snapshot", {"SnapshotName": "s"}),
            ("ResourceNotFoundException", "describe_application_snapshot", {"SnapshotName": "s"}),
            ("InvalidArgumentException", "delete_application", {"CreateTimestamp": 1}),
            ("UnsupportedOperationException", "rollback_application", {"CurrentApplicationVersionId": 2}),
        ]:
            with fails(code):
                getattr(api, method)(ApplicationName="a", **fields)
        with fails("InvalidSignatureException"):
            manager.client("kinesisanalyticsv2", {**manager.key, "SecretAccessKey": "wrong"}).list_applications()
        detail = api.describe_application(ApplicationName="a")["ApplicationDetail"]
        assert (detail["ApplicationStatus"], detail["ApplicationVersionId"]) == ("READY", 2)


def requests_without_effect():
    with Manager() as manager:
        api = manager.client("kinesisanalyticsv2")
        required = {"ApplicationName": "c", "RuntimeEnvironment": "FLINK-2_2", "ServiceExecutionRole": ROLE}
        for field, values in [
            ("ParallelismConfiguration", {"Parallelism": 4}),
            ("CheckpointConfiguration", {"ConfigurationType": "DEFAULT", "CheckpointInterval": 1000}),
            ("MonitoringConfiguration", {"ConfigurationType": "DEFAULT", "LogLevel": "DEBUG"}),
        ]:
            configuration = {"FlinkApplicationConfiguration": {field: values}}
            with fails("InvalidArgumentException", f"{field} needs the ConfigurationType CUSTOM"):
                api.create_application(ApplicationConfiguration=configuration, **required)
        api.create_application(**required)
        for part, restore in [("SnapshotName", {"SnapshotName": "s"}), ("SnapshotArn", {"SnapshotArn": "arn:s"})]:
            restore = {"ApplicationRestoreType": "RESTORE_FROM_LATEST_SNAPSHOT", **restore}
            with fails("InvalidArgumentException", part):
                api.start_application(
                    ApplicationName="c", RunConfiguration={"ApplicationRestoreConfiguration": restore}
                )


def requests_with_secrets():
    with Manager() as manager:
        api = manager.client("kinesisanalyticsv2")
        required = {"ApplicationName": "d", "RuntimeEnvironment": "FLINK-2_2", "ServiceExecutionRole": ROLE}

        def create(properties):
            configuration = {"EnvironmentProperties": groups(db=properties)}
            return api.create_application(ApplicationConfiguration=configuration, **required)

        with fails("InvalidArgumentException", "password is masked"):
            create({"password": "********"})
        create({"url": "jdbc:postgresql://db/x?password=hush", "api.key": "hush"})
        assert "hush" not in str(reader(manager).describe_application(ApplicationName="d"))
