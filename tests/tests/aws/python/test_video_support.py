"""Shared by the video tests: media from ffmpeg, Matroska elements, and PutMedia, which boto3 does not have."""

import functools
import io
import json
import os
import re
import socket
import subprocess
import urllib.parse
from collections import defaultdict
from pathlib import Path

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from test_support import ENDPOINTS, client

START = 1_700_000_000
CLUSTER, TAGS, SEGMENT = 0x1F43B675, 0x1254C367, 0x18538067
CONTROL, MEDIA, ARCHIVE = "kinesisvideo", "kinesis-video-media", "kinesis-video-archived-media"
ALL_TIMES = {"StartTimestamp": 0, "EndTimestamp": 4_000_000_000}


def ffmpeg(*arguments, stdin=b""):
    done = subprocess.run(["ffmpeg", "-v", "error", *arguments], input=stdin, capture_output=True, check=False)
    assert done.returncode == 0 and not done.stderr, done.stderr
    return done.stdout


@functools.cache
def recording(seconds=4, codec="libx264", size="160x120"):
    """Video with B-frames and a keyframe each second, and AAC. Each second is a cluster."""
    name = f"{seconds}-{codec}-{size}.mkv"
    sources = f"-f lavfi -i testsrc2=size={size}:rate=25 -f lavfi -i sine=sample_rate=48000 -t {seconds}"
    parameters = "-x265-params log-level=none:open-gop=0" if codec == "libx265" else "-sc_threshold 0"
    video = f"-c:v {codec} -preset veryfast -pix_fmt yuv420p -g 25 -bf 2 {parameters}"
    ffmpeg(*f"-y {sources} {video} -c:a aac -avoid_negative_ts disabled {name}".split())
    return Path(name).read_bytes()


def hashes(source, *options, before=()):
    """By track, the SHA-256 of each frame. `source` is a URL or media."""
    if isinstance(source, bytes):
        Path("hashed").write_bytes(source)
        source = "hashed"
    found = defaultdict(list)
    output = ffmpeg(*before, "-i", source, "-map", "0", *(options or ["-c", "copy"]), "-f", "framehash", "-")
    for fields in (line.split(",") for line in output.decode().splitlines() if not line.startswith("#")):
        found[int(fields[0]) + 1].append(fields[5].strip())
    return dict(found)


def pictures(source):
    """The hash of each decoded picture, in the order of display."""
    return hashes(source, "-an", "-fps_mode", "passthrough")[1]


