"""SQL gives the right result, or says why it cannot."""

import hashlib
import json
import subprocess
import time
from contextlib import contextmanager

from test_analytics_support import PATIENCE, SERVERS, Broker, committed, compile_java, jars, parse, produce, query
from test_destinations import ENDPOINT, client
from test_support import HOME, millrace, refused, wait_for


def create_stream(name):
    kinesis = client("kinesis")
    kinesis.create_stream(StreamName=name, ShardCount=1)
    kinesis.get_waiter("stream_exists").wait(StreamName=name, WaiterConfig={"Delay": 1})
    return kinesis


def aggregate(records):
    def field(tag, data):
        return bytes([tag, len(data)]) + data

    message = field(0x0A, b"k") + b"".join(field(0x1A, b"\x08\x00" + field(0x1A, data)) for data in records)
    return b"\xf3\x89\x9a\xc2" + message + hashlib.md5(message).digest()


def aggregates():
    with Broker("--override", f"aws.listeners={ENDPOINT}"):
        kinesis = create_stream("packed")
        numbers = [json.dumps({"n": n}).encode() for n in range(1, 7)]
        damaged = aggregate(numbers)[:-1] + b"?"
        lines = create_stream("lines")
        for data in (b"\n".join(numbers[:2]) + b"\0", aggregate([b"".join(numbers[2:4])]), b'[{"n":5}] {"n":6,"m":1}'):
            lines.put_record(StreamName="lines", Data=data, PartitionKey="k")
        for data in (aggregate(numbers[:4]), aggregate(numbers[4:5]), numbers[5]):
            kinesis.put_record(StreamName="packed", Data=data, PartitionKey="k")
        create_stream("damaged").put_record(StreamName="damaged", Data=damaged, PartitionKey="k")

        rows = query("""
            SELECT COUNT(*) AS n, SUM(n) AS total, MAX(record_offset) AS newest FROM packed;
            CREATE TABLE texts (line STRING) WITH ('topic' = 'packed;damaged', 'format' = 'raw');
            SELECT COUNT(*) AS n FROM texts;
            SELECT SUM(n) AS total, SUM(m) AS m FROM lines""")
        assert rows == [{"n": 6, "total": 21, "newest": 2}, {"n": 7}, {"total": 21, "m": 1}], rows


def inferred_types():
    usual = {"n": 1, "ok": True, "part": {"sizes": [1]}, "price": 0.5, "at": "2026-01-31T08:00:00.123Z"}
    with Broker():
        for topic, record, expected in [
            ("fraction", {"n": 2.5}, "the column n was inferred as BIGINT, which cannot hold 2.5"),
            ("nested", {"part": {"sizes": [1, 0.5]}}, "the column part.sizes was inferred as BIGINT"),
            ("word", {"ok": "yes"}, 'the column ok was inferred as BOOLEAN, which cannot hold "yes"'),
            ("micros", {"at": "2026-01-31T08:00:00.123456Z"}, "the column at was inferred as TIMESTAMP"),
            ("long", {"price": 2**53 + 1}, "the column price was inferred as DOUBLE"),
            ("padded", {"n": "007"}, 'the column n was inferred as BIGINT, which cannot hold "007"'),
            ("unit", {"price": "1d"}, 'the column price was inferred as DOUBLE, which cannot hold "1d"'),
        ]:
            produce(topic, [usual | record, usual | {"n": 1.0}, *[usual] * 1100])
            refused(expected, "sql", "--bounded", f"SELECT SUM(n) FROM {topic}")

        quoted = [{"n": "2", "price": "1.5"}, {"n": "0", "price": "20"}, {"n": "-1", "price": "-0.5"}]
        produce("quoted", [*quoted, *[usual] * 1100])
        assert query("SELECT SUM(n) AS n, SUM(price) AS price FROM quoted") == [{"n": 1101, "price": 571.0}]

        rows = query("""
            SELECT SUM(n) AS total FROM fraction /*+ OPTIONS('json.ignore-parse-errors' = 'true') */;
            CREATE TABLE fraction (n DOUBLE);
            SELECT SUM(n) AS total FROM fraction""")
        assert rows == [{"total": 1101}, {"total": 1103.5}], rows


