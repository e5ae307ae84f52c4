"""`produce` stores its input exactly or refuses it, and `consume --decode` hides nothing. Others' libraries decide."""

import base64
import io
import json
import math
import random
import struct
from datetime import date
from decimal import Decimal

import fastavro
from google.protobuf import (
    any_pb2,
    descriptor_pb2,
    descriptor_pool,
    duration_pb2,
    json_format,
    message_factory,
    struct_pb2,
    timestamp_pb2,
    wrappers_pb2,
)
from test_command import fail, run, succeed
from test_registry_support import create_topic, field, ok, produce, read, record, register

DECIMAL = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
DATE = {"type": "int", "logicalType": "date"}
IMPORTS = "".join(f'import "google/protobuf/{name}.proto";' for name in ("any", "struct", "timestamp", "wrappers"))


def topic(name, schema, *kind):
    create_topic(name)
    return register(f"{name}-value", schema, *kind)


def decoded(name, number, payloads, warning=""):
    errors = produce(name, [{"value": b"\0" + number.to_bytes(4, "big") + payload} for payload in payloads])
    assert not any(errors), errors

    done = run("consume", name, "--decode")
    assert done.returncode == 0 and warning in done.stderr and bool(warning) == bool(done.stderr), done
    return done.stdout.splitlines()


def encoded(name, lines):
    succeed("produce", name, "--value-format", "schema", stdin="\n".join(lines))
    return [message.value()[5:] for message in read(name)[-len(lines) :]]


def refuses(name, line, part):
    fail(part, "produce", name, "--value-format", "schema", stdin=line)


def avro(schema, value):
    out = io.BytesIO()
    fastavro.schemaless_writer(out, schema, value)
    return out.getvalue()


def message_topic(name, fields):
    """Returns the schema's id, and Protobuf's own class of its message."""
    number = topic(name, f'syntax = "proto3"; package {name}; {IMPORTS} message M {{ {fields} }}', "PROTOBUF")
    serialized = base64.b64decode(ok("GET", f"/schemas/ids/{number}?format=serialized")["schema"])

    pool = descriptor_pool.DescriptorPool()
    for module in (any_pb2, struct_pb2, timestamp_pb2, wrappers_pb2):
        pool.AddSerializedFile(module.DESCRIPTOR.serialized_pb)
    return number, message_factory.GetMessageClass(pool.AddSerializedFile(serialized).message_types_by_name["M"])


def test_a_value_takes_the_branch_that_holds_it_exactly():
    cases = [
        (["bytes", "string"], "paid"),
        (["double", "long"], 9007199254740993),
        (["null", DECIMAL, "string"], "007"),
        (["null", "double", "string"], "NaN"),
        (["int", "float"], 16777217.0),
        (["null", {"type": "map", "values": "long"}, "long", "double"], {"long": 1}),
    ]
    schema = record("Exact", *(field(f"f{index}", kind) for index, (kind, _) in enumerate(cases)))
    value = {f"f{index}": given for index, (_, given) in enumerate(cases)}
    topic("exact", schema)

    [stored] = encoded("exact", [json.dumps(value)])
    assert fastavro.schemaless_reader(io.BytesIO(stored), schema) == value


def test_what_a_type_cannot_hold_is_refused_by_name():
    cases = [
        ("float", "1e39"),
        ("double", "1e999"),
        ("float", "1e-60"),
        ("float", "16777217.00"),
        ("float", "1.6777217e7"),
        ("int", "1200.5"),
        ("double", "9007199254740993"),
        ({"type": "long", "logicalType": "local-timestamp-millis"}, '"2026-01-31T08:00:00+05:00"'),
        ({"type": "int", "logicalType": "time-millis"}, '"08:00:00+05:00"'),
        ({"type": "int", "logicalType": "time-millis"}, '"2026-01-31T08:00:00"'),
        ({"type": "long", "logicalType": "timestamp-millis"}, '"2016-12-31T23:59:60Z"'),
        (DATE, '"2026-01-31T08:00:00"'),
        ({"type": "string", "logicalType": "uuid"}, '"not a uuid"'),
    ]
    fields = [field(f"f{index}", ["null", kind], default=None) for index, (kind, _) in enumerate(cases)]
    topic("lossy", record("Lossy", *fields))

    for index, (_, text) in enumerate(cases):
        refuses("lossy", f'{{"f{index}": {text}}}', f"f{index}: expected")