def element(identifier, body):
    return (
        identifier.to_bytes((identifier.bit_length() + 7) // 8, "big") + (1 << 56 | len(body)).to_bytes(8, "big") + body
    )


def elements(read):
    """Yields the id and the bytes of each element at the level of clusters. A Segment has only its head."""

    def number():
        first = read(1)
        return first and first + b"".join(read(1) for _ in range(8 - first[0].bit_length()))

    while identifier := number():
        size, body = number(), bytearray()
        length = int.from_bytes(size, "big") - (1 << 7 * len(size))
        while int.from_bytes(identifier, "big") != SEGMENT and len(body) < length:
            more = read(length - len(body))
            assert more, "the media ends within an element"
            body += more
        yield int.from_bytes(identifier, "big"), identifier + size + bytes(body)


def split(media):
    """The header and the clusters of a file."""
    clusters = [data for identifier, data in elements(io.BytesIO(media).read) if identifier == CLUSTER]
    return media[: media.index(clusters[0])], clusters


def cluster(timecode, *blocks):
    """A block is a track, a relative timestamp and data."""
    frames = (
        element(0xA3, bytes([0x80 | track]) + at.to_bytes(2, "big") + b"\x80" + data) for track, at, data in blocks
    )
    return element(CLUSTER, element(0xE7, timecode.to_bytes(8, "big")) + b"".join(frames))


def fragments(payload):
    """Yields AWS's tags and the cluster of each fragment in a response of GetMedia."""
    tags = {}
    for identifier, data in elements(payload.read):
        if identifier == CLUSTER:
            tags["cluster"] = data
        elif identifier == TAGS:
            pairs = re.findall(rb"AWS_KINESISVIDEO_([A-Z_]+)\x44\x87.{8}([0-9.]+)", data, re.DOTALL)
            tags.update((name.decode(), value.decode()) for name, value in pairs)
        if "CONTINUATION_TOKEN" in tags:
            yield tags
            tags = {}


def get_media(stream, kind="EARLIEST", node=1, **selector):
    response = client(MEDIA, node).get_media(StreamName=stream, StartSelector={"StartSelectorType": kind, **selector})
    return fragments(response["Payload"])


def listed(stream, node=1, **options):
    pages = client(ARCHIVE, node).get_paginator("list_fragments").paginate(StreamName=stream, **options)
    return [fragment for page in pages for fragment in page["Fragments"]]


def selector(start=None, end=None, kind="PRODUCER_TIMESTAMP"):
    """`start` and `end` are seconds after START."""
    times = ALL_TIMES if start is None else {"StartTimestamp": START + start, "EndTimestamp": START + end}
    return {"FragmentSelectorType": kind, "TimestampRange": times}


def hls_url(stream, node=1, **options):
    options = options or {"PlaybackMode": "ON_DEMAND", "HLSFragmentSelector": selector()}
    return client(ARCHIVE, node).get_hls_streaming_session_url(StreamName=stream, **options)["HLSStreamingSessionURL"]


def create(stream, hours=24):
    return client(CONTROL).create_stream(StreamName=stream, DataRetentionInHours=hours)["StreamARN"]


class Upload:
    """One PutMedia request. `status` is that of the response, which begins before the body is sent."""

    def __init__(self, stream, node=1, keys=None, payload="UNSIGNED-PAYLOAD", **headers):
        url = urllib.parse.urlsplit(ENDPOINTS[node - 1])
        defaults = {"fragment_timecode_type": "RELATIVE", "producer_start_timestamp": str(START), "stream_name": stream}
        headers = {f"x-amzn-{name}".replace("_", "-"): value for name, value in {**defaults, **headers}.items()}
        request = AWSRequest("POST", f"{url.geturl()}/putMedia", {**headers, "X-Amz-Content-SHA256": payload})
        SigV4Auth(Credentials(*keys or [os.environ["AWS_ACCESS_KEY_ID"]] * 2), CONTROL, "eu-west-1").add_auth(request)
        head = {**request.headers, "Host": url.netloc, "Transfer-Encoding": "chunked", "Expect": "100-continue"}
        self.socket = socket.create_connection((url.hostname, url.port), timeout=60)
        self.socket.sendall(
            "".join(["POST /putMedia HTTP/1.1\r\n", *(f"{k}: {v}\r\n" for k, v in head.items()), "\r\n"]).encode()
        )
        self.file, self.status = self.socket.makefile("rb"), 100
        while self.status == 100:
            self.status, *_ = [int(self.file.readline().split()[1]), *iter(self.file.readline, b"\r\n")]

    def send(self, data):
        self.socket.sendall(b"%x\r\n%s\r\n" % (len(data), data))
        return self

    def acks(self):
        while size := int(self.file.readline(), 16):
            yield json.loads(self.file.read(size + 2))

    def until(self, kind):
        ack = next(ack for ack in self.acks() if ack["EventType"] in (kind, "ERROR"))
        assert ack["EventType"] == kind, ack
        return ack

    def finish(self):
        acks = [ack for ack in self.send(b"").acks() if ack["EventType"] != "IDLE"]
        self.close()
        return acks

    def close(self):
        self.file.close()
        self.socket.close()


def put(stream, media, **options):
    """Returns the fragment numbers."""
    acks = Upload(stream, **options).send(media).finish()
    assert all(ack["EventType"] != "ERROR" for ack in acks), acks[-1]
    return [ack["FragmentNumber"] for ack in acks if ack["EventType"] == "PERSISTED"]
