"""Conversion to Parquet, read back with pyarrow."""

import json
from datetime import UTC, date, datetime
from decimal import Decimal

import pyarrow
import pyarrow.parquet
from test_firehose_support import create, errors, last_error, objects, put, routes, settle
from test_support import wait_for


def converting(deserializer=None, serializer=None, **table):
    conversion = {
        "SchemaConfiguration": table,
        "InputFormatConfiguration": {"Deserializer": {"OpenXJsonSerDe": deserializer or {}}},
        "OutputFormatConfiguration": {"Serializer": {"ParquetSerDe": serializer or {}}},
    }
    return {"DataFormatConversionConfiguration": conversion, "Prefix": "data/", "ErrorOutputPrefix": "errors/"}


def parquet_file(bucket):
    [(key, body)] = objects(bucket, "data/").items()
    assert key.endswith(".parquet")
    return pyarrow.parquet.ParquetFile(pyarrow.BufferReader(body))


def test_an_inferred_schema_keeps_every_value():
    create("inferred", **converting())
    nested = [{"tags": ["a", None], "n": [[1], [], None, [2, 3]]}, None, {"tags": []}]
    first = {"ID": 2**63 - 1, "price": 1, "mixed": 1, "ok": True, "items": nested, "empty": {}, "big": 10**30}
    second = {"id": 2, "price": 0.1, "mixed": {"a": "ü"}, "items": [], "late": None}
    bad = [b"[1]", b'{"id": 3} trailing', b'{"id": 4, "Id": 5}']
    put("inferred", [json.dumps(first) + "\n" + json.dumps(second), *bad])
    settle("inferred", 1, len(bad))
    file = parquet_file("inferred")
    nested[2]["n"] = None
    assert file.read().to_pylist() == [
        {
            "id": 2**63 - 1,
            "price": 1.0,
            "mixed": "1",
            "ok": True,
            "items": nested,
            "empty": "{}",
            "big": str(10**30),
            "late": None,
        },
        {
            "id": 2,
            "price": 0.1,
            "mixed": '{"a":"ü"}',
            "ok": None,
            "items": [],
            "empty": None,
            "big": None,
            "late": None,
        },
    ]
    assert file.metadata.row_group(0).column(0).compression == "SNAPPY"
    assert sorted(errors(objects("inferred", "errors/format-conversion-failed/"))) == sorted(bad)


def test_a_large_file_has_several_row_groups():
    create("large", BufferingHints={"SizeInMBs": 64, "IntervalInSeconds": 0}, **converting())
    rows = [{"id": number, "values": [number] * 250_000} for number in range(5)]
    put("large", rows)
    settle("large", len(rows))
    file = parquet_file("large")
    assert file.num_row_groups == 2 and file.read().to_pylist() == rows


def test_a_glue_table_decides_the_types():
    tables = {}

    def get_table(request):
        assert request.headers["x-amz-target"] == "AWSGlue.GetTable"
        columns = tables.get("{DatabaseName}.{Name}".format(**json.loads(request.body)))
        if not columns:
            return 400, {"__type": "EntityNotFoundException"}
        return 200, {"Table": {"StorageDescriptor": {"Columns": [{"Name": n, "Type": t} for n, t in columns.items()]}}}

    routes["/glue"] = get_table
    keys = {"ConvertDotsInJsonKeysToUnderscores": True, "ColumnToJsonKeyMappings": {"ts": "timestamp"}}
    options = {"Compression": "GZIP", "WriterVersion": "V2", "EnableDictionaryCompression": True}
    create("glued", **converting(keys, options, DatabaseName="shop", TableName="orders"))
    record = b"""{"small": "-128", "a.b": 1.5, "price": -12345678901234567890.125, "day": "1969-12-31", "raw": "/w==",
        "timestamp": "2017-02-07T15:13:01.39256Z", "stock": {"7": {"names": ["x"]}, "8": null}, "unknown": 1}"""
    put("glued", [record, b'{"stock": {}}', b'{"small": 128}'])
    wait_for("the missing table", lambda: "shop.orders" in last_error("glued"))
    tables["shop.orders"] = {
        "small": "tinyint",
        "a_b": "float",
        "price": "decimal(30,2)",
        "day": "date",
        "raw": "binary",
        "ts": "timestamp",
        "stock": "map<int,struct<names:array<varchar(9)>>>",
    }
    settle("glued", 2, 1)
    table = parquet_file("glued").read()
    expected = {
        "small": -128,
        "a_b": 1.5,
        "price": Decimal("-12345678901234567890.13"),
        "day": date(1969, 12, 31),
        "raw": b"\xff",
        "ts": datetime(2017, 2, 7, 15, 13, 1, 392560, UTC),
        "stock": [(7, {"names": ["x"]}), (8, None)],
    }
    assert table.to_pylist() == [expected, dict.fromkeys(expected) | {"stock": []}]
    assert table.schema.field("small").type == pyarrow.int8()
    assert "small: expected" in errors(objects("glued", "errors/"))[b'{"small": 128}']["lastErrorMessage"]
