"""The loads of mappings, lease tables and decoders stay below the watchdog's cap while another user is served."""

import base64
import json
import threading
from concurrent.futures import ThreadPoolExecutor
from urllib.request import Request, urlopen

import test_lease_tables_support as tables
from test_lambda_support import Function, create, put, stream
from test_loads import assert_served
from test_loads_support import MIB, Watchdog
from test_secured_support import CONSOLE, admin, aws, error_code, sign_in
from test_support import wait_for

PROTO = 'syntax = "proto3"; import "google/protobuf/any.proto";'

for resource in ("topic own", "group own", "group __lambda.own"):
    admin(f"acl add IAM:bob all {resource}")


def register(topic, schema, kind):
    login = base64.b64encode(b"admin:admin-password").decode()
    headers = {"Content-Type": "application/json", "Authorization": f"Basic {login}"}
    body = json.dumps({"schema": schema, "schemaType": kind}).encode()
    with urlopen(Request(f"http://127.0.0.1:4081/subjects/{topic}-value/versions", body, headers)) as response:
        return b"\0" + json.load(response)["id"].to_bytes(4)


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def delimited(number, data):
    return bytes([number << 3 | 2]) + varint(len(data)) + data


def test_slow_functions():
    released = threading.Event()
    stream("backlog", shards=6)
    for key in range(40):
        put("backlog", *["x" * 100_000] * 10, key=str(key))

    with Watchdog(128 * MIB):
        slow = [Function(f"slow{n}", lambda _: released.wait(120)) for n in range(5)]
        uuids = [create("backlog", aws("admin", "lambda"), FunctionName=f"slow{n}") for n in range(5)]
        wait_for("the invocations", lambda: sum(len(it.events) for it in slow) >= 5)

        stream("own", "y" * 100_000)
        other = Function("own")
        create("own", aws("bob", "lambda"))
        other.receives("y" * 100_000)

    for uuid in uuids:
        aws("admin", "lambda").delete_event_source_mapping(UUID=uuid)
    released.set()


def test_full_lease_tables():
    def fits(client, table, key):
        item = {"leaseKey": {"S": str(key)}, "data": {"S": "x" * 390_000}}
        return error_code(client.put_item, TableName=table, Item=item) is None

    heavy, other = aws("admin", "dynamodb"), aws("bob", "dynamodb")
    with Watchdog(96 * MIB):
        for table in ("first", "second", "third", "fourth"):
            tables.create(table, heavy)
            assert not all(fits(heavy, table, key) for key in range(100))

        tables.create("own", other)
        assert fits(other, "own", 0)


def test_records_that_expand_in_the_console():
    def page(query):
        request = Request(f"http://{CONSOLE.netloc}/console/records?{query}", headers={"Cookie": cookie})
        with urlopen(request) as response:
            return response.read().decode()

    cookie = sign_in("admin")
    deep = delimited(2, bytes(900_000))
    for _ in range(400):
        deep = delimited(1, delimited(1, b"/E") + delimited(2, deep))

    prefix = register("deep", PROTO + "message E { google.protobuf.Any inner = 1; bytes data = 2; }", "PROTOBUF")
    stream("deep", prefix + b"\0" + deep)
    prefix = register("many", PROTO + "message M { repeated M all = 1; int32 n = 2; }", "PROTOBUF")
    stream("many", *[prefix + b"\0" + delimited(1, b"\x10\x01") * 250_000] * 4)
    prefix = register("nulls", '{"type": "array", "items": "null"}', "AVRO")
    stream("nulls", *[prefix + varint(6_000_000) + b"\0"] * 400)

    with Watchdog(128 * MIB), ThreadPoolExecutor(8) as pool:
        assert "more than 100 levels" in page("name=deep")
        pages = pool.map(page, ["name=many"] * 8 + ["name=nulls&q=absent"])
        assert_served()
        assert ["Protobuf, id" in it for it in pages] == [True] * 8 + [False]
