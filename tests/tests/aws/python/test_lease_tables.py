"""The operations of DynamoDB that the KCL uses, their limits, and the refusal of the rest."""

import subprocess

from botocore.exceptions import ClientError
from test_lease_tables_support import (
    FAILED,
    INDEX,
    INVALID,
    MISSING,
    add_index,
    create,
    definition,
    dynamodb,
    get,
    item,
    keys,
    owned_by,
    put,
    scan,
    typed,
)
from test_support import BROKERS, fails, millrace

TOPIC = "__lease_tables"


def kcat(*arguments, stdin=""):
    return subprocess.run(["kcat", "-b", BROKERS, *arguments], input=stdin, capture_output=True, text=True, check=False)


def response_of_failure(call, **members):
    try:
        call(**members)
    except ClientError as error:
        return error.response
    raise AssertionError("the call succeeded")


def test_there_is_no_topic_before_the_first_table():
    assert dynamodb.list_tables()["TableNames"] == []
    with fails(MISSING):
        dynamodb.describe_table(TableName="absent")
    with fails(MISSING):
        put("absent", "a")
    assert TOPIC not in kcat("-L").stdout

    create("first")
    assert TOPIC in kcat("-L").stdout


def test_a_table_has_a_life_cycle():
    described = create("cycle", Tags=[{"Key": "team", "Value": "a"}], DeletionProtectionEnabled=True)
    arn = "arn:aws:dynamodb:eu-west-1:000000000000:table/cycle"
    assert (described["TableStatus"], described["TableArn"]) == ("ACTIVE", arn)
    assert dynamodb.list_tags_of_resource(ResourceArn=arn)["Tags"] == [{"Key": "team", "Value": "a"}]
    with fails("ResourceInUseException", "cycle"):
        create("cycle")

    put("cycle", "a")
    described = dynamodb.describe_table(TableName=arn)["Table"]
    assert described["ItemCount"] == 1 and described["TableSizeBytes"] > 0
    page = dynamodb.list_tables(Limit=1)
    assert (page["TableNames"], page["LastEvaluatedTableName"]) == (["cycle"], "cycle")
    assert dynamodb.list_tables(ExclusiveStartTableName="cycle")["TableNames"] == ["first"]

    with fails(INVALID, "protected against deletion"):
        dynamodb.delete_table(TableName="cycle")
    dynamodb.update_table(TableName="cycle", DeletionProtectionEnabled=False)
    dynamodb.delete_table(TableName="cycle")
    with fails(MISSING):
        get("cycle", "a")
    create("cycle")
    assert scan("cycle") == []


def test_every_type_returns_as_it_was_put():
    create("types")
    nested = {"M": {"list": {"L": [{"N": "1.5"}, {"NULL": True}, {"BOOL": False}, {"M": {}}]}}}
    stored = item("ключ", text="", number="x", blob={"B": b"\0\xff"}, parents={"SS": ["a", "b"]}, nested=nested)
    dynamodb.put_item(TableName="types", Item=stored)
    assert get("types", "ключ") == stored

    # DynamoDB trims leading and trailing zeros.
    put("types", "n", a={"N": "007.500"}, b={"N": "1E3"}, c={"N": "9" * 38})
    assert get("types", "n") == item("n", a={"N": "7.5"}, b=1000, c={"N": "9" * 38})


def test_legacy_conditions_and_updates():
    create("legacy")
    new = {"TableName": "legacy", "Item": item("s", leaseCounter=0, checkpoint="1")}
    dynamodb.put_item(**new, Expected={"leaseKey": {"Exists": False}})
    with fails(FAILED):
        dynamodb.put_item(**new, Expected={"leaseKey": {"Exists": False}})

    def take(**expected):
        updates = {
            "leaseCounter": {"Action": "ADD", "Value": typed(1)},
            "leaseOwner": {"Value": typed("a")},
            "pending": {"Action": "DELETE"},
        }
        target = {"TableName": "legacy", "Key": item("s"), "ReturnValues": "ALL_NEW"}
        return dynamodb.update_item(**target, AttributeUpdates=updates, Expected=expected)["Attributes"]

    assert take(leaseCounter={"Value": typed(0)}) == item("s", leaseCounter=1, checkpoint="1", leaseOwner="a")
    with fails(FAILED):
        take(leaseCounter={"Value": typed(0)})

    # KCL 1 checkpoints with this condition.
    assert take(checkpoint={"ComparisonOperator": "NE", "Value": typed("SHARD_END")})["leaseCounter"] == typed(2)
    with fails(FAILED):
        take(checkpoint={"ComparisonOperator": "NE", "Value": typed("1")})

    with fails(FAILED):
        dynamodb.delete_item(TableName="legacy", Key=item("s"), Expected={"leaseOwner": {"Value": typed("b")}})
    assert dynamodb.delete_item(TableName="legacy", Key=item("s"), ReturnValues="ALL_OLD")["Attributes"]["leaseOwner"]
    assert get("legacy", "s") is None


