"""PostgreSQL, Debezium, a topic and a file sink, across kill -9 of workers, a broker and the manager."""

import os
import re
import shutil
import subprocess
from contextlib import contextmanager
from pathlib import Path

from test_connectors import Connector, worker_configuration
from test_support import DATA, HOME, Manager, fails, kill, lines, millrace, pids, wait_for

PASSWORD = "open sesame"
ROWS_PER_ROUND = 200


@contextmanager
def postgres():
    """Yields a function that runs SQL. The test has its own network namespace, so the default port is free."""
    programs = max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent
    data, password = HOME / "postgres", HOME / "postgres-password"
    HOME.chmod(0o755)
    data.mkdir()
    shutil.chown(data, "nobody")
    password.write_text(PASSWORD)
    initdb = [programs / "initdb", "-U", "postgres", "-A", "scram-sha-256", f"--pwfile={password}", data]
    subprocess.run(initdb, user="nobody", check=True, stdout=subprocess.DEVNULL)
    server = [programs / "postgres", "-D", data, "-k", "", "-h", "127.0.0.1", "-c", "wal_level=logical"]
    server = subprocess.Popen(server, user="nobody", stderr=subprocess.DEVNULL)
    psql = [programs / "psql", "-q", "-h", "127.0.0.1", "-U", "postgres", "-c"]
    try:
        wait_for("PostgreSQL", lambda: subprocess.run([programs / "pg_isready", "-qh", "127.0.0.1"]).returncode == 0)
        yield lambda sql: subprocess.run([*psql, sql], env={"PGPASSWORD": PASSWORD}, check=True)
    finally:
        server.terminate()


def pipeline():
    with postgres() as sql, Manager() as manager:
        sql("CREATE TABLE orders (id serial PRIMARY KEY); INSERT INTO orders DEFAULT VALUES")
        cluster = manager.create("shop")
        servers, output = manager.bootstrap(cluster), HOME / "orders.txt"
        millrace("-b", servers, "topic", "create", "shop.public.orders", "--partitions", "3")
        shutil.make_archive("debezium", "zip", os.environ["DEBEZIUM_JARS"])
        location = {"s3Location": {"bucketArn": f"file://{HOME}", "fileKey": "debezium.zip"}}
        plugin = manager.connect.create_custom_plugin(name="debezium", contentType="ZIP", location=location)
        plugin = {"customPluginArn": plugin["customPluginArn"]}
        wait_for(
            "the plugin", lambda: manager.connect.describe_custom_plugin(**plugin)["customPluginState"] == "ACTIVE"
        )
        (HOME / "debezium.zip").unlink()

        configuration = {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "database.hostname": "127.0.0.1",
            "database.user": "postgres",
            "database.password": PASSWORD,
            "database.dbname": "postgres",
            "plugin.name": "pgoutput",
            "topic.prefix": "shop",
        }
        text = "value.converter=org.apache.kafka.connect.json.JsonConverter\nvalue.converter.schemas.enable=false"
        fields = {"plugins": [{"customPlugin": {**plugin, "revision": 1}}]}
        fields["workerConfiguration"] = worker_configuration(manager, "json", text)
        source = Connector(manager, "changes", servers, configuration, **fields)
        configuration = {"connector.class": "FileStreamSink", "topics": "shop.public.orders", "file": str(output)}
        sink = Connector(manager, "archive", servers, configuration)
        source.settle("RUNNING")
        assert PASSWORD not in str(manager.reader().describe_connector(connectorArn=source.arn))
        sink.settle("RUNNING")
        with fails("BadRequestException", "in use by connector changes"):
            manager.connect.delete_custom_plugin(**plugin)

        def restart_manager():
            worker = source.pids()[0]
            manager.kill()
            kill(worker)
            manager.start()

        faults = [
            lambda: kill(source.pids()[0]),
            lambda: kill(pids("shop")[1]),
            lambda: kill(sink.pids()[0]),
            restart_manager,
        ]
        insert = f"INSERT INTO orders SELECT nextval('orders_id_seq') FROM generate_series(1, {ROWS_PER_ROUND // 2})"
        arrived = lambda: set(map(int, re.findall(r'"after":\{"id":(\d+)\}', "\n".join(lines(output)))))  # noqa: E731
        wait_for("the snapshot", lambda: arrived() == {1})
        for done, fault in enumerate(faults, 1):
            sql(insert)
            fault()
            sql(insert)
            expected = set(range(1, 2 + done * ROWS_PER_ROUND))
            wait_for(f"the rows of round {done}", lambda expected=expected: arrived() == expected, 400)
        print(f"{len(arrived())} rows arrived in {len(lines(output))} records")

        assert PASSWORD not in (DATA / "connectors/changes/worker-1/output.log").read_text()
        for connector in (source, sink):
            connector.settle("RUNNING")
            connector.delete()
        manager.delete(cluster)
