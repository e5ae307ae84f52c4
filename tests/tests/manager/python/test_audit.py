"""`millrace manager --audit-log`."""

import base64
import json
from datetime import datetime

from botocore import UNSIGNED
from test_connectors import worker_configuration
from test_support import (
    DESCRIBE,
    HOME,
    MANAGE,
    Manager,
    access_key,
    allow,
    fails,
    key_file,
    millrace,
    refused,
    wait_for,
    write_private,
)

FIELDS = {"time", "event", "principal", "address", "action", "resource", "outcome", "reason"}
SECRET_FILE = "ssl.key.password=hush"


class Log:
    def __init__(self, name):
        self.path, self.seen = HOME / name, 0

    def entries(self):
        """Omits a line that is still being written."""
        return [json.loads(line) for line in self.path.read_text().split("\n")[:-1]]

    def gained(self, *expected):
        """Compares the event, principal and outcome of all new entries, and returns the last entry."""
        entries = self.entries()
        new, self.seen = entries[self.seen :], len(entries)
        assert [(one["event"], one["principal"], one["outcome"]) for one in new] == list(expected), new
        for entry in new:
            assert set(entry) == FIELDS and entry["address"] == "127.0.0.1", entry
            assert datetime.fromisoformat(entry["time"]).tzinfo, entry
        return entries[-1]


def audited_manager(log):
    write_private(HOME / "keys.json", json.dumps(key_file({"root": [allow(MANAGE)], "reader": [allow(DESCRIBE)]})))
    return Manager("--keys", "keys.json", "--audit-log", log.path)


def test_changes_and_denials():
    log = Log("changes.log")
    with audited_manager(log) as manager:
        arn = worker_configuration(manager, "tuned", SECRET_FILE)["workerConfigurationArn"]
        entry = log.gained(("authentication", "IAM:root", "success"), ("change", "IAM:root", "success"))
        assert entry["action"] == "CreateWorkerConfiguration" and "tuned" in entry["resource"], entry
        manager.connect.list_worker_configurations()
        log.gained()
        with fails("ConflictException"):
            worker_configuration(manager, "tuned", SECRET_FILE)
        assert log.gained(("change", "IAM:root", "failure"))["reason"]

        # A masked description is no denial.
        reader = manager.client("kafkaconnect", access_key("reader"))
        reader.describe_worker_configuration(workerConfigurationArn=arn)
        log.gained(("authentication", "IAM:reader", "success"))
        with fails("AccessDeniedException"):
            reader.delete_worker_configuration(workerConfigurationArn=arn)
        entry = log.gained(("denial", "IAM:reader", "denied"), ("change", "IAM:reader", "failure"))
        assert entry["reason"] == "AccessDeniedException", entry
        for entry in log.entries()[-2:]:
            assert (entry["action"], entry["resource"]) == ("DeleteWorkerConfiguration", arn), entry

        # The next manager appends.
        manager.kill()
        manager.start()
        manager.client("kafkaconnect").delete_worker_configuration(workerConfigurationArn=arn)
        entry = log.gained(("authentication", "IAM:root", "success"), ("change", "IAM:root", "success"))
        assert (entry["action"], entry["resource"]) == ("DeleteWorkerConfiguration", arn), entry

    assert log.path.stat().st_mode & 0o777 == 0o600
    text = log.path.read_text()
    assert "hush" not in text and base64.b64encode(SECRET_FILE.encode()).decode() not in text


def test_failed_authentications():
    log = Log("authentications.log")
    with audited_manager(log) as manager:
        for code, claimed, options in [
            ("MissingAuthenticationTokenException", None, {"signature_version": UNSIGNED}),
            ("UnrecognizedClientException", None, {"key": access_key("stranger")}),
            ("InvalidSignatureException", "IAM:root", {"key": {**manager.key, "SecretAccessKey": "wrong"}}),
        ]:
            with fails(code):
                manager.client("kafka", **options).list_clusters()
            assert log.gained(("authentication", claimed, "failure"))["reason"]


def test_every_change_is_logged_across_a_rotation():
    log = Log("rotation.log")
    with audited_manager(log) as manager:
        arn = manager.kafka.create_configuration(Name="tagged", ServerProperties=b"num.partitions=2")["Arn"]
        log.path.rename(HOME / "rotation.log.1")
        wait_for("a new file", log.path.exists)

        client = manager.client("kafka")
        for _ in range(250):
            client.tag_resource(ResourceArn=arn, Tags={"team": "a"})
        log.gained(("authentication", "IAM:root", "success"), *[("change", "IAM:root", "success")] * 250)


def test_a_dry_run_is_no_change():
    log = Log("dry.log")
    with audited_manager(log) as manager:
        millrace("cluster", "create", "planned", "-n", "1", "--dry-run")
        assert {entry["event"] for entry in log.entries()} == {"authentication"}, log.entries()
        assert not manager.kafka.list_clusters()["ClusterInfoList"]


def test_a_log_that_cannot_be_opened():
    refused("absent/audit.log", "manager", "--listen", "127.0.0.1:0", "--audit-log", "absent/audit.log")
