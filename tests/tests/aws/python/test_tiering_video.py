"""Video streams whose fragments are only in the bucket."""

from itertools import islice

from test_support import client
from test_tiering_support import broken_bucket, configure, output, restart, setting, wait_for_eviction
from test_video_playback import CLUSTERS, clip, images, playlist
from test_video_support import CONTROL, START, create, get_media, hashes, hls_url, listed, put, recording


def topic_of(stream):
    [topic] = [name for name in output("topic", "list", "-o", "name").split() if name.startswith(f"__video.{stream}.")]
    return topic


def test_playback():
    create("door")
    numbers = put("door", recording())
    expected_images = images("door", 0.1, 3, Format="PNG", SamplingInterval=2000)
    wait_for_eviction(topic_of("door"), 2)
    restart()

    assert [fragment["cluster"] for fragment in islice(get_media("door"), len(CLUSTERS))] == CLUSTERS
    assert next(get_media("door", "FRAGMENT_NUMBER", AfterFragmentNumber=numbers[1]))["FRAGMENT_NUMBER"] == numbers[2]
    assert [fragment["FragmentNumber"] for fragment in listed("door")] == numbers
    assert hashes(clip("door")) == hashes(hls_url("door")) == hashes(recording())
    assert images("door", 0.1, 3, Format="PNG", SamplingInterval=2000) == expected_images

    # An upload continues the timeline of the last fragment, which is in the bucket.
    with broken_bucket():
        numbers += put("door", recording(), producer_start_timestamp=str(START + 100))
    assert [fragment["FragmentNumber"] for fragment in listed("door")] == numbers
    assert playlist(hls_url("door")).count("#EXT-X-DISCONTINUITY\n") == 1


def test_an_existing_stream_and_its_retention():
    configure("cluster", "aws.remote.storage.enable=false")
    create("yard", hours=3)
    numbers = put("yard", recording())
    topic = topic_of("yard")
    configure("topic", topic, "remote.storage.enable=true")
    wait_for_eviction(topic, 2)

    configure("topic", topic, "local.retention.ms=7200000")
    version = client(CONTROL).describe_stream(StreamName="yard")["StreamInfo"]["Version"]
    client(CONTROL).update_data_retention(
        StreamName="yard", CurrentVersion=version, Operation="DECREASE_DATA_RETENTION", DataRetentionChangeInHours=2
    )
    assert setting(topic, "local.retention.ms") == "3600000"
    assert [fragment["FragmentNumber"] for fragment in listed("yard")] == numbers