def test_avro_unions_return_to_the_same_bytes():
    rng = random.Random(1)
    fields = []
    samples = {}
    for index in range(60):
        branches = [
            ("null", [None]),
            rng.choice([("int", [0, -7]), (DATE, [date(2026, 1, 31)])]),
            ("long", [7, 2**53 + 1]),
            ("float", [0.1, 1.0, math.inf]),
            ("double", [0.1, 1.0, 1e300, -math.inf]),
            rng.choice([("bytes", [b"", b"\xa5\xa8\x9d"]), (DECIMAL, [Decimal("7.00")])]),
            ("string", ["paid", "007", "Infinity", "2026-01-31", ""]),
            ({"type": "enum", "name": f"E{index}", "symbols": ["paid"]}, ["paid"]),
            ({"type": "map", "values": "string"}, [{}, {"bytes": "paid"}, {"string": "x"}, {"map": "x"}]),
        ]
        chosen = rng.sample(branches, rng.randint(2, 6))
        fields.append(field(f"f{index}", [kind for kind, _ in chosen]))
        samples[index] = [avro("int", at) + avro(kind, it) for at, (kind, values) in enumerate(chosen) for it in values]

    payloads = [b"".join(rng.choice(each) for each in samples.values()) for _ in range(100)]
    lines = decoded("unions", topic("unions", record("Unions", *fields)), payloads)
    assert encoded("unions", lines) == payloads


def test_protobuf_json_means_the_same_to_its_library():
    number, kind = message_topic(
        "seeded",
        """map<string, int32> counts = 1; map<sint64, M> children = 2; repeated double reals = 3; uint64 big = 4;
        google.protobuf.DoubleValue wrapped = 5; google.protobuf.Struct extra = 6; google.protobuf.Timestamp at = 7;
        repeated google.protobuf.Any packed = 8; optional float small = 9; bytes raw = 10;""",
    )
    rng = random.Random(2)

    def sample(depth):
        message = kind(big=rng.getrandbits(64), small=rng.choice([0, rng.random()]), raw=rng.randbytes(4))
        message.counts.update({key: rng.randint(-2, 2) for key in rng.sample(["", "a", "b", "[", "é"], 4)})
        message.reals.append(struct.unpack("<d", rng.randbytes(7) + b"\x41")[0])
        message.wrapped.value = rng.choice([0, 0.1, math.inf, -math.inf])
        message.extra.update({"list": [None, 1.5, "x", {}], "flag": False})
        message.at.FromMicroseconds(rng.getrandbits(50))
        message.packed.add().Pack(rng.choice([message.wrapped, message.at, kind(big=1)]))
        for key in rng.sample(range(-3, 3), depth):
            message.children[key].CopyFrom(sample(depth - 1))
        return message

    messages = [sample(2) for _ in range(30)]
    lines = decoded("seeded", number, [b"\0" + message.SerializeToString() for message in messages])
    assert [json_format.Parse(line, kind(), descriptor_pool=kind.DESCRIPTOR.file.pool) for line in lines] == messages
    assert [kind.FromString(payload[1:]) for payload in encoded("seeded", lines)] == messages


def test_equal_maps_have_equal_bytes():
    message_topic("maps", "map<string, int32> counts = 1; google.protobuf.Any packed = 2;")
    counts = {"counts": dict.fromkeys("abcdef", 1)}
    assert len(set(encoded("maps", [json.dumps({**counts, "packed": {"@type": "/maps.M", **counts}})] * 8))) == 1


def test_the_option_packed_decides_the_bytes():
    for syntax, packed, expected in [("proto3", "false", "00 0801 0802"), ("proto2", "true", "00 0a02 0102")]:
        topic(syntax, f'syntax = "{syntax}"; message M {{ repeated int32 n = 1 [packed = {packed}]; }}', "PROTOBUF")
        assert encoded(syntax, ['{"n": [1, 2]}']) == [bytes.fromhex(expected)]


def limits_end_the_validation_of_a_json_schema():
    links = {f"d{n}": {"anyOf": [{"$ref": f"#/definitions/d{n + 1}"}] * 2} for n in range(50)}
    schema = {"definitions": {**links, "d50": {"type": "string"}}, "$ref": "#/definitions/d0"}
    topic("doubling", json.dumps(schema), "JSON")
    refuses("doubling", "1", "was not checked within")


