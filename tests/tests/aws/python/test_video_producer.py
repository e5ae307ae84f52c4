"""Requests as AWS's C producer 1.6 sends them through libcurl."""

import json
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.compat import HTTPHeaders
from botocore.credentials import Credentials
from test_support import ENDPOINTS, client
from test_video_support import ARCHIVE, CONTROL, START, create, hashes, recording, selector

ORIGIN = ENDPOINTS[0].replace("http:", "https:")


class Signer(SigV4Auth):
    def headers_to_sign(self, request):
        """The SDKs leave out the headers of a single connection."""
        signed = HTTPHeaders()
        for name, value in request.headers.items():
            signed[name.lower()] = value
        return signed


def post(version, url, body, is_streaming=False, agent="AWS-SDK-KVS-Producer/1.6.4", **headers):
    """The Host header has no port. The body of an upload is signed as empty."""
    headers = {name.replace("_", "-"): value for name, value in headers.items()}
    headers |= {"host": urlsplit(url).hostname}
    if agent:
        headers["user-agent"] = agent
    if is_streaming:
        headers |= {"connection": "keep-alive", "transfer-encoding": "chunked"}
    request = AWSRequest("POST", url, headers, data=b"" if is_streaming else body)
    Signer(Credentials("admin", "admin"), CONTROL, "eu-west-1").add_auth(request)

    Path("body").write_bytes(body)
    command = ["curl", "-sS", "-A", "", f"--http{version}", "--cacert", "ca.pem", "--data-binary", "@body", url]
    command += ["-w", "%{stderr}%{http_version} %{http_code}", "-H", "content-type: application/json"]
    command += [word for header in request.headers.items() for word in ("-H", ": ".join(header))]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.stderr == f"{version} 200", done
    return done.stdout


def data_endpoint(version, stream, **headers):
    request = json.dumps({"StreamName": stream, "APIName": "PUT_MEDIA"}).encode()
    return json.loads(post(version, f"{ORIGIN}/getDataEndpoint", request, **headers))["DataEndpoint"]


def test_uploads():
    for version in ("1.1", "2"):
        stream = f"camera-{version}"
        create(stream)
        assert data_endpoint(version, stream) == ORIGIN
        assert data_endpoint(version, stream, x_forwarded_for="192.0.2.1") == "https://127.0.0.1"
        assert data_endpoint(version, stream, agent="doorbell/1.0") == ORIGIN
        for agent in (None, "millrace/0.3.0-dev", "millrace/1.0.0"):
            assert data_endpoint(version, stream, agent=agent) == "https://127.0.0.1", agent

        headers = {
            "x_amzn_stream_name": stream,
            "x_amzn_producer_start_timestamp": f"{START}.000",
            "x_amzn_fragment_acknowledgment_required": "1",
            "x_amzn_fragment_timecode_type": "RELATIVE",
        }
        acknowledgements = post(version, f"{ORIGIN}/putMedia", recording(), is_streaming=True, **headers)
        assert acknowledgements.count("PERSISTED") == 4 and "ERROR" not in acknowledgements, acknowledgements

        clip = client(ARCHIVE).get_clip(StreamName=stream, ClipFragmentSelector=selector())["Payload"].read()
        assert hashes(clip) == hashes(recording())
