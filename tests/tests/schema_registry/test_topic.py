"""The topic `_schemas`, as other registries write it and as compaction leaves it."""

import json
import urllib.error
import urllib.request
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import ConfigResource
from test_registry_support import ADMIN, KAFKA, code, create_topic, ok, produce, read, record, register, request
from test_support import METRICS, control, millrace, wait_for


def entry(key, value):
    return {"key": json.dumps(key), "value": None if value is None else json.dumps(value)}


def schema(subject, version, number, key=None, **value):
    name = {"subject": subject, "version": version}
    text = json.dumps(record(f"R{number}"))
    return entry(
        {"keytype": "SCHEMA", **name, "magic": 1, **(key or {})}, {**name, "id": number, "schema": text, **value}
    )


def is_ready():
    try:
        return urllib.request.urlopen(METRICS[0].replace("/metrics", "/readyz")).status == 200
    except urllib.error.HTTPError:
        return False


def restart():
    control("kill", 1)
    control("start", 1)
    wait_for("the start", is_ready)


def refuses(part, *arguments):
    done = millrace(*arguments)
    assert done.returncode != 0 and part in done.stderr, done


def test_no_client_creates_an_unusable_topic():
    wait_for(
        "the registry", lambda: millrace("topic", "create", "_schemas", "--partitions", "3", "--dry-run").returncode
    )
    refuses("one partition", "topic", "create", "_schemas", "--partitions", "3")
    refuses("must be compact", "topic", "create", "_schemas", "-c", "cleanup.policy=compact,delete")

    Producer({**KAFKA, "allow.auto.create.topics": True}).list_topics("_schemas", timeout=30)
    assert "_schemas" not in ADMIN.list_topics(timeout=30).topics


def test_a_copied_topic_has_the_same_ids():
    create_topic("_schemas")
    records = [
        schema("redpanda", 1, 30, key={"seq": 0, "node": 1}, deleted=False),
        entry({"keytype": "NOOP", "magic": 0}, None),
        schema("confluent", 1, 10, deleted=False),
        schema("confluent", 2, 11, deleted=True),
        entry({"keytype": "CONFIG", "subject": None, "magic": 0}, {"compatibilityLevel": "FULL"}),
        schema("karapace", 1, 20, deleted=False, references=None),
        schema("removed", 1, 40, deleted=False),
        entry({"keytype": "DELETE_SUBJECT", "subject": "removed", "magic": 0}, {"subject": "removed", "version": 1}),
    ]
    assert not any(produce("_schemas", records))

    assert ok("GET", "/subjects") == ["confluent", "karapace", "redpanda"]
    assert [ok("GET", f"/subjects/{it}/versions/latest")["id"] for it in ok("GET", "/subjects")] == [10, 20, 30]
    assert ok("GET", "/config")["compatibilityLevel"] == "FULL"

    settings = ["cleanup.policy=compact", "delete.retention.ms=1", "segment.ms=100", "min.cleanable.dirty.ratio=0"]
    altered = millrace("topic", "alter", "_schemas", *(word for it in settings for word in ("-c", it)))
    assert altered.returncode == 0, altered.stderr
    assert register("new", record("New")) == 41

    written = [it for it in read("_schemas") if b'"new"' in it.key()]
    assert [it.key() for it in written] == [b'{"keytype":"SCHEMA","subject":"new","version":1,"magic":1}']
    assert json.loads(written[0].value())["id"] == 41


def test_compaction_revives_nothing_and_frees_no_id():
    for subject in ("new", "karapace", "removed"):
        if subject != "removed":
            ok("DELETE", f"/subjects/{subject}")
        ok("DELETE", f"/subjects/{subject}?permanent=true")

    def is_compacted():
        produce("_schemas", [entry({"keytype": "NOOP", "magic": 0}, None)], **{"linger.ms": 0})
        return not any(b"New" in (it.value() or b"") for it in read("_schemas"))

    wait_for("the compaction", is_compacted)
    restart()
    assert ok("GET", "/subjects?deleted=true") == ["confluent", "redpanda"]
    assert register("later", record("Later")) == 42


def test_the_topic_keeps_what_the_registry_needs():
    refuses("schema.registry.listeners", "topic", "delete", "_schemas", "--yes")
    refuses("one partition", "topic", "alter", "_schemas", "--partitions", "3", "--yes")
    refuses("must be compact", "topic", "alter", "_schemas", "-c", "cleanup.policy=delete", "--yes")
    refuses("must be compact", "config", "unset", "topic", "_schemas", "cleanup.policy", "--yes")