def test_a_required_field_is_required():
    message = "message M { required string id = 9; repeated M more = 2; extensions 5; }"
    topic("required", f'syntax = "proto2"; {message} extend M {{ optional M extra = 5; }}', "PROTOBUF")
    assert encoded("required", ['{"id": "", "[extra]": {"id": ""}}']) == [bytes.fromhex("00 2a02 4a00 4a00")]

    refuses("required", '{"id": "", "[extra]": {}}', "[extra]: the required field id")
    refuses("required", "{}", "the required field id")
    refuses("required", '{"id": "", "more": [{}]}', "more: the required field id")


def test_what_protobuf_json_cannot_express_is_shown_beside_the_rest():
    number, kind = message_topic("partial", "repeated google.protobuf.Any all = 1; google.protobuf.Timestamp at = 2;")
    message = kind(all=[{}, {"type_url": "/other.M", "value": b"\x08\x01"}], at={"seconds": 2**40})
    message.all.add().Pack(duration_pb2.Duration(seconds=3))

    [line] = decoded("partial", number, [b"\0" + message.SerializeToString() + b"\x18\x07\x22\x01n"])
    assert json.loads(line) == {
        "all": [{}, {"type_url": "/other.M", "value": "CAE="}, {"@type": message.all[2].type_url, "value": "3s"}],
        "at": {"seconds": 2**40, "nanos": 0},
        "@unknown": {"3": [7], "4": ["bg=="]},
    }
    refuses("partial", '{"@unknown": {"3": [7]}}', "@unknown")


def test_a_message_index_selects_no_map_entry_and_hides_no_field():
    paid = "message Paid { string who = 1; string note = 2; int64 cents = 3; }"
    nested = f"{paid} message Shipped {{ string carrier = 1; }}"
    tags = "map<string, string> tags = 1;"

    whole = '{"who":"ann","note":"n","cents":1250}'

    as_text, kind = message_topic("text", tags + nested)
    payload = kind.Paid(who="ann", note="n", cents=1250).SerializeToString()

    # protoc puts the entry where its field is, and a serializer registers that descriptor.
    file = descriptor_pb2.FileDescriptorProto.FromString(kind.DESCRIPTOR.file.serialized_pb)
    file.message_type[0].nested_type.sort(key=lambda it: not it.options.map_entry)
    compiled = topic("compiled", base64.b64encode(file.SerializeToString()).decode(), "PROTOBUF")

    for name, number, warning in [("compiled", compiled, ""), ("text", as_text, "may also be text.M.Shipped")]:
        lines = decoded(name, number, [b"\x04\x00" + index + payload for index in (b"\x00", b"\x02")], warning)
        assert lines == [whole, whole], lines

    create_topic("both")
    assert decoded("both", as_text, [b"\x04\x00\x02\x0a\x03dhl"], "may also be text.M.Paid") == ['{"carrier":"dhl"}']


def test_messages_inside_any_count_as_levels():
    number, kind = message_topic("deep", "google.protobuf.Any inner = 1;")
    payload = b""
    for _ in range(5000):
        payload = kind(inner={"type_url": "/deep.M", "value": payload}).SerializeToString()

    produce("deep", [{"value": b"\0" + number.to_bytes(4, "big") + b"\0" + payload}])
    fail("more than 100 levels", "consume", "deep", "--value-format", "schema")


def test_the_last_field_counts_towards_the_size_limit():
    number, kind = message_topic("escaped", "string text = 1;")
    value = b"\0" + number.to_bytes(4, "big") + b"\0" + kind(text="\x01" * 3_000_000).SerializeToString()
    create_topic("large", max_message_bytes="4000000")

    assert produce("large", [{"value": value}], **{"message.max.bytes": 4_000_000}) == [None]
    fail("bytes as JSON", "consume", "large", "--value-format", "schema")


def test_protobuf_numbers_are_exact_or_refused_by_name():
    fields = "int64 n = 1; float f = 2; double d = 3; map<string, M> m = 4; google.protobuf.Value v = 5;"
    _, kind = message_topic("numbers", fields + "google.protobuf.Timestamp t = 6; google.protobuf.FloatValue w = 7;")

    [stored] = encoded("numbers", ['{"n": 9007199254740993.0, "d": -0.0, "f": 0.1}\n\n'])
    assert stored[1:] == kind(n=2**53 + 1, d=-0.0, f=0.1).SerializeToString()
    for name, value in [
        ("f", "1e-60"),
        ("f", '"1e39"'),
        ("d", "9007199254740993"),
        ("n", "1.5"),
        ("n", "true"),
        ("m", '{"k": {"w": 16777217}}'),
        ("v", "[9007199254740993]"),
        ("t", '"2016-12-31T23:59:60Z"'),
    ]:
        refuses("numbers", f'{{"{name}": {value}}}', f"value: {name}: ")


