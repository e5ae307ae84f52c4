"""Shared by the tests of lease tables: the table and the items of the KCL."""

from test_support import client

INVALID = "ValidationException"
FAILED = "ConditionalCheckFailedException"
MISSING = "ResourceNotFoundException"
INDEX = "LeaseOwnerToLeaseKeyIndex"
dynamodb = client("dynamodb")


def definition(name, **members):
    return {
        "TableName": name,
        "KeySchema": [{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "leaseKey", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
        **members,
    }


def create(name, through=dynamodb, **members):
    return through.create_table(**definition(name, **members))["TableDescription"]


def add_index(name):
    keys = [{"AttributeName": "leaseOwner", "KeyType": "HASH"}, {"AttributeName": "leaseKey", "KeyType": "RANGE"}]
    index = {"IndexName": INDEX, "KeySchema": keys, "Projection": {"ProjectionType": "KEYS_ONLY"}}
    attributes = [{"AttributeName": key["AttributeName"], "AttributeType": "S"} for key in keys]
    changes = {"AttributeDefinitions": attributes, "GlobalSecondaryIndexUpdates": [{"Create": index}]}
    return dynamodb.update_table(TableName=name, **changes)["TableDescription"]


def typed(value):
    if isinstance(value, dict):
        return value
    return {"S": value} if isinstance(value, str) else {"N": str(value)}


def item(key, **attributes):
    return {name: typed(value) for name, value in {"leaseKey": key, **attributes}.items()}


def put(table, key, through=dynamodb, **attributes):
    through.put_item(TableName=table, Item=item(key, **attributes))


def get(table, key, through=dynamodb):
    return through.get_item(TableName=table, Key=item(key), ConsistentRead=True).get("Item")


def scan(table, through=dynamodb, **members):
    pages = through.get_paginator("scan").paginate(TableName=table, ConsistentRead=True, **members)
    return [found for page in pages for found in page["Items"]]


def keys(items):
    return [found["leaseKey"]["S"] for found in items]


def owned_by(table, owner, **members):
    condition = {"KeyConditionExpression": "leaseOwner = :o", "ExpressionAttributeValues": {":o": typed(owner)}}
    pages = dynamodb.get_paginator("query").paginate(TableName=table, IndexName=INDEX, **condition, **members)
    return [found for page in pages for found in page["Items"]]
