"""What consumers other than the Java KCL need of a table: sort keys, document paths, functions and projections."""

import boto3
from boto3.dynamodb.conditions import Attr, Key
from test_lease_tables_support import FAILED, INVALID, create
from test_support import control, fails

KEY = {"leaseKey": "a"}
ITEM = KEY | {"n": 5, "text": "abc", "none": None, "set": {"x", "y"}, "map": {"list": [0, 1, 2, 3], "in": {"v": 1}}}
tables = boto3.resource("dynamodb")


def table_with_item(name):
    create(name)
    tables.Table(name).put_item(Item=ITEM)
    return tables.Table(name)


def test_decoded_items_have_a_limit():
    def double(key):
        table.update_item(Key=key, UpdateExpression="SET maps = list_append(maps, maps)")

    table = table_with_item("trees")
    keys = [{"leaseKey": name} for name in "abcd"]
    for key in keys:
        table.put_item(Item=key | {"maps": [{"a": True}] * 1000})
        for _ in range(3):
            double(key)
    with fails(INVALID, "use fewer maps"):
        double(KEY)

    check = {"TableName": "trees", "ConditionExpression": "attribute_exists(maps)"}
    with fails(INVALID, "use fewer maps"):
        tables.meta.client.transact_write_items(TransactItems=[{"ConditionCheck": check | {"Key": it}} for it in keys])
    assert [len(item["maps"]) for item in table.scan()["Items"]] == [8000] * 4


def test_conditions():
    table = table_with_item("conditions")
    for holds, does_not in [
        (Attr("n").is_in([4, 5]), Attr("n").is_in(["5", 6])),
        (Attr("n").between(5, 6), Attr("n").between(1, 4)),
        (Attr("none").attribute_type("NULL"), Attr("absent").attribute_type("NULL")),
        (Attr("text").begins_with("ab"), Attr("text").begins_with("b")),
        (Attr("set").contains("x") & Attr("map.list").contains(3), Attr("text").contains("ac")),
        (Attr("map.list").size().eq(4), Attr("text").size().gt(3)),
        (Attr("map.list[1]").eq(Attr("map.in.v")), Attr("map.list[4]").exists()),
        (Attr("map.absent.v").ne(1), Attr("text.v").lt(1)),
    ]:
        table.put_item(Item=ITEM, ConditionExpression=holds)
        with fails(FAILED):
            table.put_item(Item=ITEM, ConditionExpression=does_not)
        assert [table.scan(FilterExpression=it)["Count"] for it in (holds, does_not)] == [1, 0]


def test_an_update_reads_the_item_as_it_was():
    table = table_with_item("updates")
    table.update_item(
        Key=KEY,
        UpdateExpression="SET n = n - :one, was = n, map.in.v = if_not_exists(map.in.v, :l), map.list[9] = :one,"
        " longer = list_append(if_not_exists(absent, :l), map.list) REMOVE map.list[0], map.list[2], map.list[4]"
        " DELETE #s :x ADD map.in.w :one",
        ExpressionAttributeNames={"#s": "set"},
        ExpressionAttributeValues={":one": 1, ":l": [9], ":x": {"x"}},
    )
    changed = {"n": 4, "was": 5, "set": {"y"}, "longer": [9, 0, 1, 2, 3]}
    assert table.get_item(Key=KEY)["Item"] == ITEM | changed | {"map": {"list": [1, 3, 1], "in": {"v": 1, "w": 1}}}


def test_an_update_cannot_multiply_or_nest_without_end():
    table = table_with_item("growth")
    with fails(INVALID, "Nesting Levels"):
        for _ in range(40):
            table.update_item(Key=KEY, UpdateExpression="SET map.again = map")

    table.put_item(Item=KEY | {"b": "x" * 300_000})
    with fails(INVALID, "409600 bytes"):
        table.update_item(Key=KEY, UpdateExpression="SET " + ",".join(f"c{n}=b" for n in range(500)))


def test_projections():
    table = table_with_item("projections")
    wanted = {
        "ProjectionExpression": "#t, map.list[3], map.list[1], absent.x",
        "ExpressionAttributeNames": {"#t": "text"},
    }
    expected = {"text": "abc", "map": {"list": [1, 3]}}

    assert table.get_item(Key=KEY, **wanted)["Item"] == expected
    assert table.scan(Select="SPECIFIC_ATTRIBUTES", **wanted)["Items"] == [expected]
    with fails(INVALID, "overlap"):
        table.scan(ProjectionExpression="map, map.list")


def test_sort_keys_survive_a_restart():
    def query(condition, **members):
        pages = table.meta.client.get_paginator("query")
        found = pages.paginate(TableName="sorted", KeyConditionExpression=condition, Limit=2, **members)
        return [item["shard"] for page in found for item in page["Items"]]

    schema = [{"AttributeName": "stream", "KeyType": "HASH"}, {"AttributeName": "shard", "KeyType": "RANGE"}]
    attributes = [{"AttributeName": it["AttributeName"], "AttributeType": "S"} for it in schema]
    create("sorted", KeySchema=schema, AttributeDefinitions=attributes, SSESpecification={"Enabled": True})
    table = tables.Table("sorted")
    shards = ["\0", "\0\0a", "a", "ab", "b"]
    for stream in ("s", "s\0", "s\0\0", "sa"):
        for shard in reversed(shards):
            table.put_item(Item={"stream": stream, "shard": shard})
    control("kill", 1)
    control("start", 1)

    assert (table.key_schema, table.item_count, table.sse_description["Status"]) == (schema, 20, "ENABLED")
    assert query(Key("stream").eq("s")) == shards
    assert query(Key("stream").eq("s\0"), ScanIndexForward=False) == shards[::-1]
    assert query(Key("stream").eq("s") & Key("shard").begins_with("a")) == ["a", "ab"]
    assert query(Key("shard").between("ab", "b") & Key("stream").eq("s")) == ["ab", "b"]
    with fails(INVALID, "key schema element"):
        query(Key("stream").eq("s") & Key("other").eq("a"))
    with fails(INVALID, "does not match the schema"):
        table.get_item(Key={"stream": "s"})
    with fails(INVALID, "part of the key"):
        table.update_item(Key={"stream": "s", "shard": "a"}, UpdateExpression="REMOVE shard")
