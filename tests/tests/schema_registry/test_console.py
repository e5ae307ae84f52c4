"""The console's pages for schemas, and records that have one."""

import json
from concurrent.futures import ThreadPoolExecutor

from test_loads_support import Watchdog
from test_registry_support import create_topic, field, ok, page, produce, read, record, register
from test_support import client, millrace

MARKUP = "<img src=x>"


def submit(schema, **more):
    return page("register-schema", {"name": "orders-value", "type": "AVRO", "schema": json.dumps(schema), **more})


def test_versions():
    assert "No subjects" in page("schemas")[1]
    city = field("city", "string", doc=MARKUP)
    assert "The schema is registered" in submit(record("Order", city))[1]

    status, text = submit(record("Order", city, field("amount")), check="on")
    assert status == 409 and "READER_FIELD_MISSING_DEFAULT_VALUE" in text, text
    second = record("Order", city, field("amount", default=0))
    assert "It was not registered" in submit(second, check="on")[1]
    assert ok("GET", "/subjects/orders-value/versions") == [1]

    submit(second, references_of="1")
    assert "orders-value" in page("schemas")[1]
    text = page("schema?name=orders-value&from=1")[1]
    assert '+       "name": "amount"' in text and MARKUP in text, text
    assert "\\n" not in text and 'class="line good"' in text


def test_records():
    create_topic("orders")
    values = [b"\0\0\0\0\1\x08Bern", b"\0\0\0\0\2\x08Oslo\xf2\xc0\x01", b"\0\0\0\0\x09unknown"]
    assert not any(produce("orders", [{"key": (258).to_bytes(8, "big"), "value": it} for it in values]))

    text = page("records?name=orders")[1]
    for part in [
        '"city": "Bern"',
        "Avro, id 1",
        '"amount": 12345',
        "int64</span> 258",
        "Not decoded",
        "|.....unknown|",
    ]:
        assert part in text, (part, text)

    text = page("records?name=orders&q=12345&field=value.amount")[1]
    assert "Oslo" in text and "Bern" not in text
    assert '"city": "Oslo"' in page("record?name=orders&partition=0&offset=1")[1]
    assert "00 00 00 00 02" in page("record?name=orders&partition=0&offset=1&format=hex")[1]


def test_producing_and_exporting_use_the_schema():
    status, text = page("produce", {"name": "orders", "value": '{"town": "Bern"}', "encoding": "auto"})
    assert status == 400 and "does not fit orders-value" in text, text

    text = page("produce", {"name": "orders", "key": "k", "value": '{"city": "it\u0080s"}', "encoding": "auto"})[1]
    assert '"city": "it\\u0080s"' in text and "schema?name=orders-value" in text, text
    assert (read("orders")[-1].key(), read("orders")[-1].value()) == (b"k", b"\0\0\0\0\2\x0ait\xc2\x80s\0")

    exported = page("export-records?name=orders&start=oldest&decoded=on")[1].splitlines()
    stored = page("export-records?name=orders&start=oldest")[1].splitlines()
    assert [json.loads(exported[0])[part] for part in ("key", "value")] == ["258", '{"city":"Bern"}']
    assert json.loads(exported[2])["value"] == json.loads(stored[2])["value"]


def test_a_subject_is_managed():
    page("set-compatibility", {"name": "orders-value", "level": "FULL"})
    assert ok("GET", "/config/orders-value")["compatibilityLevel"] == "FULL"

    page("delete-subject", {"name": "orders-value", "version": "2"})
    assert ok("GET", "/subjects/orders-value/versions") == [1]
    assert "No subjects" in page("delete-subject", {"name": "orders-value", "version": ""})[1]
    assert '"city": "Oslo"' in page("records?name=orders")[1]


def test_a_protobuf_message_is_used_or_refused():
    create_topic("events")
    form = {"name": "events", "value": '{"n": 7}', "encoding": "auto", "message": "B"}
    assert page("produce", form)[0] == 400

    register("events-value", 'syntax = "proto3"; message A {} message B { int32 n = 1; }', "PROTOBUF")
    for change in ({"encoding": "text"}, {"message": "C"}, {"value": "", "tombstone": "on"}):
        assert page("produce", form | change)[0] == 400, change

    page("produce", form)
    assert [it.value()[5:] for it in read("events")] == [b"\x02\x02\x08\x07"]


def test_the_topics_of_services_cause_no_noise():
    client("kinesisvideo").create_stream(StreamName="door")
    assert "may not read" not in page("transactions")[1] + millrace("txn", "list", "--open").stderr
    assert "_schemas" not in page("topics")[1]


def load_of_records_that_expand():
    for name in ("nulls", "small", "plain"):
        create_topic(name)
    register("nulls-value", {"type": "array", "items": "null"})
    register("small-value", 'syntax = "proto3"; message M { repeated I i = 1; } message I { int32 n = 1; }', "PROTOBUF")
    produce("nulls", [{"value": b"\0\0\0\0\1\x80\x9b\xee\x02\0"}] * 400)
    assert not any(produce("small", [{"value": b"\0\0\0\0\2\0" + b"\x0a\x02\x08\x01" * 240_000}] * 2))

    with Watchdog(), ThreadPoolExecutor(4) as pool:
        listings = [pool.submit(page, "records?name=small") for _ in range(4)]
        assert produce("plain", [{"value": b"served"}]) == [None]
        assert all('{"i":[{"n":1}' in listing.result()[1] for listing in listings)
        assert "bytes as JSON" in page("records?name=nulls")[1]
        assert "Searched" in page("records?name=nulls&q=absent&start=oldest")[1]


def load_of_values_that_are_costly_to_check():
    chain = {f"d{n}": {"type": "object", "allOf": [{"$ref": f"#/definitions/d{n + 1}"}]} for n in range(1000)}
    chain["d1000"] = {"properties": {"c": {"$ref": "#/definitions/d0"}}}
    branch = {"type": "object", "properties": {"c": {"$ref": "#"}}}
    schemas = {
        "chain": ({"$ref": "#/definitions/d0", "definitions": chain}, "JSON"),
        "tree": ({"anyOf": [branch, {**branch, "title": "other"}]}, "JSON"),
        "union": (record("A", field("c", ["A", record("B", field("c", ["A", "B"]))])), "AVRO"),
    }

    with Watchdog():
        for name, (schema, kind) in schemas.items():
            create_topic(name)
            register(f"{name}-value", schema, kind)
            status, text = page("produce", {"name": name, "value": '{"c":' * 90 + "1" + "}" * 90, "encoding": "auto"})
            assert status == 400 and f"does not fit {name}-value" in text, text
