"""Deliveries to local buckets, SeaweedFS and OpenSearch."""

import gzip
import json
import os
import pwd
import shutil
import subprocess
import tempfile
import urllib.request
from contextlib import contextmanager
from pathlib import Path

from test_firehose_crash import create_erratic, kills_under_load, owner
from test_firehose_keys import KEYS, QUERY
from test_firehose_support import (
    AT_ONCE,
    ROLE,
    create,
    errors,
    firehose,
    last_error,
    objects,
    partitioned,
    put,
    s3,
    settle,
)
from test_support import client, wait_for


def local_buckets_survive_kills():
    create("local")
    kills_under_load("local", lambda: objects("local"))


def seaweedfs_gets_each_record_once():
    store = client("s3", endpoint_url=os.environ["S3_ENDPOINT"])

    def read(bucket):
        pages = store.get_paginator("list_objects_v2").paginate(Bucket=bucket)
        keys = [entry["Key"] for page in pages for entry in page.get("Contents", [])]
        return {key: store.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}

    for bucket in ("names", "erratic"):
        store.create_bucket(Bucket=bucket)
    create("names", Prefix="größe=a b+c%2F&?#/", CompressionFormat="GZIP")
    put("names", [b"a", b"b"])
    [(key, body)] = wait_for("an object", lambda: read("names")).items()
    assert (
        key.startswith("größe=a b+c%2F&?#/") and store.head_object(Bucket="names", Key=key)["ContentEncoding"] == "gzip"
    )
    assert gzip.decompress(body) == b"ab"
    create("names-2", BucketARN="arn:aws:s3:::names", **QUERY, **partitioned("/logs/!{partitionKeyFromQuery:k}/"))
    put("names-2", [{"k": key} for key in KEYS])
    settle("names-2", len(KEYS), node=owner("names-2"))
    assert sorted(json.loads(body)["k"] for key, body in read("names").items() if "logs/" in key) == sorted(KEYS)
    create_erratic("erratic")
    kills_under_load("erratic", lambda: read("erratic"))


@contextmanager
def opensearch():
    """OpenSearch must not run as root, so the user nobody runs a copy of it."""
    with tempfile.TemporaryDirectory() as directory:
        home = Path(shutil.copytree(os.environ["OPENSEARCH_HOME"], directory, dirs_exist_ok=True))
        options = ["-Xmx512m", "-XX:TieredStopAtLevel=1", "-javaagent:agent/opensearch-agent.jar"]
        (home / "config/jvm.options").write_text("\n".join(options))
        settings = {"discovery.type": "single-node", "network.host": "127.0.0.1"}
        settings["cluster.routing.allocation.disk.threshold_enabled"] = False
        (home / "config/opensearch.yml").write_text(json.dumps(settings))
        subprocess.run(["chown", "-R", "nobody", home], check=True)
        java = Path(shutil.which("java")).resolve().parents[1]
        environment = {"PATH": os.defpath, "OPENSEARCH_JAVA_HOME": java, "OPENSEARCH_TMPDIR": home}
        user = {"user": "nobody", "group": pwd.getpwnam("nobody").pw_gid, "extra_groups": []}
        command = ["bash", "bin/opensearch", "--quiet"]
        with subprocess.Popen(command, cwd=home, env=environment, stdin=subprocess.DEVNULL, stdout=2, **user) as server:
            try:
                yield server
            finally:
                server.kill()


def opensearch_indexes_what_waited_for_it():
    def search():
        with urllib.request.urlopen("http://127.0.0.1:9200/logs-*/_search?size=1000") as response:
            return json.load(response)["hits"]["hits"]

    destination = {"RoleARN": ROLE, "ClusterEndpoint": "http://127.0.0.1:9200", "IndexName": "logs"}
    destination |= {
        "BufferingHints": AT_ONCE,
        "S3Configuration": s3("logs"),
        "RetryOptions": {"DurationInSeconds": 900},
    }
    firehose.create_delivery_stream(
        DeliveryStreamName="logs", AmazonopensearchserviceDestinationConfiguration=destination
    )
    put("logs", [json.dumps({"n": n, "text": "größe"}, indent=1) for n in range(500)])
    wait_for("the outage", lambda: "Lag: 500 records" in last_error("logs"))
    with opensearch() as server:
        wait_for("OpenSearch", lambda: server.poll() is not None or not last_error("logs"), 400)
        assert server.poll() is None
        put("logs", [{"n": "not a number"}, {"n": 500}])
        settle("logs", 501, 1)
        wait_for("a refresh", lambda: sorted(hit["_source"]["n"] for hit in search()) == list(range(501)))
        assert "mapper_parsing_exception" in errors(objects("logs"))[b'{"n": "not a number"}']["errorMessage"]