def test_concatenated_messages_merge_as_in_protobufs_library():
    kinds = ["int32", "sint32", "sint64", "uint32", "fixed32", "fixed64", "sfixed32", "sfixed64"]
    fields = "".join(f"{it} one_{it} = {n}; repeated {it} all_{it} = {n + 20};" for n, it in enumerate(kinds, 10))
    number, kind = message_topic("merged", fields + "M inner = 1; oneof o { M a = 2; bool b = 3; } map<bool, M> m = 4;")
    rng = random.Random(3)

    def sample(depth):
        name = rng.choice(kinds)
        value = rng.randint(0 if name[0] in "uf" else -(2**31), 2**31 - 1)
        members = {f"one_{name}": value, f"all_{name}": [value, 0]}
        if depth:
            inner = sample(depth - 1)
            members |= rng.choice([{"inner": inner}, {"a": inner}, {"b": False}, {"m": {rng.random() < 0.5: inner}}])
        return kind(**members)

    payloads = [b"".join(sample(3).SerializeToString() for _ in range(6)) for _ in range(100)]
    lines = decoded("merged", number, [b"\0" + it for it in payloads])
    assert [json_format.Parse(line, kind()) for line in lines] == [kind.FromString(it) for it in payloads]
    assert [kind.FromString(it[1:]) for it in encoded("merged", lines)] == [kind.FromString(it) for it in payloads]


def test_a_group_stays_behind_the_messages_before_it():
    nested = "message A { optional string a = 1; } optional group G = 2 { optional string g = 1; }"
    number = topic("groups", f'syntax = "proto2"; message O {{ {nested} }}', "PROTOBUF")

    stored = ok("GET", f"/schemas/ids/{number}")["schema"]
    assert stored.index("message A") < stored.index("group G")
    payloads = [b"\x04\0\0\x0a\x01x", b"\0\x13\x0a\x01y\x14"]
    assert decoded("groups", number, payloads) == ['{"a":"x"}', '{"g":{"g":"y"}}']


def test_an_any_takes_its_type_from_another_subject_unless_subjects_disagree():
    number, kind = message_topic("envelope", "google.protobuf.Any event = 1; google.protobuf.Value v = 2;")
    register("events", 'syntax = "proto3"; package shop; message Paid { int32 cents = 1; }', "PROTOBUF")
    event = {"type_url": "type.googleapis.com/shop.Paid", "value": b"\x08\x07"}

    # KafkaJS's serializer writes no message index.
    payload = kind(event=event, v={"number_value": math.nan}).SerializeToString()
    expected = {"event": {"@type": event["type_url"], "cents": 7}, "v": {"@number": "NaN"}}
    assert list(map(json.loads, decoded("envelope", number, [b"\0" + payload, payload]))) == [expected] * 2

    register("a-stranger", 'syntax = "proto3"; package shop; message Paid { int32 refund = 1; }', "PROTOBUF")
    assert json.loads(decoded("envelope", number, [])[0])["event"]["value"] == "CAc="


def test_eight_bytes_with_a_known_id_are_not_silently_an_integer():
    decoded("short", topic("short", record("Short", field("n"))), [b"\xe4\xe4\xe4"], "is not decoded")

    create_topic("longs")
    assert decoded("longs", 99_999, [bytes(3)]) == [str(99_999 << 24)]


def test_an_integer_that_fits_the_schema_of_another_topic_is_ambiguous():
    payload = b"\x80\x80\x01"
    number = topic("counted", record("Counted", field("n")))
    assert decoded("counted", number, [payload]) == ['{"n":8192}']

    create_topic("counters")
    decoded("counters", number, [payload], f"may be the int64 {(number << 24) + int.from_bytes(payload)}")

    create_topic("sharing")
    assert register("sharing-value", record("Counted", field("n"))) == number
    assert decoded("sharing", number, [payload]) == ['{"n":8192}']