def exact_values():
    skip = "'json.ignore-parse-errors' = 'true'"
    long = "12345678901234567.89"
    (HOME / "codes.csv").write_text(f'code,version,amount,name\n12E3,1.10,{long}," a "\n')
    with Broker():
        produce(
            "shapes",
            [
                {"id": 1, "n": {"id": 9}, "last": 1},
                {"id": 2, "n": [5, 6], "a": [[2], 3], "r": [{"x": 1}], "last": 2},
                {"id": 3, "a": {"id": 9}, "r": {"x": {"id": 9}}, "b": "YQ", "last": 3},
                '[7, [{"id": 9}], {"id": 9, "id": 4, "last": 4}] {"id": 9, "a": [',
            ],
        )
        produce("flags", [{"ok": {"id": 9}, "id": 1}])
        produce("junk", ['{"id": 1} not JSON'])
        numbers = f"[{long},1.10,12E3,-0.0]"
        times = ["2026-01-31T08:00:00.5+00:00", "2026-02-01T01:30:00.5+17:30", "2026-01-31T03:00:00.5-0500"]
        millrace("topic", "create", "texts")
        keyed = f'{{"k": {{"j": 9}}, "j": 1}}|{{"s": {numbers}, "t": {json.dumps(times)}}}'
        millrace("produce", "texts", "-K", "|", stdin=keyed)

        sql = f"""
            CREATE TABLE shapes (id INT, n INT, a ARRAY<INT>, r ROW<x INT>, b BYTES, `last` INT) WITH ({skip});
            SELECT * FROM shapes;
            CREATE TABLE texts (k INT, j INT, s STRING, t ARRAY<TIMESTAMP_LTZ(3)>) WITH (
                'key.format' = 'json', 'key.fields' = 'k;j', 'value.fields-include' = 'EXCEPT_KEY',
                'key.json.ignore-parse-errors' = 'true');
            SELECT * FROM texts;
            CREATE TABLE declared (code STRING, version STRING, amount STRING, name STRING);
            SELECT * FROM declared;
            SELECT code, version FROM inferred"""
        empty = dict.fromkeys("narb")
        rows = query(sql, "--reference", "declared=codes.csv", "--reference", "inferred=codes.csv")
        assert rows == [
            empty | {"id": 1, "last": 1},
            empty | {"id": 2, "a": [None, 3], "last": 2},
            empty | {"id": 3, "r": {"x": None}, "last": 3},
            empty | {"id": 4, "last": 4},
            {"k": None, "j": 1, "s": numbers, "t": ["2026-01-31T08:00:00.5Z"] * 3},
            {"code": "12E3", "version": "1.10", "amount": long, "name": " a "},
            {"code": "12E3", "version": 1.1},
        ], rows

        for topic, expected in [
            ("flags", 'the column ok is BOOLEAN, which cannot hold {"id":9}'),
            ("junk", """the record '{"id": 1} not JSON' does not match the table"""),
        ]:
            refused(expected, "sql", "--bounded", f"CREATE TABLE {topic} (id INT, ok BOOLEAN); SELECT * FROM {topic}")


def open_transaction():
    compile_java("OpenTransaction.java", jars())
    with Broker():
        # The last stable offset of the other partition is 0.
        produce("numbers", [{"n": 1}], partitions=2)
        class_path = ":".join(map(str, ["classes", *jars()]))
        subprocess.run(["java", "-cp", class_path, "OpenTransaction", SERVERS, "numbers", '{"n": 2}'], check=True)
        produce("numbers", [{"n": 3}])

        command = ["millrace", "sql", "--bounded", "-o", "json", "SELECT n FROM numbers"]
        rows = parse(subprocess.check_output(command, text=True, timeout=PATIENCE))
        assert rows == [{"n": 1}], rows


