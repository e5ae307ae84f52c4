"""Video streams on three nodes: every client reads the same frames after `kill -9` of the leader."""

import json
import subprocess
from collections import defaultdict
from itertools import islice

from test_support import ENDPOINTS, client, control, millrace, wait_for
from test_video_support import (
    ARCHIVE,
    START,
    Upload,
    create,
    get_media,
    hashes,
    hls_url,
    listed,
    recording,
    selector,
    split,
)

MEDIA = recording(6)
HEADER, CLUSTERS = split(MEDIA)
JAVA = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "Video"]


def leaders(stream):
    """Of the media partition and of the index partition."""
    [topic] = [
        name for name in millrace("topic", "list", "-o", "name").stdout.split() if name.startswith(f"__video.{stream}.")
    ]
    [described] = json.loads(millrace("topic", "describe", topic, "-o", "json").stdout)
    assert all(len(partition["replicas"]) == 3 for partition in described["partitions"])
    return [partition["leader"] for partition in described["partitions"]]


def assert_complete(stream, numbers, node):
    assert [fragment["FragmentNumber"] for fragment in listed(stream, node)] == numbers
    assert [tags["cluster"] for tags in islice(get_media(stream, node=node), len(CLUSTERS))] == CLUSTERS
    clip = client(ARCHIVE, node).get_clip(StreamName=stream, ClipFragmentSelector=selector())["Payload"].read()
    assert hashes(hls_url(stream, node)) == hashes(clip) == hashes(MEDIA)


def test_an_upload_and_a_reader_outlast_each_leader():
    for partition in (0, 1):
        create(stream := f"partition-{partition}")
        victim = leaders(stream)[partition]
        first, second = {1, 2, 3} - {victim}
        reader, upload = get_media(stream, node=second), Upload(stream, first)
        numbers = [upload.send(HEADER + CLUSTERS[0]).until("PERSISTED")["FragmentNumber"]]
        upload.send(b"".join(CLUSTERS[1:4]) + CLUSTERS[4][:100])
        control("kill", victim)
        acks = upload.send(CLUSTERS[4][100:] + CLUSTERS[5]).finish()
        numbers += [ack["FragmentNumber"] for ack in acks if ack["EventType"] == "PERSISTED"]
        assert [tags["cluster"] for tags in islice(reader, len(CLUSTERS))] == CLUSTERS, acks
        assert_complete(stream, numbers, second)
        control("start", victim)


def test_a_producer_resumes_after_its_broker_dies():
    create("resumed")
    victim = leaders("resumed")[1]
    upload, survivor = Upload("resumed", victim), victim % 3 + 1
    numbers = [upload.send(HEADER + CLUSTERS[0]).until("PERSISTED")["FragmentNumber"]]
    upload.send(CLUSTERS[1][:-1]).until("BUFFERING")
    control("kill", victim)
    acks = Upload("resumed", survivor).send(HEADER + b"".join(CLUSTERS[1:])).finish()
    assert_complete("resumed", numbers + [ack["FragmentNumber"] for ack in acks[2::3]], survivor)


def java_clients_agree_with_ffmpeg_and_boto3():
    create("java")
    victim = leaders("java")[1]
    first, second = {1, 2, 3} - {victim}
    command = [*JAVA, "put", ENDPOINTS[first - 1], "java"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as producer:
        try:
            # The client reads no acknowledgement while it waits for input.
            producer.stdin.write(MEDIA[: len(MEDIA) // 2])
            wait_for("the first fragment", lambda: listed("java", second))
            control("kill", victim)
            output = producer.communicate(MEDIA[len(MEDIA) // 2 :], timeout=60)[0].decode()
        finally:
            producer.kill()
    acks = [line.split() for line in output.splitlines() if line.startswith("ack ")]
    numbers = [ack[2] for ack in acks if ack[1] == "PERSISTED"]
    assert producer.returncode == 0 and len(numbers) == len(CLUSTERS), output
    assert_complete("java", numbers, second)
    expected, found, fragments = hashes(MEDIA), defaultdict(list), {}
    command = [*JAVA, "get", ENDPOINTS[second - 1], "java", str(sum(map(len, expected.values())))]
    for line in subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines():
        if line.startswith("frame "):
            _, track, digest, number, time = line.split()
            found[int(track)].append(digest)
            fragments[number] = round(int(time) / 1000) - START
    assert found == expected
    assert fragments == {number: index for index, number in enumerate(numbers)}
