"""GetClip, HLS and GetImages, read by ffmpeg."""

import base64
import http.client
import re
import urllib.error
import urllib.parse
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from test_support import client, fails, wait_for
from test_video_support import (
    ARCHIVE,
    START,
    Upload,
    cluster,
    create,
    ffmpeg,
    hashes,
    hls_url,
    listed,
    pictures,
    put,
    recording,
    selector,
    split,
)

ARCHIVED = client(ARCHIVE)
HEADER, CLUSTERS = split(recording())


def clip(stream, *seconds):
    return ARCHIVED.get_clip(StreamName=stream, ClipFragmentSelector=selector(*seconds))["Payload"].read()


def fetch(url):
    try:
        with urllib.request.urlopen(url) as response:
            return response.status, response.read()
    except urllib.error.HTTPError as error:
        return error.code, error.read()


def playlist(url):
    return fetch(url.replace("Master", "Media"))[1].decode()


def test_clips_and_playlists_have_the_same_frames():
    for codec in ("libx264", "libx265"):
        create(codec)
        media = recording(codec=codec)
        put(codec, media)
        for source in (clip(codec), hls_url(codec)):
            assert hashes(source) == hashes(media)
            assert pictures(source) == pictures(media)
    assert pictures(clip("libx264", 0.5, 2.5)) == pictures(recording())[25:75]
    with fails("ResourceNotFoundException"):
        clip("libx264", 100, 200)


def test_a_transport_stream_has_the_same_pictures_and_sound():
    def sound(source):
        return ffmpeg("-i", source, "-vn", "-c:a", "copy", "-bsf:a", "aac_adtstoasc", "-map", "0:a", "-f", "data", "-")

    for codec in ("libx264", "libx265"):
        url = hls_url(codec, ContainerFormat="MPEG_TS", PlaybackMode="ON_DEMAND", HLSFragmentSelector=selector())
        assert "EXT-X-MAP" not in playlist(url)
        assert pictures(url) == pictures(recording(codec=codec))
        assert sound(url) == sound(hls_url(codec)) != b""


def test_unknown_elements_are_skipped():
    create("unknown")
    unknown = [b"\x1a\xbc\xde\xf0\x83abc", b"\x4f\xff\x80", b"\x2a\xaa\xaa\x81x", b"\x84\x81x"]
    put("unknown", HEADER + b"".join(each + part for each, part in zip(unknown, CLUSTERS, strict=True)))
    assert pictures(clip("unknown")) == pictures(recording())


def test_clips_hold_g711():
    for law in ("alaw", "mulaw"):
        sources = "-f lavfi -i testsrc2=size=160x120:rate=25 -f lavfi -i sine=sample_rate=8000 -t 2"
        ffmpeg(*f"{sources} -c:v libx264 -pix_fmt yuv420p -g 25 -bf 0 -c:a pcm_{law} {law}.mkv".split())
        media = Path(f"{law}.mkv").read_bytes()
        create(law)
        put(law, media)

        Path(f"{law}.mp4").write_bytes(clip(law))
        heard, sent = (ffmpeg("-i", f"{law}.{kind}", "-vn", "-f", "s16le", "-") for kind in ("mp4", "mkv"))
        assert len(sent) > 30_000 and heard == sent
        assert pictures(f"{law}.mp4") == pictures(media)
        with fails("UnsupportedStreamMediaTypeException", "in a clip"):
            hls_url(law)


def test_uploads_join_into_one_timeline():
    create("joined")
    put("joined", recording())
    put("joined", recording(), producer_start_timestamp=str(START + 100))
    assert pictures(clip("joined")) == pictures(recording()) * 2
    assert playlist(hls_url("joined")).count("#EXT-X-DISCONTINUITY\n") == 1
    put("joined", recording(size="80x60"), producer_start_timestamp=str(START + 200))
    assert playlist(hls_url("joined")).count("#EXT-X-MAP") == 2
    with fails("InvalidCodecPrivateDataException", "tracks change"):
        clip("joined")


def test_a_resent_fragment_plays_once():
    create("resent")
    put("resent", HEADER + b"".join(CLUSTERS[:2]))
    put("resent", HEADER + b"".join(CLUSTERS[1:]))
    assert pictures(clip("resent")) == pictures(hls_url("resent")) == pictures(recording())


def test_live_playback_follows_the_upload():
    create("live")
    with fails("ResourceNotFoundException"):
        hls_url("live", PlaybackMode="LIVE")
    upload = Upload("live")
    upload.send(HEADER + CLUSTERS[0]).until("PERSISTED")
    url, short = (hls_url("live", PlaybackMode="LIVE", MaxMediaPlaylistFragmentResults=count) for count in (5, 2))
    with ThreadPoolExecutor() as pool:
        limit = ["-c", "copy", "-frames:v", "50", "-an"]
        played = pool.submit(hashes, url, *limit, before=["-live_start_index", "0", "-analyzeduration", "1"])
        upload.send(b"".join(CLUSTERS[1:])).finish()
        assert played.result()[1] == hashes(recording())[1][:50]
    assert re.findall(r"SEQUENCE:(\d)|Fragment.mp4\?Index=(\d)|(ENDLIST)", playlist(short)) == [
        ("2", "", ""),
        ("0", "", ""),
        ("", "2", ""),
        ("", "2", ""),
        ("", "3", ""),
    ]