def test_a_second_migration_changes_no_id():
    def is_compacted():
        produce("_schemas", [entry({"keytype": "NOOP", "magic": 0}, None)], **{"linger.ms": 0})
        return not any(b"Other" in (it.value() or b"") for it in read("_schemas"))

    other = json.dumps(record("Other"))
    before = ok("GET", "/schemas")
    produce("_schemas", [schema(*it, schema=other) for it in [("later", 1, 42), ("confluent", 1, 30), ("x", 1, 10)]])
    produce("_schemas", [schema("y", 1, 42, key={"seq": 9000, "node": 1}, schema=other)])
    produce("_schemas", [schema("confluent", 1, 33, schema=other)])
    wait_for("the compaction", is_compacted)
    restart()

    assert [(it["id"], it["schema"]) for it in ok("GET", "/schemas")] == [(it["id"], it["schema"]) for it in before]


def test_an_overwritten_version_does_not_free_its_id():
    produce("_schemas", [schema("v", 1, 5), schema("v", 1, 6), schema("w", 1, 5, schema='"int"')])
    assert "w" not in ok("GET", "/subjects")
    assert "R5" in ok("GET", "/schemas/ids/5")["schema"]
    assert code("GET", "/schemas/ids/6") == 40403


def test_a_client_cannot_overwrite_a_version():
    def is_compacted():
        produce("_schemas", [entry({"keytype": "NOOP", "magic": 0}, None)], **{"linger.ms": 0})
        return not any(b"Other" in (it.value() or b"") for it in read("_schemas"))

    reference = {"name": "Other", "subject": "later", "version": 1}
    overwrites = [
        schema("z", 1, 6, schema=json.dumps(record("Other"))),
        {**schema("z", 2, 2), "value": "Other"},
        schema("z", 3, 3, references=[reference]),
        schema("z", 4, 4, schema=record("Other")),
    ]
    produce("_schemas", [schema("z", number, number) for number in (1, 2, 3, 4)])
    before = ok("GET", "/schemas?subjectPrefix=z")

    produce("_schemas", overwrites)
    wait_for("the compaction", is_compacted)
    restart()
    assert [it["guid"] for it in ok("GET", "/schemas?subjectPrefix=z")] == [it["guid"] for it in before]
    assert len(before) == 4


def test_a_migrated_id_reaches_the_metadata():
    (settings,) = ADMIN.describe_configs([ConfigResource("broker", "1")]).values()
    data = Path(settings.result()["log.dirs"].value)

    # No API shows the document, and other records raise the metadata index too.
    def is_stored():
        return any(b'"highest":50' in log.read_bytes() for log in data.glob("__cluster_metadata/*.log"))

    assert not is_stored()
    produce("_schemas", [schema("migrated", 1, 50)])
    wait_for("the document", is_stored)


def without_a_registry_the_topic_is_ordinary():
    restart()
    wait_for("the deletion", lambda: millrace("topic", "delete", "_schemas", "--yes").returncode == 0)

    create_topic("old", cleanup_policy="compact")
    assert not any(produce("old", [schema("a", 1, 7, schema='"int"')]))
    removed = schema("b", 1, 8, deleted=False)
    assert not any(produce("old", [schema("a", 1, 7, deleted=False), removed, {**removed, "value": None}]))
    assert not any(produce("old", [schema("skipped", 1, 7, schema='"long"')]))

    assert millrace("topic", "create", "_schemas", "--partitions", "1", "-c", "cleanup.policy=compact").returncode == 0
    exported = millrace("consume", "old", "--format", "json").stdout
    assert millrace("produce", "_schemas", "--format", "json", stdin=exported).returncode == 0
    assert millrace("topic", "alter", "_schemas", "-c", "cleanup.policy=delete", "--yes").returncode == 0


def again_the_registry_has_the_migrated_records_and_issues_no_id_twice():
    restart()
    assert [(it["subject"], it["id"]) for it in ok("GET", "/schemas?deleted=true")] == [("a", 7)]
    assert "R7" in ok("GET", "/schemas/ids/7")["schema"], "earlier releases served the later record"

    # Retention would delete what the registry writes.
    assert code("POST", "/subjects/c/versions", request(record("C"))) == 50001
    assert millrace("topic", "alter", "_schemas", "-c", "cleanup.policy=compact", "--yes").returncode == 0
    wait_for("the marker", lambda: any(b"__FIXED_IDS" in it.key() for it in read("_schemas")))
    assert register("c", record("C")) == 51

    def last_of_skipped():
        return [it.value() for it in read("_schemas") if b'"skipped"' in it.key()][-1]

    wait_for("the tombstone of the record that could take the id", lambda: last_of_skipped() is None)
