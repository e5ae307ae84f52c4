"""The AWS CLI. Each command goes to the next node."""

import base64
import itertools
import json
import subprocess
import sys
import time

from test_support import ENDPOINTS

NODES = itertools.cycle(ENDPOINTS)


def run(line):
    command = [sys.executable, "-m", "awscli", "--endpoint-url", next(NODES), "kinesis", *line.split()]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def aws(line):
    done = run(line)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout or "null")


def test_a_stream_from_creation_to_deletion():
    stream = "--stream-name cli"
    aws(f"create-stream {stream} --shard-count 3")
    aws(f"wait stream-exists {stream}")
    shards = aws(f"describe-stream {stream} --page-size 1")["StreamDescription"]["Shards"]
    assert [shard["ShardId"] for shard in shards] == [f"shardId-{number:012}" for number in range(3)]
    before = int(time.time()) - 1
    first = aws(f"put-record {stream} --partition-key k --data one")
    assert (
        aws(f"put-records {stream} --records PartitionKey=k,Data=two PartitionKey=k,Data=ü")["FailedRecordCount"] == 0
    )
    position = f"--shard-id {first['ShardId']} --shard-iterator-type AT_TIMESTAMP --timestamp {before}"
    iterator = aws(f"get-shard-iterator {stream} {position}")["ShardIterator"]
    records = aws(f"get-records --shard-iterator {iterator}")["Records"]
    assert [base64.b64decode(record["Data"]).decode() for record in records] == ["one", "two", "ü"]
    assert records[0]["SequenceNumber"] == first["SequenceNumber"]
    aws(f"update-shard-count {stream} --target-shard-count 6 --scaling-type UNIFORM_SCALING")
    aws(f"wait stream-exists {stream}")
    assert len(aws(f"list-shards {stream} --shard-filter Type=AT_LATEST")["Shards"]) == 6
    aws(f"delete-stream {stream}")
    aws(f"wait stream-not-exists {stream}")
    assert "(ResourceNotFoundException)" in run(f"put-record {stream} --partition-key k --data one").stderr
