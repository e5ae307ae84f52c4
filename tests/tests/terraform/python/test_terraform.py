"""Each resource type is applied, updated, imported and destroyed, and each plan in between is empty."""

import io
import json
import re
import subprocess
import zipfile
from pathlib import Path

import boto3
from test_support import DATA, HOME, admin, lines, millrace, s3, wait_for, write_private
from test_terraform_support import BROKER, DEFINITIONS, PROVIDER, Tofu, definition, services

ROOT = Path(__file__).parents[4]


def client(service):
    keys = {"aws_access_key_id": "dummy", "aws_secret_access_key": "dummy"}
    return boto3.client(service, endpoint_url=f"http://{BROKER}", region_name="eu-west-1", **keys)


def archive_in_s3(key, entry, content):
    with zipfile.ZipFile(archive := io.BytesIO(), "w") as file:
        file.writestr(entry, content)
    return s3({f"/plugins/{key}": archive.getvalue()})


def life_cycle(tofu):
    tofu.apply()
    tofu.update()
    tofu.import_all()
    tofu.destroy()


def manual():
    page = (ROOT / "docs/terraform.md").read_text()
    with services() as manager:
        tofu = Tofu(manager, "".join(re.findall(r"```hcl\n(.*?)```", page, re.DOTALL)))
        # The example names its endpoints itself.
        tofu.env = {name: value for name, value in tofu.env.items() if not name.startswith("AWS_ENDPOINT_URL_")}
        tofu.env["AWS_ENDPOINT_URL"] = "http://127.0.0.1:1"
        tofu.apply()

        assert client("kinesis").list_streams()["StreamNames"] == ["clicks"]
        servers = tofu.attribute("aws_msk_cluster.orders", "bootstrap_brokers")
        assert millrace("-b", servers, "topic", "list", "-o", "name").split() == ["orders"]

        tofu.destroy()
        assert client("kinesis").list_streams()["StreamNames"] == []
        assert manager.kafka.list_clusters_v2()["ClusterInfoList"] == []


def coverage():
    with services() as manager:
        schemas = json.loads(Tofu(manager, PROVIDER).run("providers", "schema", "-json"))["provider_schemas"]

    types = {name for it in schemas.values() for name in it["resource_schemas"] if re.match("aws_(kinesis|msk)", name)}
    text = "".join(file.read_text() for file in DEFINITIONS.iterdir())
    # AWS has discontinued the first Analytics API, which is not served.
    assert types - set(re.findall(r'^resource "(\w+)"', text, re.MULTILINE)) == {"aws_kinesis_analytics_application"}


def streams():
    with services() as manager:
        life_cycle(definition(manager, "streams"))
        assert client("kinesis").list_streams()["StreamNames"] == []
        assert client("kinesisvideo").list_streams()["StreamInfoList"] == []


def consumers():
    with services("aws.lambda.endpoint=http://127.0.0.1:4000") as manager:
        millrace("topic", "create", "orders")
        life_cycle(definition(manager, "consumers"))
        assert client("lambda").list_event_source_mappings()["EventSourceMappings"] == []
        assert client("dynamodb").list_tables()["TableNames"] == []


def delivery_streams():
    endpoints = [f"aws.{service}.endpoint=http://127.0.0.1:4000" for service in ("lambda", "opensearch", "glue")]
    with services("aws.firehose.allowed.destinations=127.0.0.1", *endpoints) as manager:
        life_cycle(definition(manager, "delivery_streams"))
        assert client("firehose").list_delivery_streams()["DeliveryStreamNames"] == []


def clusters():
    for user in ("ann", "bob", "eve"):
        write_private(DATA / f"secrets/AmazonMSK_{user}.json", json.dumps({"username": user, "password": "hush"}))
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", "ca.key", "-subj", "/CN=ours"]
    certificate = subprocess.run(request, check=True, capture_output=True, text=True).stdout
    write_private(DATA / "certificate-authorities/ours.pem", certificate)

    with services() as manager:
        life_cycle(definition(manager, "clusters"))
        assert manager.kafka.list_clusters_v2()["ClusterInfoList"] == []
        assert manager.kafka.list_configurations()["Configurations"] == []


def connectors():
    bucket = archive_in_s3("plugin.zip", "README", "The file connectors are built in.")
    (HOME / "lines.txt").write_text("one\ntwo\n")
    copied = HOME / "copy.txt"

    with services(env=bucket) as manager:
        millrace("topic", "create", "lines")
        tofu = definition(manager, "connectors")
        tofu.apply()
        wait_for("the copy", lambda: lines(copied) == ["one", "two"])

        tofu.update()
        tofu.import_all()
        tofu.destroy()
        assert manager.connect.list_connectors()["connectors"] == []


def replicators():
    with services() as manager:
        tofu = definition(manager, "replicators")
        tofu.apply()

        millrace(*admin("east"), "produce", "orders", stdin="one\ntwo\n")
        wait_for("the topic", lambda: "orders" in millrace(*admin("west"), "topic", "list", "-o", "name").split())
        wait_for("the copy", lambda: millrace(*admin("west"), "consume", "orders").split() == ["one", "two"])

        tofu.update()
        tofu.import_all()
        tofu.destroy()
        assert manager.kafka.list_replicators()["Replicators"] == []
        assert manager.connect.list_connectors()["connectors"] == []


def applications():
    bucket = archive_in_s3("job.jar", "META-INF/MANIFEST.MF", "Manifest-Version: 1.0\nMain-Class: Job\n")
    with services(env=bucket) as manager:
        millrace("topic", "create", "orders")
        millrace("produce", "orders", stdin='{"price": 7}\n')
        tofu = definition(manager, "applications")
        tofu.apply()
        wait_for("the output", lambda: millrace("consume", "large_orders").split() == ['{"price":7}'])

        tofu.update()
        tofu.import_all()
        tofu.destroy()
        assert manager.client("kinesisanalyticsv2").list_applications()["ApplicationSummaries"] == []
