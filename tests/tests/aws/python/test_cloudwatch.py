"""PutMetricData in JSON, in CBOR and as a form, and the series that it becomes."""

import gzip
import json
import urllib.request
from urllib.error import HTTPError
from urllib.parse import urlencode

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from test_support import ENDPOINTS, METRICS, client, fails, metric

FORM = "application/x-www-form-urlencoded; charset=utf-8"
CBOR_PATH = "/service/GraniteServiceVersion20100801/operation/PutMetricData"
cloudwatch = client("cloudwatch")


def series(name, namespace, unit="None", **dimensions):
    labels = {"cloudwatch_namespace": namespace, "metric": name, "unit": unit}
    labels |= {f"dimension_{key}": value for key, value in dimensions.items()}
    text = ",".join(f'{key}="{value}"' for key, value in labels.items())
    kinds = ("samples_total", "sum_total", "minimum", "maximum")
    return [metric(f"millrace_cloudwatch_{kind}{{{text}}}") for kind in kinds]


def post(path, body, headers):
    signed = AWSRequest("POST", ENDPOINTS[0] + path, headers, body)
    SigV4Auth(Credentials("dummy", "dummy"), "monitoring", "eu-west-1").add_auth(signed)
    try:
        with urllib.request.urlopen(urllib.request.Request(signed.url, body, dict(signed.headers))) as response:
            return response.status, response.read()
    except HTTPError as error:
        return error.code, error.read()


def form(**members):
    return urlencode({"Action": "PutMetricData", "Version": "2010-08-01", **members}).encode()


def test_nothing_is_exported_before_the_first_call():
    with urllib.request.urlopen(METRICS[0]) as response:
        assert "millrace_cloudwatch_samples_total{" not in response.read().decode()


def test_values_lists_and_statistics_add_up():
    datum = {"MetricName": "Time", "Unit": "Milliseconds", "Dimensions": [{"Name": "Shard Id", "Value": "s"}]}
    statistics = {"SampleCount": 4, "Sum": 20, "Minimum": 2, "Maximum": 9}
    data = [{"Value": 1.5}, {"Values": [1, 3], "Counts": [2, 1]}, {"StatisticValues": statistics}]
    cloudwatch.put_metric_data(Namespace="app", MetricData=[datum | each for each in data])

    assert series("Time", "app", "Milliseconds", Shard_Id="s") == [8, 26.5, 2, 9]


def test_a_form_is_accepted_also_with_gzip():
    member = "MetricData.member.1."
    body = form(
        Namespace="kpl",
        **{
            f"{member}MetricName": "UserRecordsPut",
            f"{member}Dimensions.member.1.Name": "StreamName",
            f"{member}Dimensions.member.1.Value": "a b",
            f"{member}StatisticValues.SampleCount": "2",
            f"{member}StatisticValues.Sum": "1e1",
            f"{member}StatisticValues.Minimum": "4",
            f"{member}StatisticValues.Maximum": "6",
            f"{member}Timestamp": "2026-01-01T00:00:00Z",
            f"{member}Unit": "Count",
        },
    )
    status, response = post("/", body, {"Content-Type": FORM})
    assert status == 200 and b"<PutMetricDataResponse" in response, response
    assert post("/", gzip.compress(body), {"Content-Type": FORM, "Content-Encoding": "gzip"})[0] == 200
    assert series("UserRecordsPut", "kpl", "Count", StreamName="a b") == [4, 20, 4, 6]

    status, response = post("/", form(Action="GetMetricData"), {"Content-Type": FORM})
    assert status == 400 and b"<ErrorResponse" in response, response


def test_json_and_cbor_are_accepted():
    body = json.dumps({"Namespace": "json", "MetricData": [{"MetricName": "m", "Value": 2}]}).encode()
    target = "GraniteServiceVersion20100801.PutMetricData"
    assert post("/", body, {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": target})[0] == 200
    assert series("m", "json") == [1, 2, 2, 2]

    # 3 as a double, a float and an integer, and -1.
    for value in (b"\xfb\x40\x08\0\0\0\0\0\0", b"\xfa\x40\x40\0\0", b"\x03", b"\x20"):
        body = b"\xa2iNamespacedcborjMetricData\x81\xa2jMetricNameameValue" + value
        assert post(CBOR_PATH, body, {"Content-Type": "application/cbor", "smithy-protocol": "rpc-v2-cbor"})[0] == 200
    assert series("m", "cbor") == [4, 8, -1, -1]


def test_text_stays_text():
    dimensions = [{"Name": 'a"} 1', "Value": 'b"\\\nforged 1'}]
    cloudwatch.put_metric_data(Namespace="t", MetricData=[{"MetricName": "m", "Value": 1, "Dimensions": dimensions}])

    assert series("m", "t", a___1='b\\"\\\\\\nforged 1') == [1, 1, 1, 1]
    assert metric("forged") is None


def test_an_invalid_request_stores_nothing():
    with fails("InvalidParameterCombination", "needs one of"):
        cloudwatch.put_metric_data(Namespace="bad", MetricData=[{"MetricName": "a", "Value": 1}, {"MetricName": "b"}])
    assert series("a", "bad") == [None] * 4

    bomb = gzip.compress(form(Namespace="x" * (2 << 20)))
    status, response = post("/", bomb, {"Content-Type": FORM, "Content-Encoding": "gzip"})
    assert status == 400 and b"after decompression" in response, response


def test_the_series_are_bounded():
    def put(first):
        data = [{"MetricName": f"m{number}", "Value": 1} for number in range(first, first + 1000)]
        cloudwatch.put_metric_data(Namespace="many", MetricData=data)

    put(0)
    with fails("InvalidParameterValue", "2000 for one user"):
        put(1000)
    put(0)

    with urllib.request.urlopen(METRICS[0]) as response:
        assert response.read().decode().count("millrace_cloudwatch_samples_total{") == 2000
    assert series("m0", "many") == [2, 2, 1, 1]
    assert metric("millrace_cloudwatch_dropped_total") == 5
