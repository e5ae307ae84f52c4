"""Who reads secrets back, and how the manager stores them. Each secret contains `hush`."""

import base64
import os

from test_connectors import Connector, worker_configuration
from test_support import (
    DATA,
    DESCRIBE,
    HOME,
    MASK,
    OFFLINE,
    Manager,
    access_key,
    allow,
    millrace,
    refused,
    write_private,
)

SECRETS = {
    "database.password": "hush1",
    "oracle.url": "jdbc:oracle:thin:ann/hush2@127.0.0.1:1521/shop",
    "http.url": "http://127.0.0.1/events?api_key=hush3",
    "http.headers": "Authorization:Basic hush4",
}
PUBLIC = {"connector.class": "FileStreamSink", "topics": "t"}
# Terraform compares the text, so its order, spaces and comments matter.
WORKER_FILE = (
    "# Formerly database.password=hush0\n"
    "offset.flush.interval.ms = 1000\r\n"
    "config.providers.secretManager.param.aws.region=us-east-1\n\n"
) + "\n".join(f"{key}={value}" for key, value in SECRETS.items())
USERS = {
    "reader": [allow(DESCRIBE)],
    "connectors": [allow([*DESCRIBE, "kafkaconnect:CreateConnector"])],
    "workers": [allow([*DESCRIBE, "kafkaconnect:CreateWorkerConfiguration"])],
    "denied": [allow("kafkaconnect:*"), {**allow("kafkaconnect:Create*"), "Effect": "Deny"}],
}
MASTER_KEYS = DATA / "master-keys"


def worker_file(client, worker):
    described = client.describe_worker_configuration(workerConfigurationArn=worker["workerConfigurationArn"])
    return base64.b64decode(described["latestRevision"]["propertiesFileContent"]).decode()


def clients(manager):
    manager.set_users(USERS)
    return {user: manager.client("kafkaconnect", access_key(user)) for user in USERS}


def read_back_worker_configuration():
    with Manager() as manager:
        worker = worker_configuration(manager, "worker", WORKER_FILE)
        others = clients(manager)
        for user, client in others.items():
            shown = worker_file(client, worker)
            assert "hush" not in shown and "offset.flush.interval.ms" in shown, (user, shown)
            assert all(f"{key}={MASK}" in shown for key in SECRETS), (user, shown)

        content = base64.b64encode(WORKER_FILE.encode()).decode()
        own = others["workers"].create_worker_configuration(name="own", propertiesFileContent=content)
        assert worker_file(others["workers"], own) == WORKER_FILE
        assert worker_file(manager.client("kafkaconnect"), own) == WORKER_FILE


def read_back_connector():
    with Manager(env=OFFLINE) as manager:
        cluster = manager.create("data", brokers=1)
        sent, masked = PUBLIC | SECRETS, PUBLIC | dict.fromkeys(SECRETS, MASK)
        sink = Connector(manager, "sink", manager.bootstrap(cluster), sent)
        assert sink.settle("FAILED")["connectorConfiguration"] == sent

        # A mask that is sent back keeps its value.
        change = {"database.password": "hush5"}
        arn = sink.change("update", "FAILED", connectorConfiguration=masked | change)["connectorOperationArn"]
        current = sink.describe()["connectorConfiguration"]
        assert MASK not in current.values()
        for user, client in clients(manager).items():
            operation = client.describe_connector_operation(connectorOperationArn=arn)
            shown = [operation[f"{side}ConnectorConfiguration"] for side in ("origin", "target")]
            shown.append(client.describe_connector(connectorArn=sink.arn)["connectorConfiguration"])
            assert shown == ([sent, sent | change, current] if user == "connectors" else [masked] * 3), (user, shown)
            assert "hush" not in str(
                [client.list_connectors(), client.list_connector_operations(connectorArn=sink.arn)]
            )

        # The command's key may create connectors.
        printed = ""
        for command in (["describe", "sink"], ["list"], ["update", "sink", "-c", "topics=u", "--dry-run"]):
            for output in ("table", "json"):
                printed += millrace("connector", *command, "-o", output)
        assert MASK in printed and "hush" not in printed, printed
        assert "hush" not in (HOME / "manager.log").read_text()
        sink.delete()
        manager.delete(cluster)


def master_key(name):
    return f"{name}={base64.b64encode(os.urandom(32)).decode()}\n"


def files_with_secrets():
    """The brokers' files come and go, and no worker has written to them."""
    files = [path for kind in ("connectors", "worker-configurations") for path in (DATA / kind).rglob("*")]
    forms = b"hush", base64.b64encode(WORKER_FILE.encode())
    return [path for path in files if path.is_file() and any(form in path.read_bytes() for form in forms)]


def encrypted_records():
    old, new = master_key("key-2025"), master_key("key-2026")
    with Manager(env=OFFLINE) as manager:

        def restart(keys):
            manager.kill()
            write_private(MASTER_KEYS, keys)
            manager.start()

        cluster = manager.create("data", brokers=1)
        earlier = worker_configuration(manager, "earlier", WORKER_FILE)
        assert files_with_secrets()
        restart(old)
        later = worker_configuration(manager, "later", WORKER_FILE)
        sink = Connector(manager, "sink", manager.bootstrap(cluster), PUBLIC | SECRETS, workerConfiguration=later)
        sink.settle("FAILED")

        manager.kill()
        assert not files_with_secrets(), files_with_secrets()
        start = "manager", "--listen", "127.0.0.1:0"
        MASTER_KEYS.chmod(0o644)
        refused("chmod", *start)
        MASTER_KEYS.unlink()
        refused("lacks the master key key-2025", *start)
        write_private(MASTER_KEYS, master_key("key-2025"))
        refused("key-2025 has another value", *start)

        # After a start with both keys, no record needs the old one.
        for keys in (old, new + old, new):
            restart(keys)
            assert [worker_file(manager.connect, worker) for worker in (earlier, later)] == [WORKER_FILE] * 2
            assert sink.describe()["connectorConfiguration"] == PUBLIC | SECRETS
        sink.delete()
        assert not files_with_secrets(), files_with_secrets()
        manager.delete(cluster)
