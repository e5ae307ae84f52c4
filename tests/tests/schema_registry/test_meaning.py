"""Aliases, contexts and a client's tombstones do not change how a stored record is decoded."""

import json
import os
import socket
import subprocess
import uuid

from test_command import SETTING, fail, run, succeed
from test_exact import decoded, refuses, topic
from test_registry_support import (
    ADMIN,
    code,
    create_topic,
    field,
    imported,
    ok,
    page,
    produce,
    read,
    record,
    register,
    request,
)
from test_support import BROKERS, millrace, wait_for
from test_topic import entry

AMOUNT = record("Amount", field("debit"), field("credit"))
SWAPPED = record("Amount", field("credit"), field("debit"))
PAYLOAD = b"\x0a\x00"
TEXT = '{"debit":5,"credit":0}'
NESTED = f'{{"amount":{TEXT}}}'


def referring(name, inner, context=""):
    register(f"{context}{name}.Amount", inner)
    references = [{"name": "Amount", "subject": f"{name}.Amount", "version": 1}]
    return register(f"{context}{name}-value", record("Order", field("amount", "Amount")), references=references)


def test_a_key_and_a_value_may_have_one_id_in_two_contexts():
    create_topic("both")
    assert imported(":.values:both-value", AMOUNT, 1) == imported(":.keys:both-key", SWAPPED, 1) == 1
    produce("both", [dict.fromkeys(("key", "value"), b"\0\0\0\0\1" + PAYLOAD)])
    assert succeed("consume", "both", "--decode").strip() == TEXT

    imported(":.test:both-value", SWAPPED, 1)
    assert "differs between contexts" in run("consume", "both", "--decode").stderr


def test_produce_refuses_an_id_that_consumers_would_misread():
    create_topic("elsewhere")
    register(":.other:Pay", SWAPPED)
    fail("would not find", "produce", "elsewhere", "--value-schema", ":.other:Pay", stdin=TEXT)

    register(":.other:elsewhere-value", SWAPPED)
    succeed("produce", "elsewhere", "--value-schema", ":.other:Pay", stdin=TEXT)
    assert json.loads(succeed("consume", "elsewhere", "--decode")) == json.loads(TEXT)


def test_no_producer_uses_an_id_that_another_context_shadows():
    create_topic("shadowed")
    number = register("shadowed-value", AMOUNT)
    ok("PUT", "/mode/:.shadow:", {"mode": "IMPORT"})
    for subject in ("shadowed-value", "moved-value"):
        register(f":.shadow:{subject}", SWAPPED, id=number)

    create_topic("moved")
    fail("would not find", "produce", "moved", "--value-schema", "shadowed-value", stdin=TEXT)

    ok("DELETE", "/subjects/shadowed-value")
    status, text = page("produce", {"name": "shadowed", "value": TEXT, "encoding": "auto"})
    assert status == 409 and "would not find" in text, text
    assert read("shadowed") == read("moved") == []


def test_a_record_is_undecodable_once_its_context_has_lost_the_schema():
    create_topic("lost")
    register("unrelated-value", SWAPPED)
    number = register(":.lost:lost-value", AMOUNT)
    ok("DELETE", "/subjects/:.lost:lost-value")
    ok("DELETE", "/subjects/:.lost:lost-value?permanent=true")
    decoded("lost", number, [PAYLOAD], "not found")


def test_a_deletion_gives_a_colliding_id_no_other_meaning():
    number = register("unrelated-value", SWAPPED)
    for name in ("raw", "ambiguous"):
        create_topic(name)
        imported(f":.erased:{name}-value", AMOUNT, number)

    key = {"keytype": "SCHEMA", "subject": ":.erased:raw-value", "version": 1, "magic": 1}
    assert produce("_schemas", [entry(key, None)]) == [None]
    marker = f"__ERASED_ID:{number}::.erased:raw-value".encode()
    wait_for("the erased id", lambda: any(marker in it.key() for it in read("_schemas")))
    decoded("raw", number, [PAYLOAD], "not found")

    imported(":.remaining:ambiguous-value", SWAPPED, number)
    ok("DELETE", "/subjects/:.erased:ambiguous-value")
    ok("DELETE", "/subjects/:.erased:ambiguous-value?permanent=true")
    decoded("ambiguous", number, [PAYLOAD], "not found")


def test_a_copy_is_refused_if_its_consumers_would_misread_it():
    create_topic("source")
    imported(":.source:source-value", AMOUNT, register("unrelated-value", SWAPPED))
    succeed("produce", "source", "--value-format", "schema", stdin=TEXT)

    for arguments in (["--dry-run"], []):
        fail("with another schema", "topic", "copy", "source", "copy", *arguments)
    assert "copy" not in ADMIN.list_topics(timeout=30).topics and not os.path.exists("source-copy.offsets")

    ok("PUT", "/config/copy-value", {"alias": "source-value"})
    succeed("topic", "copy", "source", "copy")
    assert succeed("consume", "copy", "--decode").strip() == TEXT

    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        setting = f"schema.registry.url=http://127.0.0.1:{closed.getsockname()[1]}"
        done = millrace("-X", setting, "topic", "copy", "source", "unchecked")
    assert done.returncode == 0 and "warning: cannot check" in done.stderr, done


