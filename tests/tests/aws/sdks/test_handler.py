"""A function for AWS's runtime client. It appends a line for each of the KPL's records to a file."""

import base64
import os
import time
from pathlib import Path

KPL_MAGIC = b"\xf3\x89\x9a\xc2"
MD5_BYTES = 16
KEY_TABLE = 1
RECORDS = 3
KEY_INDEX = 1
DATA = 3


def varint(data):
    value = 0
    for position, byte in enumerate(data):
        value |= (byte & 0x7F) << (7 * position)
        if byte < 0x80:
            return value
    return None


def fields(message):
    """The KPL's messages have only varints and strings."""
    data = iter(message)
    while tag := varint(data):
        value = varint(data) or 0
        yield tag >> 3, bytes(next(data) for _ in range(value)) if tag & 7 else value


def user_records(key, data):
    if not data.startswith(KPL_MAGIC):
        yield key, data.decode(), "false"
        return

    members = list(fields(data[len(KPL_MAGIC) : -MD5_BYTES]))
    keys = [value.decode() for number, value in members if number == KEY_TABLE]
    for record in (dict(fields(value)) for number, value in members if number == RECORDS):
        yield keys[record[KEY_INDEX]], record[DATA].decode(), "true"


def handle(event, _context):
    lines = []
    for record in event["Records"]:
        shard = record["eventID"].split(":")[0]
        data = base64.b64decode(record["kinesis"]["data"])
        if data == b"raise":
            raise ValueError("the record is invalid")
        if data == b"exit":
            os._exit(1)
        if data == b"hang":
            time.sleep(3600)

        unpacked = user_records(record["kinesis"]["partitionKey"], data)
        lines += [f"function {shard} {' '.join(each)};\n" for each in unpacked]

    with Path("processed").open("a") as file:
        file.write("\n" + "".join(lines))
