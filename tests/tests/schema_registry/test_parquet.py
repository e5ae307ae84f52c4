"""Firehose converts records with a schema id to Parquet, which pyarrow reads."""

import base64
import json
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path

import pyarrow
import test_firehose_support as delivery
from test_firehose_parquet import converting, parquet_file
from test_firehose_support import create, errors, kafka_source, last_error, objects, put, routes, settle
from test_registry_support import create_topic, field, ok, record, register
from test_samples import (
    EVENTS,
    FIRST,
    IN_HEADER,
    SECOND,
    SOLD,
    avro_message,
    avro_messages,
    decimal,
    event_messages,
    json_messages,
    protobuf_messages,
    send,
)
from test_support import control, millrace, wait_for

CITY = record("City", field("name", "string"), field("people"))
ERRORS = "errors/"


def framed(number, payload):
    return b"\0" + number.to_bytes(4, "big") + payload


def deliver(topic, messages, failed=0, **members):
    create_topic(topic)
    send(topic, messages)
    source = kafka_source(topic, ReadFromTimestamp=datetime(2000, 1, 1, tzinfo=UTC))
    create(topic, source, **{**converting(), **members})
    settle(topic, len(messages) - failed, failed)
    return parquet_file(topic).read()


def test_avro():
    table = deliver("avro", avro_messages("avro"))
    assert table.to_pylist() == [{**FIRST, "counts": [("a", 2**63 - 1)], "note": None}, {**SECOND, "counts": []}]

    types = [table.schema.field(name).type for name in ("id", "price", "weight", "never")]
    assert types == [pyarrow.int64(), pyarrow.decimal128(30, 2), pyarrow.float32(), pyarrow.int32()], types


def test_protobuf():
    rows = deliver("protobuf", protobuf_messages("protobuf")).to_pylist()
    assert rows == [{"id": 1, "at": SOLD, "note": "thé"}, {"id": 0, "at": None, "note": ""}], rows


def test_json_schema_beside_plain_json():
    table = deliver("json", json_messages("json"))
    assert table.schema.field("total").type == pyarrow.float64()
    assert table.to_pylist() == [
        {"total": 3, "flags": {"a`b, c": True}, "extra": "x", "plain": None},
        {"total": 4, "flags": None, "extra": None, "plain": 1},
    ]


def test_no_decimal_is_inferred_as_a_double():
    price = {"type": "bytes", "logicalType": "decimal", "precision": 19, "scale": 2}
    stored = b"\x10" + (1234567890123456789).to_bytes(8, "big")
    wide = register("wide-value", record("Wide", field("price", price), *(field(f"n{it}") for it in range(1000))))
    prices = register("prices", {"type": "map", "values": price})

    values = [framed(wide, stored + bytes(1000)), framed(prices, b"\x02\x02a" + stored + b"\0")]
    table = deliver("wide", [{"value": value} for value in values], failed=1)
    assert table["price"].to_pylist() == [Decimal("12345678901234567.89")]


def test_a_protobuf_float_between_two_spellings():
    number = register("tie-value", 'syntax = "proto3"; message M { float it = 1; }', "PROTOBUF")
    assert deliver("tie", [{"value": framed(number, bytes.fromhex("00 0d 08000048"))}]).to_pylist() == [
        {"it": 131072.125}
    ]


def test_a_union_of_numbers_is_one_column():
    number = register("numbers-value", record("Numbers", field("n", ["int", "long"])))
    table = deliver("numbers", [{"value": framed(number, payload)} for payload in (b"\x00\x02", b"\x02\x04")])
    assert table.to_pylist() == [{"n": 1}, {"n": 2}]


def test_a_union_of_records_keeps_its_branch():
    table = deliver("events", event_messages("events"), **converting({"CaseInsensitive": False}))
    assert table.to_pylist() == EVENTS


def test_fields_that_share_a_column_keep_their_values():
    old = avro_message("cases", record("R", field("Price", decimal(9, 0))), {"Price": Decimal(7)})
    new = avro_message("cases", record("R", field("price", "double")), {"price": 19.99})
    assert deliver("cases", [old, new]).to_pylist() == [{"price": "7"}, {"price": "19.99"}]


def test_a_header_decides_even_if_the_bytes_are_json():
    body = {"body": '{"user":"alice"}'}
    looks_like_json = avro_message("header", record("R", field("body", "string")), body, conf=IN_HEADER)
    assert json.loads(looks_like_json["value"]) == {"user": "alice"}

    unknown_schema = {"value": b'{"body": "plain"}', "headers": {"__value_schema_id": framed(999, b"")}}
    assert deliver("header", [looks_like_json, unknown_schema]).to_pylist() == [body, {"body": "plain"}]