def test_expressions():
    create("locks")
    put("locks", "leader", version="v1", data="x")
    update = {
        "TableName": "locks",
        "Key": item("leader"),
        "ConditionExpression": "attribute_exists(#k) AND (#v = :old OR attribute_not_exists(#v))",
        "UpdateExpression": "SET #v = :new, holder = :new REMOVE #d",
        "ExpressionAttributeNames": {"#k": "leaseKey", "#v": "version", "#d": "data"},
        "ExpressionAttributeValues": {":old": typed("v1"), ":new": typed("v2")},
    }
    changed = dynamodb.update_item(**update, ReturnValues="UPDATED_OLD")["Attributes"]
    assert changed == {"version": typed("v1"), "data": typed("x")}

    assert "Item" not in response_of_failure(dynamodb.update_item, **update)
    response = response_of_failure(dynamodb.update_item, **update, ReturnValuesOnConditionCheckFailure="ALL_OLD")
    assert (response["Error"]["Code"], response["Item"]) == (FAILED, item("leader", version="v2", holder="v2"))


def test_scans_have_pages_segments_and_filters():
    create("scans")
    names = [f"shard-{number:03}" for number in range(50)]
    for number, name in enumerate(names):
        put("scans", name, odd=number % 2)

    assert sorted(keys(scan("scans", Limit=7))) == names
    segments = [keys(scan("scans", Segment=index, TotalSegments=4, Limit=3)) for index in range(4)]
    assert all(segments) and sorted(name for segment in segments for name in segment) == names

    odd = {"FilterExpression": "odd = :v", "ExpressionAttributeValues": {":v": typed(1)}}
    assert sorted(keys(scan("scans", Limit=7, **odd))) == names[1::2]
    page = dynamodb.scan(TableName="scans", Select="COUNT", **odd)
    assert (page["Count"], page["ScannedCount"], "Items" in page) == (25, 50, False)


def test_the_index_has_the_keys_of_leases_with_an_owner():
    create("indexed")
    put("indexed", "before", leaseOwner="a", checkpoint="1")
    [index] = add_index("indexed")["GlobalSecondaryIndexes"]
    assert (index["IndexName"], index["IndexStatus"]) == (INDEX, "ACTIVE")

    put("indexed", "after", leaseOwner="a")
    put("indexed", "free")
    assert owned_by("indexed", "a", Limit=1) == [item("after", leaseOwner="a"), item("before", leaseOwner="a")]

    put("indexed", "after", leaseOwner="b")
    dynamodb.update_item(TableName="indexed", Key=item("before"), UpdateExpression="REMOVE leaseOwner")
    assert (owned_by("indexed", "a"), keys(owned_by("indexed", "b"))) == ([], ["after"])


def test_a_transaction_is_atomic_across_tables():
    create("source")
    create("target")
    put("source", "state", version=1)

    def migration(version):
        condition = {"ConditionExpression": "version = :v", "ExpressionAttributeValues": {":v": typed(version)}}
        absent = "attribute_not_exists(leaseKey)"
        return [
            {"Put": {"TableName": "target", "Item": item("state", version=1), "ConditionExpression": absent}},
            {"Delete": {"TableName": "source", "Key": item("state"), **condition}},
            {"ConditionCheck": {"TableName": "source", "Key": item("lock"), "ConditionExpression": absent}},
        ]

    response = response_of_failure(dynamodb.transact_write_items, TransactItems=migration(2))
    assert response["Error"]["Code"] == "TransactionCanceledException"
    assert [reason["Code"] for reason in response["CancellationReasons"]] == ["None", "ConditionalCheckFailed", "None"]
    assert (keys(scan("source")), scan("target")) == (["state"], [])

    for _ in range(2):
        dynamodb.transact_write_items(TransactItems=migration(1), ClientRequestToken="once")
    assert (scan("source"), keys(scan("target"))) == ([], ["state"])
    with fails("IdempotentParameterMismatchException"):
        dynamodb.transact_write_items(TransactItems=migration(3), ClientRequestToken="once")
    with fails(INVALID, "multiple operations on one item"):
        dynamodb.transact_write_items(TransactItems=migration(1)[:1] * 2)


