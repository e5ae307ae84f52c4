"""`millrace schema`, and `consume` and `produce` beside Confluent's serializers."""

import base64
import json
import os
import subprocess
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pool
from test_registry_support import URLS, call, create_topic, field, produce, read, record, register
from test_serializers import NEW, protobuf
from test_support import BROKERS, millrace

CLIENT = SchemaRegistryClient({"url": URLS[0]})
SETTING = f"schema.registry.url={URLS[0]}"


def run(*args, stdin=""):
    return millrace("-X", SETTING, *args, stdin=stdin)


def succeed(*args, stdin=""):
    done = run(*args, stdin=stdin)
    assert (done.returncode, done.stderr) == (0, ""), done
    return done.stdout


def fail(part, *args, stdin=""):
    done = run(*args, stdin=stdin)
    assert done.returncode != 0 and part in done.stderr, done
    return done.stdout


def test_the_examples():
    Path("client.properties").write_text(SETTING)
    path = f"{Path(os.environ['MILLRACE']).parent}:{os.environ['PATH']}"
    env = {
        **os.environ,
        "PATH": path,
        "MILLRACE_COMMAND_CONFIG": "client.properties",
        "MILLRACE_BOOTSTRAP_SERVER": BROKERS,
    }
    commands = json.loads(succeed("reference", "-o", "json"))
    examples = [it for command in commands for it in command.get("examples") or [] if it["on"] == "registry"]
    assert len(examples) == 6

    for example in examples:
        subprocess.run(
            ["bash", "-eo", "pipefail", "-c", "\n".join([*example["given"], example["line"]])], env=env, check=True
        )
        for subject in CLIENT.get_subjects():
            succeed("schema", "delete", subject, "--yes")
            succeed("schema", "delete", subject, "--permanent", "--yes")
    assert call("GET", "/subjects?deleted=true") == (200, [])


def test_versions():
    first = json.dumps(record("R", field("a", doc="é")), indent=2, ensure_ascii=False)
    for encoding, newline in [("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n"), ("latin-1", "\r")]:
        Path("r.avsc").write_text(first, encoding=encoding, newline=newline)
        assert "version 1 of subject s" in succeed("schema", "register", "s", "r.avsc")

    Path("r.avsc").write_text(json.dumps(record("R", field("b"))))
    fail("READER_FIELD_MISSING_DEFAULT_VALUE", "schema", "check", "s", "r.avsc")
    fail("incompatible", "schema", "register", "s", "r.avsc", "--dry-run")
    fail("is empty", "schema", "register", "s", "-", "--type", "avro")

    Path("r.avsc").write_text(json.dumps(record("R", field("a", "long", doc="é"))))
    assert "would be" in succeed("schema", "register", "s", "r.avsc", "--dry-run")
    assert "version 2" in succeed("schema", "register", "s", "r.avsc")
    changes = [line.split() for line in succeed("schema", "diff", "s", "1").splitlines() if line[0] != " "]
    assert changes == [["-", '"type":', '"int",'], ["+", '"type":', '"long",']]
    assert json.loads(succeed("schema", "get", "s", "1")) == json.loads(first)

    assert succeed("schema", "get", "s", "latest") == succeed("schema", "get", "s", "2")
    assert "has no version" in succeed("schema", "check", "misspelled", "r.avsc")
    fail("millrace: Invalid schema", "schema", "check", "s", "-", "--type", "avro", stdin='"unknown"')

    succeed("schema", "delete", "s", "--dry-run")
    fail("without --permanent", "schema", "delete", "s", "--permanent", "--dry-run")
    succeed("schema", "register", "user", "-", "--type", "avro", "--reference", "R=s:1", stdin='["R"]')
    fail("references subject s", "schema", "delete", "s", "--dry-run")
    assert [it["version"] for it in json.loads(succeed("schema", "list", "s", "-o", "json"))] == [1, 2]
    assert millrace("schema", "list").returncode == 2


