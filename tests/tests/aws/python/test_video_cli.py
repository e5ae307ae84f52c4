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


def packets(name):
    """The time, duration and side data of each packet, and the duration of the file."""
    entries = "packet=stream_index,pts,duration,size:packet_side_data:format=duration"
    found = json.loads(
        subprocess.check_output(["ffprobe", "-v", "error", "-show_entries", entries, "-of", "json", name])
    )
    return found["packets"], found["format"].get("duration")


def test_durations_padding_and_alpha_channels_survive():
    Path("text.srt").write_text("1\n00:00:00,200 --> 00:00:01,700\nhello\n")
    sources = "-f lavfi -i testsrc2=size=32x32:duration=2 -f lavfi -i sine=duration=2 -i text.srt"
    codecs = "-c:v libvpx -pix_fmt yuva420p -auto-alt-ref 0 -g 20 -c:a libopus -c:s webvtt"
    ffmpeg(*f"{sources} {codecs} groups.webm".split())
    video("put", "groups", "groups.webm", "--create")
    video("get", "groups", "copy.webm")
    assert packets("copy.webm") == (packets("groups.webm")[0], None)


def test_start_is_the_time_of_the_first_frame():
    ffmpeg("-i", "-", "-c", "copy", "-output_ts_offset", "3600", "late.mkv", stdin=recording())
    video("put", "late", "late.mkv", "--create", "--start", "@1700000000000")
    frames = map(json.loads, video("frames", "late", "-o", "json").splitlines())
    assert min(frame["timestamp"] for frame in frames) == 1_700_000_000_000
    error = video("put", "late", "-", stdin=Path("late.mkv").read_bytes() + recording(), code=1)
    assert "error 4004" in error and "first 4 fragments are stored" in error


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
    assert "aws.listeners" in video("frames", "trip", "--endpoint-url", "http://127.0.0.1:1", code=3)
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
