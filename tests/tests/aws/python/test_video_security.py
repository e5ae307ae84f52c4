"""Encryption at rest, key rotation, policies and ACLs."""

import base64
import hashlib
import json
import os
import subprocess
from contextlib import suppress
from pathlib import Path

from botocore.exceptions import BotoCoreError, ClientError
from test_secured_support import replace_private
from test_support import BROKERS, ENDPOINTS, client, control, fails, millrace, wait_for
from test_video_support import (
    ARCHIVE,
    CONTROL,
    MEDIA,
    START,
    Upload,
    cluster,
    create,
    fragments,
    get_media,
    hashes,
    listed,
    put,
    recording,
    selector,
    split,
)
from urllib3.exceptions import HTTPError

HEADER, CLUSTERS = split(recording())
DENIED = "AccessDeniedException"


def write_keys(**keys):
    new = Path("new.keys")
    new.touch(mode=0o600)
    new.write_text("".join(f"{name}={base64.b64encode(bytes([byte] * 32)).decode()}\n" for name, byte in keys.items()))
    new.rename("master.keys")


def on_disk(data):
    return any(data in file.read_bytes() for file in Path(os.environ["DATA_DIR"]).rglob("*") if file.is_file())


def read_error(stream):
    try:
        assert next(get_media(stream))["cluster"] == CLUSTERS[0]
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def encryption_hides_frames_from_disks_and_kafka_clients():
    create("door")
    frame, record = os.urandom(4096), os.urandom(2048).hex()
    put("door", HEADER + CLUSTERS[0] + cluster(1000, (1, 0, frame), (2, 0, frame)))
    assert millrace("topic", "create", "plain").returncode == millrace("produce", "plain", stdin=record).returncode == 0
    assert on_disk(record[:32].encode()), "the search does not find a plain record"
    assert not any(on_disk(part) for part in (frame[:32], frame[-32:], CLUSTERS[0][2000:2032], b"V_MPEG4/ISO/AVC"))
    [topic] = [
        name for name in millrace("topic", "list", "-o", "name").stdout.split() if name.startswith("__video.door.")
    ]
    for mode in (["-C", "-e"], ["-P"]):
        done = subprocess.run(["kcat", "-b", BROKERS, "-t", topic, *mode], input=b"x", capture_output=True, check=False)
        assert done.returncode != 0 and not done.stdout and b"uthorization failed" in done.stderr, done


def encryption_keys_rotate():
    write_keys(second=2, first=1)
    wait_for(
        "the rotation", lambda: client(CONTROL).describe_stream(StreamName="door")["StreamInfo"]["KmsKeyId"] == "second"
    )
    write_keys(second=2)
    control("kill", 1)
    control("start", 1)
    assert read_error("door") is None


def encryption_without_the_key_destroys_nothing():
    write_keys(third=3)
    wait_for("the key to be missed", lambda: read_error("door") == "KMSNotFoundException")
    with fails("KMSNotFoundException", "master key second, which is not in this broker's aws.video.keys.location"):
        get_media("door")
    assert (Upload("door").status, len(listed("door"))) == (400, 2)
    write_keys(second=9)
    wait_for("the wrong key to be noticed", lambda: read_error("door") == "KMSInvalidStateException")
    write_keys(third=3, second=2)
    wait_for("the key to be found", lambda: read_error("door") is None)


def user(name, service=CONTROL, **options):
    return client(service, aws_access_key_id=name, aws_secret_access_key=name, **options)


def assert_all_denied(name, arn):
    """Each implemented operation refuses the user, whether or not the stream exists."""
    times = selector(0, 1)["TimestampRange"]
    fields = {
        **{"ResourceARN": arn, "CurrentVersion": "1", "APIName": "GET_MEDIA", "TagKeyList": ["a"], "Fragments": ["1"]},
        **{"Operation": "INCREASE_DATA_RETENTION", "DataRetentionChangeInHours": 1, "Format": "PNG", **times},
        **{"StartSelector": {"StartSelectorType": "NOW"}, "ClipFragmentSelector": selector()},
        **{"ImageSelectorType": "SERVER_TIMESTAMP"},
    }
    denied = 0
    for caller in (user(name, service) for service in (CONTROL, MEDIA, ARCHIVE)):
        for method, operation in caller.meta.method_to_api_mapping.items():
            members = caller.meta.service_model.operation_model(operation).input_shape.members
            for stream in ("door", "missing") if operation != "ListStreams" else ():
                tags = [{"Key": "a", "Value": "b"}] if operation.endswith(("Resource", "Channel")) else {"a": "b"}
                target = {"StreamName": stream} if "StreamName" in members else {"StreamARN": arn}
                known = {**fields, **target, "Tags": tags}
                try:
                    getattr(caller, method)(**{key: value for key, value in known.items() if key in members})
                except ClientError as error:
                    code = error.response["Error"]["Code"]
                    assert code in (DENIED, "UnsupportedOperationException"), (operation, code)
                    denied += code == DENIED
                else:
                    raise AssertionError(f"{operation} is allowed")
    assert denied == 2 * 18, denied
    assert Upload("door", keys=(name, name)).status == 400