def test_no_column_rounds_or_reshapes_a_value():
    day = {"type": "int", "logicalType": "date"}
    fields = [
        field("p", decimal(9, 2)),
        field("f", "float"),
        field("d", "double"),
        field("day", day),
        field("city", CITY),
    ]
    row = {"p": Decimal("1.25"), "f": 0.5, "d": 1e300, "day": date(2026, 1, 31), "city": {"name": "a", "people": 1}}
    good = avro_message("exact", record("R", *fields), row)

    plain = [{"p": 1.239}, {"f": 123456789}, {"d": 2**53 + 1}, {"city": [7, 8, 9]}]
    bad = [json.dumps(it).encode() for it in plain]
    bad.append(avro_message("exact", record("R", field("day", day)), {"day": 20240131})["value"])

    assert deliver("exact", [good, *({"value": it} for it in bad)], len(bad)).to_pylist() == [row]
    assert errors(objects("exact", ERRORS)).keys() == set(bad)


def test_records_that_cannot_be_decoded_keep_their_bytes():
    city = register("bad-value", CITY)
    nulls = register("nulls", record("Nulls", field("all", {"type": "array", "items": "null"})))
    reasons = {
        framed(999, b"unknown"): "Schema 999 not found",
        framed(city, b"\x08Be"): "the value ends early",
        framed(nulls, b"\x80\x80\x40\0"): "bytes as JSON",
    }

    members = {"ErrorOutputPrefix": "errors/!{firehose:error-output-type}/"}
    table = deliver("bad", [{"value": it} for it in [*reasons, framed(city, b"\x08Bern\x02")]], 3, **members)
    assert table.to_pylist() == [{"name": "Bern", "people": 1}]

    failed = errors(objects("bad", "errors/format-conversion-failed/"))
    assert all(reason in failed[data]["lastErrorMessage"] for data, reason in reasons.items()), failed
    assert "MalformedData" in last_error("bad")


def test_lambda_gets_the_bytes_and_a_query_the_fields():
    data = framed(register("cities", CITY), b"\x08Bern\x02")

    def echo(request):
        records = json.loads(request.body)["records"]
        assert [base64.b64decode(it["data"]) for it in records] == [data]
        return 200, {"records": [{**it, "result": "Ok"} for it in records]}

    routes["/2015-03-31/functions"] = echo
    query = {"JsonParsingEngine": "JQ-1.6", "MetadataExtractionQuery": "{city: .name}"}
    processors = delivery.processors(Lambda=delivery.function("echo"), MetadataExtraction=query)
    create("cities", **{**converting(), **delivery.partitioned("data/!{partitionKeyFromQuery:city}/"), **processors})
    put("cities", [data])
    settle("cities", 1)
    assert objects("cities", "data/Bern/")
    assert parquet_file("cities").read().to_pylist() == [{"name": "Bern", "people": 1}]


def test_a_plan_outlives_its_schema_and_its_broker():
    data = framed(register("gone", record("Gone", field("people"))), b"\x02")
    blocked = Path("buckets", "planned")
    blocked.write_text("not a directory")
    create("planned", **converting())
    put("planned", [data])
    wait_for("the failed upload", lambda: last_error("planned"))

    ok("DELETE", "/subjects/gone")
    ok("DELETE", "/subjects/gone?permanent=true")
    control("kill", 1)
    blocked.unlink()
    control("start", 1)

    settle("planned", 1)
    table = parquet_file("planned").read()
    assert table.to_pylist() == [{"people": 1}] and table.schema.types == [pyarrow.int32()]


def external():
    routes["/r/"] = lambda _: (503, b"maintenance")
    create("outside", **converting())
    put("outside", [framed(70, b"\x08Bern\x02")])
    wait_for("the error", lambda: "SchemaRegistryUnavailable" in last_error("outside"))
    assert not objects("outside")

    routes["/r/schemas/ids/70"] = lambda _: (200, {"schema": json.dumps(CITY)})
    settle("outside", 1)
    assert parquet_file("outside").read().to_pylist() == [{"name": "Bern", "people": 1}]


def rights():
    def grant(user, operation):
        assert millrace("acl", "add", user, operation, "topic", "cities").returncode == 0

    grant("alice", "write")
    data = framed(register("cities-value", CITY, user="alice:alice-password"), b"\x08Bern\x02")
    create("guarded", **converting())
    put("guarded", [data])
    settle("guarded", 0, 1)
    assert "User:firehose.amazonaws.com needs Describe" in errors(objects("guarded", ERRORS))[data]["lastErrorMessage"]

    grant("firehose.amazonaws.com", "describe")
    put("guarded", [data])
    settle("guarded", 1, 1)
