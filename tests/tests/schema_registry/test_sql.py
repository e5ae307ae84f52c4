"""`millrace sql` on topics whose records have a schema id."""

import json
from decimal import Decimal

from test_registry_support import URLS, create_topic, field, produce, record, register
from test_samples import (
    EVENTS,
    FIRST,
    avro_message,
    avro_messages,
    decimal,
    event_messages,
    json_messages,
    protobuf_messages,
    send,
)
from test_support import millrace

SCRIPT = """
SELECT id, CAST(price AS STRING) AS price, sold, `until`, code, weight, counts, items, never, note FROM avro;
SELECT * FROM protobuf;
SELECT * FROM `json`;
DESCRIBE unused;
"""


def sql(text, url=URLS[0]):
    return millrace("sql", "-X", f"schema.registry.url={url}", "--bounded", "-o", "json", text)


def rows(text):
    result = sql(text)
    assert result.returncode == 0, result.stderr
    return [json.loads(line, parse_float=Decimal) for line in result.stdout.splitlines()]


def refused(text, part, **options):
    result = sql(text, **options)
    assert result.returncode == 1 and part in result.stderr, result


def test_each_format():
    for topic, messages in [("avro", avro_messages), ("protobuf", protobuf_messages), ("json", json_messages)]:
        create_topic(topic)
        send(topic, messages(topic))
    create_topic("unused")
    register("unused-value", record("Later", field("id"), field("day", {"type": "int", "logicalType": "date"})))

    found = rows(SCRIPT)
    sold = "2026-01-31T08:00:00.123456Z"
    first = {**FIRST, "price": str(FIRST["price"]), "sold": sold, "until": "9999-12-31", "code": "AP8=", "note": None}
    assert found[:2] == [first, {**first, "id": 2**40, "price": "-0.10", "counts": {}, "items": [], "note": "new"}], (
        found
    )
    assert found[2:4] == [{"id": 1, "at": sold, "note": "thé"}, {"id": 0, "at": None, "note": ""}], found
    assert found[4:6] == [
        {"total": 3, "flags": {"a`b, c": True}, "extra": "x", "plain": None},
        {"total": 4, "flags": None, "extra": None, "plain": 1},
    ], found
    assert [(it["name"], it["type"]) for it in found[6:8]] == [("id", "INT"), ("day", "DATE")], found


def errors():
    def framed(number, payload):
        return {"value": b"\0" + number.to_bytes(4, "big") + payload}

    def price(scale):
        return record("Price", field("amount", decimal(9, scale)))

    create_topic("prices")
    cents = register("prices-value", price(2))
    send("prices", [framed(cents, b"\x02\x01"), framed(999, b"unknown")])

    skipping = "SELECT * FROM prices /*+ OPTIONS('json.ignore-parse-errors' = 'true') */"
    refused("SELECT * FROM prices", "Schema 999 not found")
    assert rows(skipping) == [{"amount": Decimal("0.01")}]
    refused("INSERT INTO prices VALUES (1.5)", "has a schema")

    # Records are never skipped for a registry that is down.
    declared = "CREATE TABLE prices (amount DOUBLE);"
    refused(declared + skipping, "cannot reach the schema registry", url="http://127.0.0.1:1")

    # The columns come from the newest 1,000 records.
    create_topic("rescaled")
    mills = register("mills", price(3))
    send("rescaled", [framed(mills, b"\x02\x01"), *[framed(cents, b"\x02\x01")] * 1000])
    refused("SELECT SUM(amount) FROM rescaled", "cannot hold 0.001")

    create_topic("retyped")
    text = avro_message("retyped", record("R", field("b", "string")), {"b": "abcd"})
    send("retyped", [text, *[avro_message("retyped", record("R", field("b", "bytes")), {"b": b"x"})] * 1000])
    refused("SELECT COUNT(b) FROM retyped", "the column b is BYTES")


def values():
    amount = Decimal("1234.567890123456789012")
    payment = record("Payment", field("paid", ["string", record("Money", field("amount", decimal(38, 18)))]))
    row = ["null", record("Row", field("id"))]
    change = record("Envelope", field("before", row), field("after", ["null", "Row"]), field("op", "string"))
    topics = {
        "events": event_messages("events"),
        "payments": [avro_message("payments", payment, {"paid": {"amount": amount}})],
        "words": [avro_message("words", "string", "hello")],
        "changes": [avro_message("changes", change, {"before": None, "after": {"id": 5}, "op": "c"})],
    }
    for topic, messages in topics.items():
        create_topic(topic)
        send(topic, messages)

    found = rows("SELECT * FROM events; SELECT * FROM payments; SELECT * FROM words")
    assert found == [*EVENTS, {"paid": f'{{"amount":{amount}}}'}, {"payload": '"hello"'}], found

    # Flink does not read changes in the batch mode of --bounded.
    options = "'format' = 'debezium-json', 'scan.bounded.mode' = 'latest-offset'"
    script = f"CREATE TABLE changes (id INT) WITH ({options}); SELECT * FROM changes"
    result = millrace("sql", "-X", f"schema.registry.url={URLS[0]}", "-o", "json", script)
    assert result.stdout.splitlines() == ['{"id":5}'], result

    send("changes", [{"value": b"\0\0\0\x03\xe7unknown"}])
    script += " /*+ OPTIONS('debezium-json.ignore-parse-errors' = 'true') */"
    result = millrace("sql", "-X", f"schema.registry.url={URLS[0]}", "-o", "json", script)
    assert result.returncode == 0 and result.stdout.splitlines() == ['{"id":5}'], result


def labels_have_columns():
    nested = "message Paid { string who = 1; } message Shipped { string carrier = 1; }"
    schema = f'syntax = "proto3"; message M {{ map<string, string> tags = 1; repeated Paid all = 2; {nested} }}'
    for topic, payloads in [("either", ["040002 0a0178", "040002"]), ("newer", ["00 1202 1807 2001"])]:
        create_topic(topic)
        prefix = b"\0" + register(f"{topic}-value", schema, "PROTOBUF").to_bytes(4, "big")
        assert not any(produce(topic, [{"value": prefix + bytes.fromhex(it)} for it in payloads]))

    assert rows("SELECT * FROM either; SELECT `all`, `@unknown` FROM newer;") == [
        {"carrier": "x", "@ambiguous": '["M.Shipped","M.Paid"]'},
        {"carrier": "", "@ambiguous": '["M.Shipped","M.Paid"]'},
        {"all": [{"who": "", "@unknown": '{"3":[7]}'}], "@unknown": '{"4":[1]}'},
    ]