def policies_decide():
    arn = user("admin").create_stream(StreamName="door", DataRetentionInHours=1)["StreamARN"]
    user("admin").create_stream(StreamName="vault")
    writer = ("writer", "writer")
    for index, payload in enumerate(
        ("UNSIGNED-PAYLOAD", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD", hashlib.sha256().hexdigest())
    ):
        assert len(put("door", HEADER + CLUSTERS[index], keys=writer, payload=payload)) == 1
    assert (Upload("vault", keys=writer).status, Upload("door", keys=("writer", "wrong")).status) == (400, 403)
    with fails(DENIED, "kinesisvideo:ListFragments"):
        user("writer", ARCHIVE).list_fragments(StreamName="door")
    with fails(DENIED):
        user("nobody").list_streams()
    assert_all_denied("nobody", arn)


def policies_do_not_apply_to_a_session_url():
    secure = ENDPOINTS[0].replace("http", "https")
    session = {"StreamName": "door", "PlaybackMode": "ON_DEMAND", "HLSFragmentSelector": selector()}
    url = user("admin", ARCHIVE, endpoint_url=secure, verify="ca.pem").get_hls_streaming_session_url(**session)
    assert url["HLSStreamingSessionURL"].startswith(secure)
    assert hashes(url["HLSStreamingSessionURL"])[1] == hashes(recording())[1][:75]
    keys = {"AWS_ACCESS_KEY_ID": "writer", "AWS_SECRET_ACCESS_KEY": "writer", "AWS_CA_BUNDLE": "ca.pem"}
    os.environ.update(keys, AWS_ENDPOINT_URL=secure)
    assert millrace("video", "put", "door", "4-libx264-160x120.mkv", "--start", f"@{START}000").returncode == 0
    assert millrace("video", "frames", "door").returncode == 4


def policies_do_not_outlast_the_key_of_a_call():
    user("admin").create_stream(StreamName="gate", DataRetentionInHours=1)
    upload = Upload("gate", keys=("admin", "admin"))
    upload.send(HEADER + CLUSTERS[0]).until("PERSISTED")
    media = user("admin", MEDIA).get_media(StreamName="gate", StartSelector={"StartSelectorType": "EARLIEST"})
    received = fragments(media["Payload"])
    assert next(received)["cluster"] == CLUSTERS[0]

    keys = json.loads(Path("keys.json").read_text())
    keys["AccessKeys"][0]["SecretAccessKey"] = "replaced"
    replace_private("keys.json", json.dumps(keys))
    wait_for("the new secret", lambda: Upload("gate", keys=("admin", "admin")).status == 403)

    assert upload.send(CLUSTERS[1]).until("ERROR")["ErrorId"] == 4500
    assert len(put("gate", HEADER + CLUSTERS[2], keys=("admin", "replaced"))) == 1
    with suppress(BotoCoreError, HTTPError):
        assert next(received, None) is None


def acls_decide():
    arn = user("admin").create_stream(StreamName="door", DataRetentionInHours=1)["StreamARN"]
    assert_all_denied("nobody", arn)
    assert user("nobody").list_streams()["StreamInfoList"] == []
    assert millrace("acl", "add", "IAM:writer", "write", "topic", "__video.door").returncode == 0
    upload = Upload("door", keys=("writer", "writer"))
    upload.send(HEADER + CLUSTERS[0]).until("PERSISTED")
    assert [info["StreamName"] for info in user("writer").list_streams()["StreamInfoList"]] == ["door"]
    assert millrace("acl", "remove", "topic", "__video.door", "--yes").returncode == 0
    wait_for("the removal", lambda: user("writer").list_streams()["StreamInfoList"] == [])
    assert upload.send(CLUSTERS[1]).until("ERROR")["ErrorId"] == 4500
