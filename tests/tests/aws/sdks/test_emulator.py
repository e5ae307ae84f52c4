"""Mappings that invoke `test_handler.py` through AWS's runtime interface emulator and runtime client."""

import base64
import json
import os
import sys
from pathlib import Path

from test_scene import STREAM, crash, reshard, scene_with_logs, shard
from test_support import client, millrace


def start_emulator(scene, timeout):
    environment = os.environ | {"AWS_LAMBDA_FUNCTION_TIMEOUT": str(timeout)}
    environment["PYTHONPATH"] = str(Path(__file__).parent)
    address = ["--runtime-interface-emulator-address", "127.0.0.1:8080"]
    command = [os.environ["EMULATOR"], *address, sys.executable, "-m", "awslambdaric", "test_handler.handle"]
    return scene.start("emulator", command, env=environment)


def create_mapping():
    return client("lambda").create_event_source_mapping(
        EventSourceArn=f"arn:aws:kinesis:eu-west-1:000000000000:stream/{STREAM}",
        FunctionName="function",
        StartingPosition="TRIM_HORIZON",
        BisectBatchOnFunctionError=True,
        MaximumRetryAttempts=1,
        DestinationConfig={"OnFailure": {"Destination": "arn:aws:s3:::failures"}},
    )["UUID"]


def put(key, data):
    client("kinesis").put_record(StreamName=STREAM, PartitionKey=key, Data=data)


def discarded():
    reports = [json.loads(path.read_text()) for path in Path("buckets/failures").rglob("*") if path.is_file()]
    records = [record for report in reports for record in json.loads(report["payload"])["Records"]]
    return {base64.b64decode(record["kinesis"]["data"]) for record in records}


def as_group(uuid):
    [found] = json.loads(millrace("group", "describe", uuid, "-o", "json").stdout)
    return found


def test_errors():
    with scene_with_logs(keys=1) as scene:
        reshard("create_stream", ShardCount=1)
        for data in ("0", "raise", "1", "exit", "2", "hang", "3"):
            put("key-0", data)
        scene.rounds = 4

        uuid = create_mapping()
        scene.wait("the failure", lambda: as_group(uuid)["state"] == "Failing")
        start_emulator(scene, timeout=3)
        scene.catch_up()
        assert discarded() == {b"raise", b"exit", b"hang"}


def test_million():
    with scene_with_logs(keys=5000) as scene:
        reshard("create_stream", ShardCount=2)
        emulator = start_emulator(scene, timeout=60)
        uuid = create_mapping()
        scene.start_producer()

        def restart_emulator():
            scene.kill(emulator)
            scene.wait("the failure", lambda: as_group(uuid)["state"] == "Failing")
            start_emulator(scene, timeout=60)

        scene.under_load("invalid record", lambda: put("other", "raise"))
        scene.split_and_merge()
        scene.under_load("killed function", restart_emulator)
        scene.under_load("killed broker", lambda: crash(as_group(uuid)["coordinator"]))
        scene.complete(1_000_000)

        scene.wait("the checkpoint", lambda: as_group(uuid)["lag"] == 0)
        assert discarded() == {b"raise"}
        assert scene.ledger.shards == {shard(number) for number in range(5)}