def test_integer_keys_leave_the_lookups_of_values():
    numbers = [topic("daily", record("Day", field("n"))), register("daily-value", record("Day", field("m", default=0)))]
    values = [b"\0" + numbers[day // 25].to_bytes(4, "big") + b"\x80\x80\x01" for day in range(50)]
    keys = [(1_700_000_000_000 + day * 86_400_000).to_bytes(8, "big") for day in range(50)]
    assert not any(produce("daily", [{"key": key, "value": value} for key, value in zip(keys, values, strict=True)]))

    assert run("consume", "daily", "--decode").stdout.splitlines() == ['{"n":8192}'] * 25 + ['{"m":8192}'] * 25


def test_a_map_entry_has_the_bytes_of_the_library():
    _, kind = message_topic("entries", "map<string, int32> a = 1; map<int32, string> b = 2;")
    expected = [b"\0" + kind(**fields).SerializeToString() for fields in ({"a": {"x": 0}}, {"b": {0: ""}})]
    assert encoded("entries", ['{"a":{"x":0}}', '{"b":{"0":""}}']) == expected


def test_a_schema_that_requires_encryption_is_refused():
    create_topic("people")
    rules = {"domainRules": [{"name": "hide", "type": "ENCRYPT", "tags": ["PII"]}]}
    ok("POST", "/subjects/people-value/versions", {"schema": json.dumps(record("P", field("n"))), "ruleSet": rules})

    done = run("produce", "people", "--value-format", "schema", stdin='{"n":1}')
    assert done.returncode == 1 and "ENCRYPT" in done.stderr, done


def test_reals_and_raw_fields_return_to_the_same_bytes():
    fields = "repeated float f = 1; repeated double d = 2; google.protobuf.DoubleValue w = 3; double one = 4;"
    number, kind = message_topic(
        "bits", fields + "repeated google.protobuf.Any a = 5; google.protobuf.Timestamp t = 6;"
    )
    rng = random.Random(4)

    message = kind(w={"value": -0.0}, a=[{}, {"type_url": "/other.N", "value": b"\x08"}])
    message.f.extend(
        filter(math.isfinite, struct.unpack("<5002f", bytes.fromhex("fd43ae15 ffff7f7f") + rng.randbytes(20_000)))
    )
    message.d.extend(filter(math.isfinite, struct.unpack("<5000d", rng.randbytes(40_000))))
    message.a.add().Pack(kind(one=-0.0))

    payloads = [b"\0" + message.SerializeToString()]
    assert encoded("bits", decoded("bits", number, payloads)) == payloads
    refuses("bits", '{"t": {"nanos": -1}}', "t: expected")
    refuses("bits", '{"a": [{"@type": "/google.protobuf.Value"}]}', "a: expected")


def test_no_member_is_dropped():
    message_topic("twice", "int32 a_b = 1; map<int32, int32> m = 2; M inner = 3; oneof o { int32 x = 4; int32 y = 5; }")
    refuses("twice", '{"inner": {"a_b": 1, "aB": 2}}', "inner: aB: another member")
    refuses("twice", '{"m": {"1": 1, "01": 2}}', "m: 01: another member")
    refuses("twice", '{"x": 0, "y": 0}', "y: another field")

    topic("repeated", {"type": "map", "values": "int"})
    refuses("repeated", '{"a": 1, "a": 2}', "a: the member is repeated")

    renamed = 'optional int32 id = 1 [json_name = "oldId"]; optional int32 new_id = 2 [json_name = "id"];'
    topic("renamed", f'syntax = "proto2"; message M {{ {renamed} }}', "PROTOBUF")
    refuses("renamed", '{"id": 5}', "id names two fields; write oldId or new_id")

    topic("closed", 'syntax = "proto2"; message M { required E e = 1; } enum E { A = 0; }', "PROTOBUF")
    refuses("closed", '{"e": 7}', "e: expected E")


def test_subjects_must_agree_on_all_that_an_any_contains():
    number, kind = message_topic("ledger", "google.protobuf.Any event = 1;")
    for name in ("debit", "credit"):
        register(
            name, f'syntax = "proto3"; message Pay {{ Sum s = 1; }} message Sum {{ int32 {name} = 1; }}', "PROTOBUF"
        )

    [line] = decoded(
        "ledger", number, [b"\0" + kind(event={"type_url": "/Pay", "value": b"\x0a\0"}).SerializeToString()]
    )
    assert json.loads(line) == {"event": {"type_url": "/Pay", "value": "CgA="}}