def flink_defaults():
    with Broker():
        produce("times", [{"t": f"2026-01-0{day} 08:00:00"} for day in (1, 2)] + [{"t": "2026-01-03T08:00:00"}])
        millrace("consume", "times", "--group", "readers", "--count", 1)
        named = "'connector' = 'kafka', 'format' = 'json', 'json.ignore-parse-errors' = 'true'"
        rows = query(f"""
            CREATE TABLE times (t TIMESTAMP(3)) WITH ({named});
            CREATE TABLE copies (t TIMESTAMP(3)) WITH ({named});
            INSERT INTO copies SELECT t FROM times;
            SELECT COUNT(t) AS n FROM times /*+ OPTIONS('properties.group.id' = 'readers') */;
            SELECT COUNT(t) AS n FROM times /*+ OPTIONS('properties.group.id' = 'new') */""")
        assert rows == [{"n": 2}, {"n": 3}], rows
        assert [json.loads(row)["t"] for row in committed("copies")] == [f"2026-01-0{d} 08:00:00" for d in (1, 2, 3)]


@contextmanager
def endless(sql):
    command = ["millrace", "sql", "-o", "json", sql]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.terminate()


def windows_across_a_split():
    sql = """SELECT SUM(n) AS n, MAX(tick) AS tick
        FROM TUMBLE(TABLE clicks, DESCRIPTOR(record_time), INTERVAL '1' SECOND)
        GROUP BY window_start, window_end"""
    with Broker("--override", f"aws.listeners={ENDPOINT}"):
        kinesis = create_stream("clicks")

        def put(ticks, n):
            """Ten keys per tick, and five ticks per second."""
            for tick in ticks:
                records = [{"Data": json.dumps({"n": n, "tick": tick}), "PartitionKey": str(key)} for key in range(10)]
                assert kinesis.put_records(StreamName="clicks", Records=records)["FailedRecordCount"] == 0
                time.sleep(0.2)

        put(range(15), 0)
        with endless(sql) as process:
            windows = map(json.loads, process.stdout)
            assert next(windows)["n"] == 0
            kinesis.update_shard_count(StreamName="clicks", TargetShardCount=2, ScalingType="UNIFORM_SCALING")
            put(range(15, 75), 1)
            put(range(75, 100), 0)

            total = 0
            while (window := next(windows))["tick"] < 80:
                total += window["n"]
            assert total + window["n"] == 600, total + window["n"]


def late_rows():
    sql = """CREATE TABLE events (t TIMESTAMP(3), WATERMARK FOR t AS t);
        SELECT COUNT(*) AS n FROM TUMBLE(TABLE events, DESCRIPTOR(t), INTERVAL '1' MINUTE)
        GROUP BY window_start, window_end"""
    early = {"t": "2026-01-01T08:00:00"}
    with Broker():
        produce("events", [early, {"t": "2026-01-01T09:00:00"}])
        with endless(sql) as process:
            assert json.loads(process.stdout.readline()) == {"n": 1}
            for total in (1, 2):
                # Flink buffers rows until the watermark ends another window.
                produce("events", [early, {"t": f"2026-01-01T1{total}:00:00"}])
                warning = process.stderr.readline()
                assert warning.startswith(f"millrace: warning: at least {total} late row(s) were dropped"), warning


def bounded_windows():
    """The forest's name selects streaming mode."""
    sql = """/* RANDOM_CUT_FOREST */
        CREATE TABLE events (t TIMESTAMP(3), WATERMARK FOR t AS t);
        SELECT COUNT(*) AS n FROM TUMBLE(TABLE events, DESCRIPTOR(t), INTERVAL '1' MINUTE)
        GROUP BY window_start, window_end"""
    with Broker():
        produce("events", [{"t": "2026-01-01T09:00:00"}, *[{"t": "2026-01-01T08:00:00"}] * 100_000])
        assert sorted(row["n"] for row in query(sql)) == [1, 100_000]


def failed_insert():
    with Broker():
        produce("orders", [{"n": 1}])
        produce("other", [{"n": 2}])
        with endless("CREATE TABLE copied AS SELECT n FROM orders; SELECT n FROM other") as process:
            assert json.loads(process.stdout.readline()) == {"n": 2}
            wait_for("the copy", lambda: committed("copied"))

            produce("orders", ["not JSON"])
            assert process.wait(60) == 1
            assert "not JSON" in process.stderr.read()
