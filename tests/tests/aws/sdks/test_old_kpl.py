"""The KPL 0.15, which asks STS for its account. Firehose unpacks its aggregates."""

import os
import shutil
import subprocess
from pathlib import Path
from urllib.parse import urlparse

from test_firehose_support import create, lines, objects, processors, settle, stream_source
from test_scene import has_metrics
from test_support import ENDPOINTS, client, wait_for

COUNT = 2000


def test_records_arrive():
    client("kinesis").create_stream(StreamName="orders", ShardCount=2)
    create("orders", stream_source("orders"), **processors(AppendDelimiterToRecord={}))

    # This release takes a directory in OpenSSL's layout.
    Path("trusted").mkdir()
    shutil.copy(os.environ["CA_FILE"], "trusted/ca.pem")
    subprocess.run(["openssl", "rehash", "trusted"], check=True)
    arguments = ["orders", urlparse(ENDPOINTS[0]).port, Path("trusted").absolute(), COUNT]
    with subprocess.Popen(["java", "-Xmx256m", "OldProducer", *map(str, arguments)], stdin=subprocess.PIPE) as producer:
        wait_for("the KPL's metrics", lambda: has_metrics("KinesisProducerLibrary"), 180)
    assert producer.returncode == 0

    settle("orders", COUNT)
    assert sorted(map(int, lines(objects("orders")))) == list(range(COUNT))