def test_an_alias_does_not_redirect_a_reference():
    create_topic("alias")
    number = referring("alias", AMOUNT)
    register("renamed", SWAPPED)
    ok("PUT", "/config/alias.Amount", {"alias": "renamed"})
    assert decoded("alias", number, [PAYLOAD]) == [NESTED]


def test_only_the_named_subject_is_deleted():
    register("old", AMOUNT)
    register("new", SWAPPED)
    ok("PUT", "/config/old", {"alias": "new"})

    for arguments in (["--yes"], ["1", "--yes"], ["--dry-run"], ["--permanent", "--yes"]):
        fail("is an alias of 'new'", "schema", "delete", "old", *arguments)
    assert "is an alias of" in page("delete-subject", {"name": "old", "version": ""})[1]

    ok("PUT", "/config/old", {"alias": ""})
    succeed("schema", "delete", "old", "--yes")
    assert ok("GET", "/subjects/new/versions") == [1]


def test_two_versions_of_a_reference_are_refused():
    referring("twice", AMOUNT)
    register("twice.Amount", SWAPPED)
    schema = record("Refund", field("order", "Order"), field("amount", "Amount"))
    order = {"name": "Order", "subject": "twice-value", "version": 1}
    same, other = ([order, {"name": "Amount", "subject": "twice.Amount", "version": it}] for it in (1, 2))
    assert code("POST", "/subjects/refund-value/versions", request(schema, references=other)) == 42201

    create_topic("refund")
    number = register("refund-value", schema, references=same)
    assert decoded("refund", number, [PAYLOAD * 2]) == [f'{{"order":{NESTED},"amount":{TEXT}}}']

    # As an earlier release has stored it.
    stored = {"subject": "stored-value", "version": 1}
    value = {**stored, "id": number + 1, "schema": json.dumps(schema), "references": other, "deleted": False}
    assert produce("_schemas", [entry({"keytype": "SCHEMA", **stored, "magic": 1}, value)]) == [None]
    create_topic("stored")
    decoded("stored", number + 1, [PAYLOAD * 2], "Amount has different definitions")


def test_a_referenced_version_is_not_issued_again():
    referring("gone", AMOUNT)
    produce("_schemas", [entry({"keytype": "SCHEMA", "subject": "gone.Amount", "version": 1, "magic": 1}, None)])
    register("gone.Amount", SWAPPED)
    assert ok("GET", "/subjects/gone.Amount/versions") == [2]


def test_a_guid_with_two_meanings_needs_its_subject():
    create_topic("guid")
    referring("guid", AMOUNT, ":.prod:")
    version = ok("GET", "/subjects/:.prod:guid-value/versions/1")
    register(":.bob:guid.Amount", SWAPPED)
    register(":.bob:own", version["schema"], references=version["references"])

    produce("guid", [{"value": PAYLOAD, "headers": {"__value_schema_id": b"\1" + uuid.UUID(version["guid"]).bytes}}])
    assert succeed("consume", "guid", "--decode").strip() == NESTED
    assert code("GET", f"/schemas/guids/{version['guid']}") == 42205
    found = ok("GET", f"/contexts/.prod/schemas/guids/{version['guid']}")
    assert found["references"][0]["subject"] == ":.prod:guid.Amount"


def test_an_invalid_time_keeps_its_fields():
    minus_one = "ff" * 9 + "01"
    for kind in ("Duration", "Timestamp"):
        imported = f'syntax = "proto3"; import "google/protobuf/{kind.lower()}.proto";'
        number = topic(kind, f"{imported} message M {{ google.protobuf.{kind} it = 1; }}", "PROTOBUF")
        lines = decoded(kind, number, [bytes.fromhex(f"00 0a0d 0801 10{minus_one}")])
        assert lines == ['{"it":{"seconds":1,"nanos":-1}}']


def test_a_simple_name_selects_one_message_or_none():
    messages = "message A { message Top {} message Twice {} } message Top { message Twice {} }"
    topic("names", f'syntax = "proto3"; package p; {messages}', "PROTOBUF")
    command = ("produce", "names", "--value-schema", "names-value", "--value-message")

    fail("p.A.Twice or p.Top.Twice", *command, "Twice", stdin="{}")
    succeed(*command, "Top", stdin="{}")
    assert read("names")[0].value()[5:] == b"\x02\x02"


def test_a_wrapper_cannot_contain_itself():
    schema = 'syntax = "proto3"; package google.protobuf; message StringValue { StringValue value = 1; }'
    topic("loop", schema, "PROTOBUF")
    refuses("loop", '"a"', "differs from the well-known type")


def test_consume_holds_few_expanded_records():
    number = topic("wide", {"type": "array", "items": record("Wide", field("x" * 500, "null"))})
    produce("wide", [{"value": b"\0" + number.to_bytes(4, "big") + b"\x80\x20\0"}] * 120)

    command = [os.environ["MILLRACE"], "-b", BROKERS, "-X", SETTING, "consume", "wide", "--decode"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as consumer:
        assert [len(line) for line in consumer.stdout] == [2048 * 510 + 2] * 120
        peak_kib = os.wait4(consumer.pid, 0)[2].ru_maxrss
    assert peak_kib < 180 << 10
