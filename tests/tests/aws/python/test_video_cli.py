"""`millrace video`, on a broker without master keys and without ffmpeg."""

import json
import os
import subprocess
from collections import defaultdict
from pathlib import Path

from test_support import client, fails, millrace
from test_video_support import ARCHIVE, CONTROL, ffmpeg, hashes, listed, pictures, recording, selector, split

MILLRACE = os.environ["MILLRACE"]
HEADER, CLUSTERS = split(recording())


def video(*arguments, stdin=b"", code=0):
    done = subprocess.run([MILLRACE, "video", *arguments], input=stdin, capture_output=True, check=False)
    assert done.returncode == code, done
    return done.stdout if code == 0 else done.stderr.decode()


def test_frames_round_trip():
    Path("in.mkv").write_bytes(recording())
    assert b"4 fragments" in video("put", "trip", "in.mkv", "--create", "--dry-run")
    assert "ResourceNotFound" in video("put", "trip", "in.mkv", code=1)
    sent = json.loads(video("put", "trip", "in.mkv", "--create", "-o", "json"))
    assert sent == {
        **{"stream": "trip", "fragments": 4, "bytes": len(recording()), "dry_run": False},
        "last_fragment": listed("trip")[-1]["FragmentNumber"],
    }
    found = defaultdict(list)
    for frame in map(json.loads, video("frames", "trip", "-o", "json").splitlines()):
        found[frame["track"]].append(frame["sha256"])
    assert found == hashes(video("get", "trip")) == hashes(recording())
    video("put", "trip", "-", stdin=recording())
    video("get", "trip", "out.mkv")
    assert pictures("out.mkv") == pictures(recording()) * 2
    assert "no fragment" in video("get", "trip", "out.mkv", "--to", "1d", code=1)


def test_clusters_without_keyframes_or_audio():
    media = ffmpeg("-i", "-", "-c", "copy", "-cluster_size_limit", "1000", "-f", "matroska", "-", stdin=recording())
    video("put", "pieces", "-", "--create", stdin=media)
    assert len(listed("pieces")) == 4 < len(split(media)[1])
    clip = client(ARCHIVE).get_clip(StreamName="pieces", ClipFragmentSelector=selector(kind="SERVER_TIMESTAMP"))
    assert pictures(clip["Payload"].read()) == pictures(video("get", "pieces")) == pictures(recording())


def test_follow_prints_new_frames():
    video("put", "followed", "-", "--create", stdin=HEADER + CLUSTERS[0])
    with subprocess.Popen(
        [MILLRACE, "video", "frames", "followed", "-f", "-o", "name"], stdout=subprocess.PIPE, text=True
    ) as reader:
        try:
            assert reader.stdout.readline()
            video("put", "followed", "-", stdin=HEADER + b"".join(CLUSTERS[1:]))
            assert hashes(recording())[1][-1] + "\n" in reader.stdout
        finally:
            reader.kill()


def test_bad_input_says_what_was_stored():
    assert "ffmpeg -i IN" in video("put", "bad", "-", "--create", stdin=b"\0\0\0\x20ftypisom", code=1)
    assert "no media" in video("put", "bad", "-", code=1)
    error = video("put", "bad", "-", stdin=HEADER + b"".join(CLUSTERS)[:-1], code=1)
    assert "error 4006" in error and "first 3 fragments are stored" in error


def test_missing_prerequisites_are_named():
    with fails("InvalidArgumentException", "aws.video.keys.location"):
        client(CONTROL).create_stream(StreamName="secret", KmsKeyId="k")
    assert "KmsKeyId" not in client(CONTROL).describe_stream(StreamName="trip")["StreamInfo"]
    at = listed("trip")[0]["ServerTimestamp"].timestamp()
    times = {"ImageSelectorType": "SERVER_TIMESTAMP", "StartTimestamp": at, "EndTimestamp": at}
    with fails("UnsupportedOperationException", "aws.video.ffmpeg.path"):
        client(ARCHIVE).get_images(StreamName="trip", Format="PNG", **times)


def test_examples_of_the_help():
    commands = json.loads(millrace("reference", "-o", "json").stdout)
    examples = [
        example for command in commands for example in command.get("examples") or [] if example["on"] == "video"
    ]
    assert len(examples) >= 3
    environment = {**os.environ, "PATH": f"{Path(MILLRACE).parent}:{os.environ['PATH']}"}
    for line in dict.fromkeys(line for example in examples for line in [*example["given"], example["line"]]):
        subprocess.run(
            ["bash", "-eo", "pipefail", "-c", line], env=environment, input=b"", stdout=subprocess.DEVNULL, check=True
        )