def test_the_rest_of_dynamodb_is_refused_by_name():
    target = {"TableName": "first", "Key": item("a")}
    values = {"ExpressionAttributeValues": {":v": typed("a")}}
    for part, members in [
        ("ends_with", {"ConditionExpression": "ends_with(a, :v)", **values}),
        ("invalid for update", {"UpdateExpression": "SET a.b = :v", **values}),
        ("does not exist in the item", {"UpdateExpression": "SET a = b"}),
        ("incorrect data type", {"UpdateExpression": "SET a = :v + :v", **values}),
        ("CONTAINS", {"Expected": {"a": {"ComparisonOperator": "CONTAINS", "Value": typed("a")}}}),
        (":w", {"UpdateExpression": "SET a = :w", **values}),
        ("part of the key", {"UpdateExpression": "SET leaseKey = :v", **values}),
        ("16 levels", {"ConditionExpression": "(" * 100 + "a = :v" + ")" * 100, **values}),
        ("NS", {"AttributeUpdates": {"a": {"Value": {"NS": ["1"]}}}}),
    ]:
        with fails(INVALID, part):
            dynamodb.update_item(**target, **members)
    assert scan("first") == []

    with fails(INVALID, "ProjectionExpression"):
        dynamodb.get_item(**target, AttributesToGet=["a"])
    with fails("UnsupportedOperationException", "BatchGetItem"):
        dynamodb.batch_get_item(RequestItems={"first": {"Keys": [item("a")]}})
    with fails(INVALID, "DynamoDB Streams"):
        create("streamed", StreamSpecification={"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})
    with fails(INVALID, "aws.volumes.encrypted"):
        create("encrypted", SSESpecification={"Enabled": True})
    with fails(INVALID, "one HASH key"):
        dynamodb.create_table(**definition("sorted", KeySchema=definition("")["KeySchema"] * 2))


def test_items_and_tables_have_limits():
    create("full")
    with fails(INVALID, "409600 bytes"):
        put("full", "a", data="x" * 409_600)
    with fails(INVALID, "2048 bytes"):
        put("full", "k" * 2049)

    with fails(INVALID, "409600 bytes"):
        for name in "abc":
            updates = {name: {"Value": {"L": [{"N": "1e125"}] * 3000}}}
            dynamodb.update_item(TableName="full", Key=item("digits"), AttributeUpdates=updates)
    dynamodb.delete_item(TableName="full", Key=item("digits"))

    put("full", "lease", leaseCounter=9)
    for number in range(83):
        put("full", str(number), data="x" * 400_000)
    with fails(INVALID, "33554432 bytes"):
        put("full", "more", data="x" * 400_000)
    assert len(scan("full")) == 84
    assert len(dynamodb.scan(TableName="full")["Items"]) <= 3

    with fails(INVALID, "33554432 bytes"):
        for number in range(3000):
            put("full", f"small-{number}")
    put("full", "lease", leaseCounter=10, leaseOwner="w" * 200)
    assert "application full cannot lease a new shard" in millrace("doctor").stdout

    put("first", "others still write")
    for number in range(2):
        put("full", str(number), data="smaller")
    put("full", "more", data="x" * 400_000)


def test_kafka_clients_cannot_change_the_topic():
    produced = kcat("-P", "-t", TOPIC, "-k", "forged", "-X", "message.timeout.ms=5000", stdin="forged")
    assert produced.returncode != 0, produced
    assert millrace("topic", "alter", TOPIC, "--partitions", "2").returncode != 0
    assert millrace("config", "set", "topic", TOPIC, "cleanup.policy=delete").returncode != 0
    assert "DeleteTable" in millrace("topic", "delete", TOPIC, "--yes").stderr
    assert keys(scan("first")) == ["others still write"]