def test_protobuf_fields_with_similar_names():
    text = 'syntax = "proto3"; message M { string user_name = 1; string username = 2; int32 _id = 3; int32 id = 4; }'
    number = register("similar-value", text, "PROTOBUF")
    value = {"user_name": "a", "username": "b", "_id": 1, "id": 2}
    create_topic("similar")

    succeed("produce", "similar", "--value-format", "schema", stdin=json.dumps(value))
    assert read("similar")[0].value()[6:] == b"\x0a\x01a\x12\x01b\x18\x01\x20\x02"
    assert json.loads(succeed("consume", "similar", "--decode")) == value

    serialized = base64.b64decode(call("GET", f"/schemas/ids/{number}?format=serialized")[1]["schema"])
    file = descriptor_pool.DescriptorPool().AddSerializedFile(serialized)
    assert [it.name for it in file.message_types_by_name["M"].fields] == list(value)


def test_a_union_of_records_keeps_its_branch():
    register("events-value", [record("Created", field("id")), record("Deleted", field("id"))])
    create_topic("events")
    succeed("produce", "events", "--value-format", "schema", stdin='{"Deleted": {"id": 1}}')

    assert read("events")[0].value()[5:] == b"\x02\x02"
    assert json.loads(succeed("consume", "events", "--decode")) == {"Deleted": {"id": 1}}


def test_avro_in_both_directions():
    schema = record(
        "Order",
        field("id", "long"),
        field("note", ["null", "string"]),
        field("price", {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}),
        field("day", {"type": "int", "logicalType": "date"}),
        field("at", {"type": "long", "logicalType": "timestamp-millis"}),
        field("state", {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}),
        field("parts", {"type": "map", "values": {"type": "array", "items": "double"}}),
        field("raw", "bytes"),
    )
    value = {
        "id": 2**63 - 1,
        "note": "é\n",
        "price": Decimal("-12.30"),
        "day": date(1969, 12, 31),
        "at": datetime(2026, 1, 31, 8, tzinfo=UTC),
        "state": "PAID",
        "parts": {"a": [0.1, -2.0]},
        "raw": b"\0\xff",
    }
    context = SerializationContext("avro", MessageField.VALUE)
    create_topic("avro", confluent_value_schema_validation="true")
    stored = AvroSerializer(CLIENT, json.dumps(schema))(value, context)
    assert produce("avro", [{"key": (7).to_bytes(8, "big"), "value": stored}], **{"linger.ms": 0}) == [None]

    line = succeed("consume", "avro", "--decode", "--keys")
    key, text = line.split("\t")
    shown = json.loads(text, parse_float=Decimal)
    assert (key, shown["id"], shown["note"], shown["state"]) == ("7", value["id"], value["note"], "PAID")
    assert (Decimal(shown["price"]), shown["day"]) == (value["price"], "1969-12-31")

    succeed("produce", "avro", "-K", "\t", "--key-format", "int64", "--value-format", "schema", stdin=line)
    fail("line 1: value:", "produce", "avro", "--value-format", "schema", stdin='{"id": "text"}')
    assert [(it.key()[-1], AvroDeserializer(CLIENT)(it.value(), context)) for it in read("avro")] == [(7, value)] * 2


def test_protobuf_and_json_schema():
    create_topic("mixed")
    register(
        "p",
        'syntax = "proto3"; package shop; message A {} message Order { int32 id = 1; string note = 3; }',
        "PROTOBUF",
    )
    register("j", {"type": "object", "required": ["id"]}, "JSON")
    succeed("produce", "mixed", "--value-schema", "p", "--value-message", "shop.Order", stdin=json.dumps(NEW))
    succeed("produce", "mixed", "--value-schema", "j", stdin=json.dumps(NEW))
    fail("id", "produce", "mixed", "--value-schema", "j", stdin="{}")

    message = protobuf(NEW)
    context = SerializationContext("mixed", MessageField.VALUE)
    assert ProtobufDeserializer(message, {})(read("mixed")[0].value(), context) == message(**NEW)
    assert [json.loads(line) for line in succeed("consume", "mixed", "-d").splitlines()] == [NEW, NEW]


def test_a_group_commits_only_what_was_decoded():
    create_topic("numbers")
    succeed("produce", "numbers", "--value-format", "hex", stdin="0001\n0002\nff\n0004\n")
    assert fail("numbers-0@2", "consume", "numbers", "-g", "g", "--value-format", "int16") == "1\n2\n"
    assert succeed("consume", "numbers", "-g", "g", "--decode") == "0xff\n0x0004\n"

    lines = succeed("consume", "__consumer_offsets", "--decode", "--keys").splitlines()
    assert any('"numbers"' in line and '"offset":4' in line for line in lines), lines