def test_a_replay_advances_and_ends():
    create("replay")
    put("replay", recording(6))
    url = hls_url(
        "replay", PlaybackMode="LIVE_REPLAY", HLSFragmentSelector=selector(0, 4.5), DisplayFragmentTimestamp="ALWAYS"
    )
    wait_for("the end of the replay", lambda: "ENDLIST" in playlist(url))
    assert playlist(url).count("#EXT-X-PROGRAM-DATE-TIME:2023-11-14T22:13:2") == 5


def test_a_session_reads_only_its_range():
    url = hls_url("libx264", PlaybackMode="ON_DEMAND", HLSFragmentSelector=selector(0.5, 2.5))
    segment = url.replace("getHLSMasterPlaylist.m3u8", "getMP4MediaFragment.mp4")
    assert [fetch(f"{segment}&Index={index}")[0] for index in range(-1, 5)] == [404, 404, 200, 200, 404, 404]
    for forged in (
        url[:-2],
        url.replace("=libx264", "=libx265"),
        url.replace("=libx264", "=missing"),
        url.split("?")[0],
    ):
        assert fetch(forged)[0] == 403


def test_a_stalled_player_of_a_large_fragment_does_not_block_small_ones():
    create("large")
    put("large", HEADER + cluster(0, (1, 0, bytes(33 << 20)), (2, 0, b"sound")))
    url = hls_url("large").replace("getHLSMasterPlaylist.m3u8", "getMP4MediaFragment.mp4") + "&Index=0"
    waiting = http.client.HTTPConnection(urllib.parse.urlsplit(url).netloc)
    with urllib.request.urlopen(url):
        waiting.request("GET", url)
        assert clip("libx264") == clip("libx264")
    assert waiting.getresponse().status == 200
    waiting.close()


def test_media_that_mp4_cannot_hold():
    create("vp8")
    put("vp8", HEADER.replace(b"V_MPEG4/ISO/AVC", b"V_VP8".ljust(15, b"\0")) + CLUSTERS[0])
    with fails("UnsupportedStreamMediaTypeException", "V_VP8"):
        hls_url("vp8")
    create("buffer", hours=0)
    with fails("NoDataRetentionException"):
        clip("buffer")


def images(stream, start, end, **options):
    times = {"ImageSelectorType": "PRODUCER_TIMESTAMP", "StartTimestamp": START + start, "EndTimestamp": START + end}
    pages = ARCHIVED.get_paginator("get_images").paginate(StreamName=stream, **times, **options)
    return [image.get("Error") or base64.b64decode(image["ImageContent"]) for page in pages for image in page["Images"]]


def test_images_are_the_displayed_frames():
    expected = hashes(recording(), "-an", "-pix_fmt", "rgb24", "-fps_mode", "passthrough")[1]
    found = images("libx264", 0.1, 4.3, Format="PNG", SamplingInterval=600, PaginationConfig={"PageSize": 3})
    assert pictures(b"".join(found[:-1])) == expected[2::15] and found[-1] == "NO_MEDIA"
    [jpeg] = images("libx265", 1, 1, Format="JPEG", HeightPixels=30, FormatConfig={"JPEGQuality": "50"})
    assert (
        jpeg.startswith(b"\xff\xd8")
        and len(ffmpeg("-i", "-", "-pix_fmt", "gray", "-f", "rawvideo", "-", stdin=jpeg)) == 40 * 30
    )
    create("noise")
    put("noise", HEADER + cluster(0, (1, 0, b"not H.264"), (2, 0, b"not AAC")))
    assert images("noise", 0, 0, Format="PNG") == ["MEDIA_ERROR"]


def test_images_of_an_open_gop():
    create("open")
    options = "-c:v libx265 -x265-params log-level=none:scenecut=0:b-adapt=0:bframes=3 -g 24 -pix_fmt yuv420p"
    ffmpeg(*f"-f lavfi -i testsrc2=size=64x64:duration=2 {options} open.mkv".split())
    put("open", Path("open.mkv").read_bytes())
    expected = hashes("open.mkv", "-pix_fmt", "rgb24", "-fps_mode", "passthrough")[1]
    assert pictures(b"".join(images("open", 0.1, 1.95, Format="PNG", SamplingInterval=200))) == expected[2::5]


def expiry_before():
    for stream, hours in (("short", 1), ("long", 3)):
        create(stream, hours)
        put(stream, recording())
    Path("url").write_text(hls_url("long"))
    assert fetch(Path("url").read_text())[0] == 200


def expiry_after():
    assert (len(listed("short")), len(listed("long"))) == (0, 4)
    status, body = fetch(Path("url").read_text())
    assert status == 403 and b"has expired" in body
