"""`millrace sql` with embedded Flink."""

import json
import os
import shutil
import signal
import subprocess

from test_analytics_support import Broker, committed, parse, produce, query
from test_support import AWKWARD_PASSWORD, HOME, attempt, millrace, refused

ORDERS = [
    {"id": 1, "item": "tea", "price": 2.5, "user": {"name": "ann"}, "tags": ["a"], "at": "2026-01-01T00:00:01Z"},
    {"id": 2, "item": "tea", "price": 3, "user": None, "tags": [], "at": "2026-01-01T00:00:59Z"},
    {"id": 3, "item": "jam\x1b[0m", "price": 7, "user": None, "tags": None, "at": "2026-01-01T00:01:00Z"},
]
SCRIPT = """
SELECT * FROM orders ORDER BY id;
SELECT payload, record_offset FROM `app-logs`;
SELECT id, kind FROM orders LEFT JOIN kinds USING (item) WHERE id <> 2 ORDER BY id;
CREATE TABLE timed (price DECIMAL(9, 2), `at` TIMESTAMP_LTZ(3), WATERMARK FOR `at` AS `at`) WITH ('topic' = 'orders');
CREATE TABLE minutes AS SELECT window_start, SUM(price) AS total
FROM TUMBLE(TABLE timed, DESCRIPTOR(`at`), INTERVAL '1' MINUTE) GROUP BY window_start, window_end;
"""


def aggregation():
    with Broker():
        produce("orders", ORDERS)
        rows = query("SELECT item, COUNT(*) AS sales, SUM(price) AS total FROM orders WHERE id < 3 GROUP BY item")
        assert rows == [{"item": "tea", "sales": 2, "total": 5.5}], rows


def tables():
    with Broker():
        produce("orders", ORDERS, partitions=3)
        produce("app-logs", ["not JSON"])
        (HOME / "kinds.csv").write_text("item;kind\r\ntea;thé\r\n", encoding="utf-16")
        (HOME / "script.sql").write_text(SCRIPT, encoding="utf-8-sig", newline="\r\n")
        command = ["sql", "--bounded", "--reference", "kinds=kinds.csv", "--file", "script.sql", "-o", "json"]
        assert "Optimized Execution Plan" in millrace(*command, "--dry-run")
        assert "minutes" not in millrace("topic", "list")
        joined = [{"id": 1, "kind": "thé"}, {"id": 3, "kind": None}]
        assert parse(millrace(*command)) == [*ORDERS, {"payload": "not JSON", "record_offset": 0}, *joined]
        assert sorted(tuple(json.loads(row).values()) for row in committed("minutes")) == [
            ("2026-01-01T00:00:00", 5.5),
            ("2026-01-01T00:01:00", 7),
        ]
        totals = "SELECT item, SUM(price) AS total FROM orders GROUP BY item ORDER BY total"
        assert (
            millrace("sql", "--bounded", stdin=totals) == "item          total\ntea           5.5\njam\\u{1b}[0m  7.0\n"
        )


def errors():
    with Broker():
        produce("orders", ORDERS)
        produce("mixed", [{"id": 1}, "{broken"])
        millrace("topic", "create", "unused")
        for sql, expected in [
            ("SELECT 1;\nSELECT id FORM orders", "line 2, column 16: syntax error"),
            ("SELECT id,\n  value FROM orders", "If value is a name, put it in backticks."),
            (
                "SELECT id,\n  cost FROM orders",
                "line 2, column 3: Column 'cost' not found in any table\n    cost FROM orders\n    ^",
            ),
            ("SELECT * FROM order_s", "line 1, column 15: Object 'order_s' not found"),
            ("SELECT * FROM unused", "unused has no records to infer columns from"),
            ("SELECT * FROM mixed", "the record '{broken' does not match the table"),
            ("SELECT * FROM RANDOM_CUT_FOREST(TABLE orders, 0)", "number_of_trees of RANDOM_CUT_FOREST is 0"),
        ]:
            shown = refused(expected, "sql", "--bounded", sql)
            assert "Exception" not in shown and "org.apache" not in shown, shown
        assert query("SELECT * FROM mixed /*+ OPTIONS('json.ignore-parse-errors' = 'true') */") == [{"id": 1}]
        without_java = {"PATH": os.path.dirname(shutil.which("millrace"))}
        refused("default-jdk-headless", "sql", "SELECT 1", env=without_java)
        refused("jars are missing", "sql", "--offline", "SELECT 1", env={"MILLRACE_CACHE": str(HOME / "empty")})
    assert attempt("sql", "SELECT 1").returncode == 3


def endless():
    """The fixture fails the test if a JVM is left."""
    temporary = HOME / "tmp"
    temporary.mkdir()
    with Broker():
        produce("orders", ORDERS[:1])
        command = ["millrace", "sql", "-o", "json", "SELECT COUNT(*) AS n FROM orders"]

        def start():
            process = subprocess.Popen(command, stdout=subprocess.PIPE, env={**os.environ, "TMPDIR": str(temporary)})
            assert json.loads(process.stdout.readline()) == {"n": 1}
            return process

        process = start()
        produce("orders", ORDERS[:1])
        assert [json.loads(process.stdout.readline()) for _ in "ab"] == [{"_op": "-U", "n": 1}, {"_op": "+U", "n": 2}]
        process.send_signal(signal.SIGINT)
        assert process.wait() == 130
        process = start()
        process.stdout.close()
        assert process.wait() == 0
        assert not list(temporary.iterdir())
        process = start()
        process.kill()
        process.wait()


def secured():
    subject = ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"]
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", "key.pem", "-out", "ca.pem"]
    subprocess.run([*request, *subject], check=True, capture_output=True)
    (HOME / "broker.pem").write_text((HOME / "key.pem").read_text() + (HOME / "ca.pem").read_text())
    (HOME / "server.properties").write_text("""
        listeners=PLAINTEXT://localhost:9092,SASL_SSL://localhost:9094
        ssl.keystore.type=PEM
        ssl.keystore.location=broker.pem
        sasl.enabled.mechanisms=SCRAM-SHA-512
        listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=\
            org.apache.kafka.common.security.scram.ScramLoginModule required;
    """)
    (HOME / "kcat.conf").write_text("""
        metadata.broker.list=localhost:9094
        security.protocol=sasl_ssl
        ssl.ca.location=ca.pem
        sasl.mechanisms=SCRAM-SHA-512
        sasl.username=ann
    """)
    with Broker("server.properties"):
        millrace("user", "create", "ann", stdin=AWKWARD_PASSWORD)
        produce("orders", ORDERS[:1])
        sql = "SHOW CREATE TABLE orders; EXPLAIN SELECT * FROM orders; SELECT item FROM orders"
        client = "--command-config", "kcat.conf", f"-Xsasl.password={AWKWARD_PASSWORD}"
        done = attempt(*client, "sql", "--bounded", "--verbose", sql)
        assert done.stdout.endswith("item\ntea\n"), (done.stdout, done.stderr[-3000:])
        assert "hush" not in done.stdout + done.stderr
