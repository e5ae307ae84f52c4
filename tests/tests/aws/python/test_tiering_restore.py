"""AWS services after `millrace backup restore` from the bucket alone."""

import shutil
import sys
import time
from pathlib import Path

import test_firehose_support as firehose
import test_lease_tables_support as leases
import test_video_support as video
from test_lambda_support import Function, create, kinesis, put, reshard, shard, stream
from test_support import control, wait_for
from test_tiering import data, iterator, read
from test_tiering_support import output
from test_video_playback import clip


def wait_for_snapshot():
    """Waits for a whole snapshot that began after this call."""
    now_ms = time.time() * 1000

    def is_later(path):
        last = path.name.rsplit("-", 1)[1]
        return last.isdigit() and int(last) > now_ms

    wait_for("two snapshots", lambda: sum(map(is_later, Path("tiers/snapshots").iterdir())) >= 2)


def restore():
    wait_for_snapshot()
    control("kill", 1)
    print("@dir 1", flush=True)
    directory = sys.stdin.readline().strip()
    shutil.rmtree(directory)

    report = output("backup", "restore", Path("tiers").resolve().as_uri(), directory, "--keys", "master.keys", "--yes")
    control("start", 1)
    return report


def delivered():
    return b"".join(firehose.objects("archive").values())


def streams_continue():
    stream("orders")
    firehose.create("archive", firehose.stream_source("orders"))
    function = Function("orders")
    create("orders")
    numbers = put("orders", "<a>", "<b>")
    reshard("split_shard", "orders", ShardToSplit=shard(0), NewStartingHashKey=str(2**128 - 1))
    put("orders", "<c>")
    function.receives("<a>", "<b>", "<c>")
    wait_for("the delivery", lambda: b"<c>" in delivered())

    leases.create("app")
    leases.put("app", shard(0), checkpoint=numbers[0])
    shards = kinesis.list_shards(StreamName="orders")["Shards"]
    restore()

    assert kinesis.list_shards(StreamName="orders")["Shards"] == shards
    checkpoint = leases.get("app", shard(0))["checkpoint"]["S"]
    assert data(read(iterator("orders", kind="AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=checkpoint))) == ["<b>"]

    put("orders", "<d>")
    assert data(read(iterator("orders", 1))) == ["<c>", "<d>"]
    wait_for("the mapping", lambda: "<d>" in function.data())
    wait_for("the delivery", lambda: b"<d>" in delivered())
    assert [delivered().count(each) for each in (b"<a>", b"<b>", b"<d>")] == [1, 1, 1]


def video_continues():
    video.create("door")
    numbers = video.put("door", video.recording())
    assert "lost" not in restore()

    assert [fragment["FragmentNumber"] for fragment in video.listed("door")] == numbers
    assert video.hashes(clip("door")) == video.hashes(video.recording())
    later = video.put("door", video.recording(), producer_start_timestamp=str(video.START + 100))
    assert int(later[0]) > int(numbers[-1])
