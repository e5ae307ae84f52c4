"""Compatibility levels. The rules of each format are tables in `broker/services/schema-formats`."""

from itertools import count

from test_registry_support import call, code, field, ok, record, register, request

SUBJECTS = (f"s{number}" for number in count())


def accepts(level, history, schema, kind="AVRO"):
    subject = next(SUBJECTS)
    ok("PUT", f"/config/{subject}", {"compatibility": "NONE"})
    for earlier in history:
        register(subject, earlier, kind)
    ok("PUT", f"/config/{subject}", {"compatibility": level})

    checked = ok("POST", f"/compatibility/subjects/{subject}/versions?verbose=true", request(schema, kind))
    status, body = call("POST", f"/subjects/{subject}/versions", request(schema, kind))
    assert status == (200 if checked["is_compatible"] else 409), body
    assert bool(checked.get("messages")) != checked["is_compatible"]
    return checked["is_compatible"]


def directions(old, new, kind):
    return [level for level in ("BACKWARD", "FORWARD") if accepts(level, [old], new, kind)]


def test_levels():
    empty = record("R")
    optional = record("R", field("a", default=0))
    required = record("R", field("a"))
    text = record("R", field("a", "string", default=""))

    assert directions(empty, required, "AVRO") == ["FORWARD"]
    assert directions(required, empty, "AVRO") == ["BACKWARD"]
    assert accepts("FULL", [empty], optional)
    assert not accepts("FULL", [empty], required)
    assert accepts("NONE", [required], text)
    for level in ("BACKWARD", "FORWARD", "FULL"):
        assert accepts(level, [optional, empty], text)
        assert not accepts(f"{level}_TRANSITIVE", [optional, empty], text)


def test_a_refusal_names_the_field():
    register("reason", record("R"))
    _, body = call("POST", "/subjects/reason/versions", request(record("R", field("amount"))))
    assert "READER_FIELD_MISSING_DEFAULT_VALUE" in body["message"] and "amount" in body["message"], body


def test_each_format_is_compared():
    message = 'syntax = "proto3"; message M {}'
    assert directions(message, f"{message} message N {{}}", "PROTOBUF") == ["BACKWARD"]
    assert directions({"type": "number"}, {"type": "integer"}, "JSON") == ["FORWARD"]


def test_avro_that_javas_parser_accepts():
    color = {"type": "enum", "name": "Color", "symbols": ["RED"]}
    register("repeated", record("R", field("a", color), field("b", color)))
    assert (
        code("POST", "/subjects/x/versions", request(record("R", field("a", color), field("b", record("Color")))))
        == 42201
    )

    # Java's reader fails on such a default, so it does not make a new field compatible.
    loose = record("R", field("a", ["null", color], default="null"))
    assert directions(record("R"), loose, "AVRO") == ["FORWARD"]
