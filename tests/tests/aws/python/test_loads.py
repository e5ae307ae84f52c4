"""One caller's load stays within the memory limit, and another user is served meanwhile."""

import base64
import gzip
import json
import os
import resource
import select
import socket
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress

from test_firehose_support import (
    aggregate,
    create,
    errors,
    firehose,
    lines,
    objects,
    processors,
    put,
    routes,
    s3,
    settle,
    stat,
    stream_source,
)
from test_loads_support import FIREHOSE_BYTES, MIB, Http2, Watchdog, open_socket, query_workers, read_proc
from test_secured_support import (
    CONSOLE,
    OTHER_ADDRESS,
    TIMEOUT_SECONDS,
    acknowledge,
    admin,
    aws,
    call,
    connect,
    create_http,
    error_code,
    exchange,
    iterator,
    post_form,
    sign_in,
    signed,
    with_jq,
)
from test_support import client, control, wait_for

EXCEEDED = "ProvisionedThroughputExceededException"
WRONG_SIGNATURE = signed("admin", "kinesis:PutRecords", "", secret="wrong")
GZIP = {"Decompression": {"CompressionFormat": "GZIP"}}
# Expands to 8 MB, which take far more once parsed.
SMALL_ARRAYS = gzip.compress(b'{"id":"a","items":[' + b"[0]," * 2_000_000 + b"[0]]}")

kinesis = client("kinesis")
kinesis.create_stream(StreamName="other", ShardCount=1)
OTHER_POSITION = json.dumps(iterator("other") | {"Limit": 2})


def assert_served():
    """The second user writes and reads records that are large enough to need a reservation."""
    record = {"PartitionKey": "k", "Data": base64.b64encode(bytes(80_000)).decode(), "StreamName": "other"}
    for action, body in [("PutRecord", json.dumps(record)), ("GetRecords", OTHER_POSITION)] * 2:
        code = call("alice", f"kinesis:{action}", body)
        assert code is None, (action, code)


def assert_delivered(name="bystander"):
    """The second user's delivery stream with jq delivers a record."""
    alice = aws("alice", "firehose")
    alice.create_delivery_stream(DeliveryStreamName=name, ExtendedS3DestinationConfiguration=s3(name, **with_jq(".id")))
    put(name, [{"id": "a"}], alice)
    settle(name, 1)


def concurrently(count, request):
    """Counts the results of `request(index)`. The second user must be served until the last one returns."""
    with ThreadPoolExecutor(count) as pool:
        futures = [pool.submit(request, index) for index in range(count)]
        assert_served()
        while wait(futures, timeout=0.5).not_done:
            assert_served()
    results = Counter(future.result() for future in futures)
    print(dict(results), flush=True)
    return results


def withhold_bodies(source):
    with Watchdog():
        held = [connect(source=source) for _ in range(5)]
        for connection in held:
            connection.request("POST", "/", headers=WRONG_SIGNATURE | {"Content-Length": 15 * MIB})
        assert_served()


def bodies_that_never_arrive_from_another_address():
    withhold_bodies(OTHER_ADDRESS)


def bodies_that_never_arrive_from_the_second_users_address():
    withhold_bodies("127.0.0.1")


def bodies_that_never_arrive_on_many_connections():
    """Falling sizes also fill the room that large requests leave for small ones."""
    with Watchdog():
        held = []
        for source in ("127.0.0.1", "127.0.0.2", "127.0.0.3"):
            for length in [MIB] * 90 + [30_000] * 40:
                held.append(connection := connect(source=source))
                connection.request("POST", "/", headers=WRONG_SIGNATURE | {"Content-Length": length})
        assert_served()


def idle_connections_on_the_metrics_port():
    def probe(source):
        connection = connect(CONSOLE, source)
        connection.request("GET", "/livez")
        response = connection.getresponse()
        response.read()
        assert response.status == 200
        return connection

    oldest = probe("127.0.0.9")
    held = [probe(f"127.0.0.{host}") for host in range(2, 8) for _ in range(16)]
    probe("127.0.0.1")
    assert held[0].sock.recv(1) == b""
    oldest.request("GET", "/livez")
    assert oldest.getresponse().status == 200


def connections_with_a_key():
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    headers = signed("admin", "kinesis:ListStreams", "{}")
    with Watchdog():
        held = [connect(source=OTHER_ADDRESS) for _ in range(1024)]
        assert {exchange(connection, headers, "{}") for connection in held} == {None}
        with suppress(ConnectionError):
            exchange(connect(source=OTHER_ADDRESS), headers, "{}")
            raise AssertionError("connection 1,025 was served")
        assert_served()


def unfinished_http2_requests():
    with Watchdog():
        held = []
        for _ in range(14):
            held.append(connection := Http2())
            # The broker closes a connection after a refusal.
            with suppress(ConnectionError):
                connection.start_requests(250, WRONG_SIGNATURE | {"Content-Length": str(MIB)}, 250_000)
        assert_served()
        assert all(connection.sent_bytes for connection in held)


def connections_without_a_key():
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    with Watchdog():
        held = []
        for _ in range(4200):
            held.append(peer := open_socket())
            peer.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert peer.recv(12, socket.MSG_WAITALL) == b"HTTP/1.1 403"
        assert_served()
        # Reading to the end shows that the broker has closed the connection.
        assert b"MissingAuthenticationToken" in held[0].makefile("rb").read()


def backlog():
    """Writes 10 MB in one call, and returns the GetRecords input for them."""
    kinesis.create_stream(StreamName="backlog", ShardCount=1)
    records = [{"PartitionKey": "k", "Data": os.urandom(1_000_000)} for _ in range(10)]
    assert kinesis.put_records(StreamName="backlog", Records=records)["FailedRecordCount"] == 0
    return iterator("backlog")


def paused_consumers():
    body = json.dumps(backlog())
    with Watchdog():
        held = [connect() for _ in range(6)]
        for connection in held:
            connection.request("POST", "/", body, signed("admin", "kinesis:GetRecords", body))
        assert select.select([connection.sock for connection in held], [], [], TIMEOUT_SECONDS)[0]
        assert_served()
        assert call("alice", "kinesis:GetRecords", body) is None
        assert_served()


def readers_of_a_large_batch():
    body = json.dumps(backlog())
    with Watchdog():
        results = concurrently(100, lambda _: call("admin", "kinesis:GetRecords", body))
        assert results[None] and results.keys() <= {None, EXCEEDED}


def subscribers_of_large_batches():
    """Each batch wakes 20 subscriptions, of which one keeps reading."""
    names = [f"s{index}" for index in range(8)]
    subscriptions = {name: [] for name in names}
    for name in names:
        kinesis.create_stream(StreamName=name, ShardCount=1)
        arn = kinesis.describe_stream(StreamName=name)["StreamDescription"]["StreamARN"]
        for index in range(20):
            consumer = kinesis.register_stream_consumer(StreamARN=arn, ConsumerName=f"c{index}")["Consumer"]
            position = {"ShardId": "shardId-000000000000", "StartingPosition": {"Type": "TRIM_HORIZON"}}
            caller = kinesis if index else aws("alice", "kinesis")
            response = caller.subscribe_to_shard(ConsumerARN=consumer["ConsumerARN"], **position)
            subscriptions[name].append(response["EventStream"])

    data = [os.urandom(50_000) for _ in range(190)]

    def write_and_read(name):
        kinesis.put_records(StreamName=name, Records=[{"PartitionKey": "k", "Data": one} for one in data])
        received = []
        for event in subscriptions[name][0]:
            received += [record["Data"] for record in event["SubscribeToShardEvent"]["Records"]]
            if len(received) >= len(data):
                break
        return received == data

    with Watchdog(), ThreadPoolExecutor(2) as pool:
        assert all(pool.map(write_and_read, names))
        assert_served()


def requests_that_expand_when_parsed():
    unknown = '{"a":0},' * 125_000

    def request(index):
        members = json.dumps({"DeliveryStreamName": f"d{index}", "ExtendedS3DestinationConfiguration": s3("bucket")})
        return call("admin", "firehose:CreateDeliveryStream", f'{members[:-1]},"Unknown":[{unknown}0]}}')

    with Watchdog():
        results = concurrently(30, request)
    assert results["ValidationException"] and results.keys() <= {"ValidationException", "ServiceUnavailableException"}


def console_forms_with_many_fields():
    cookie = sign_in("bob")
    form = "z&" * 1_900_000 + "name=flooded"
    with Watchdog():
        results = concurrently(14, lambda _: post_form("create-topic", form, cookie).status)
        assert post_form("create-topic", "name=served", sign_in("alice")).status == 303
    assert results == {400: 14} and "flooded" not in admin("topic list -o name")


def assert_only_poison_fails(name, poison):
    wait_for("the objects", lambda: objects(name, "errors/") and stat("lag_records", name) == 0)
    assert list(errors(objects(name, "errors/"))) == [poison] and len(lines(objects(name, "errors/"))) == 1
    assert list(objects(name, "data/").values()) == [b'{"text": "a"}', b'{"text": "b"}']


def put_poison(name, expression, text):
    """Returns the record with `text`, which lies between two harmless ones."""
    poison = json.dumps({"text": text}).encode()
    create(name, **with_jq(f".text | {expression}"))
    put(name, [{"text": "a"}, poison, {"text": "b"}])
    return poison


def jq_beyond_its_memory():
    with Watchdog(FIREHOSE_BYTES):
        poison = put_poison("digits", "(. * 400)[:1]", "1" * 950_000 + "c")
        assert_served()
        assert_delivered()
        assert_only_poison_fails("digits", poison)


def jq_beyond_its_time():
    with Watchdog(FIREHOSE_BYTES):
        poison = put_poison("slow", 'gsub("z.*y|z";"")', "z" * 200_000 + "c")
        assert_served()
        assert_delivered()
        assert_only_poison_fails("slow", poison)


def poison_records_across_a_kill():
    with Watchdog(FIREHOSE_BYTES) as watchdog:
        slow = put_poison("slow", 'gsub("z.*y|z";"")', "z" * 200_000 + "c")
        digits = put_poison("digits", "(. * 400)[:1]", "1" * 950_000 + "c")
        workers = wait_for("a query worker", lambda: query_workers(watchdog.pid))
    control("kill", 1)
    control("start", 1)

    with Watchdog(FIREHOSE_BYTES):
        assert_only_poison_fails("slow", slow)
        assert_only_poison_fails("digits", digits)
        assert_delivered()
    wait_for("the old workers to exit", lambda: not any(read_proc(f"{pid}/cmdline") for pid in workers))


def parquet(**deserializer):
    conversion = {
        "InputFormatConfiguration": {"Deserializer": {"OpenXJsonSerDe": deserializer}},
        "OutputFormatConfiguration": {"Serializer": {"ParquetSerDe": {}}},
    }
    return {"DataFormatConversionConfiguration": conversion, "Prefix": "data/", "ErrorOutputPrefix": "errors/"}


def assert_expanding_records_fail(members):
    names = ["first", "second", "third"]
    for name in names:
        create(name, **members)
    with Watchdog(FIREHOSE_BYTES):
        for name in names:
            put(name, [SMALL_ARRAYS, gzip.compress(b'{"id": "a"}')])
        assert_served()
        assert_delivered()
        for name in names:
            settle(name, 1, 1)
            assert len(errors(objects(name, "errors/"))) == 1


def records_that_expand_in_jq():
    assert_expanding_records_fail(with_jq(".id", **GZIP))


def records_that_expand_in_parquet():
    assert_expanding_records_fail(parquet() | processors(**GZIP))


def large_delivery_streams():
    def fill(columns):
        """Creates delivery streams with 200 bytes for each column. Returns their number and the first error."""
        members = parquet(ColumnToJsonKeyMappings={f"c{index:05}": "k" * 188 for index in range(columns)})
        for index in range(300):
            if code := error_code(create, f"large-{columns}-{index}", **members):
                return index, code
        raise AssertionError("no creation was refused")

    create("existing", **with_jq(".id"))
    with Watchdog(FIREHOSE_BYTES):
        oversized, *others = [fill(columns) for columns in (4000, 600, 60, 6, 0)]
        print(oversized, others, flush=True)
        put("existing", [{"id": "a"}], aws("alice", "firehose"))
        settle("existing", 1)
        assert_served()
        assert oversized[0] == 0 and {code for _, code in others} == {"LimitExceededException"}
        aws("alice", "firehose").create_delivery_stream(
            DeliveryStreamName="of-alice", ExtendedS3DestinationConfiguration=s3("of-alice")
        )

        firehose.delete_delivery_stream(DeliveryStreamName="large-600-0")
        assert_delivered()


def a_silent_endpoint():
    called = threading.Event()
    backlog_written = threading.Event()
    stalled = threading.Event()

    def stall_on_a_large_request(request):
        called.set()
        backlog_written.wait()
        if len(request.body) > 4 * MIB:
            stalled.set()
            threading.Event().wait()
        return acknowledge(request)

    routes.update({"/silent": stall_on_a_large_request, "/working": acknowledge})
    create_http("silent", hints={"SizeInMBs": 32, "IntervalInSeconds": 0})
    create_http("working")
    with Watchdog(FIREHOSE_BYTES):
        # The first request waits, so that the second has a full buffer.
        put("silent", [b"first"])
        wait_for("the first request", called.is_set)
        for _ in range(24):
            put("silent", [os.urandom(1_000_000)])
        backlog_written.set()
        wait_for("the large request", stalled.is_set)

        assert_delivered()
        put("working", [bytes(500_000)], aws("alice", "firehose"))
        settle("working", 1)
        assert_served()


def stall_several_peers(create_silent, respond):
    """Four peers stop responding at once. Three of them fill aws.firehose.memory.bytes=16777216."""
    names = [f"silent{index}" for index in range(4)]
    requests = []
    recovered = threading.Event()

    def stall(request):
        requests.append(request)
        recovered.wait()
        return respond(request)

    for name in names:
        routes[create_silent(name)] = stall
        put(name, [os.urandom(1_000_000)])
    wait_for("the requests", lambda: len(requests) >= 3)

    routes["/working"] = acknowledge
    create_http("working")
    put("working", [bytes(500_000)], aws("alice", "firehose"))
    settle("working", 1)

    # No retry is allowed, yet a cancelled request does not fail its records.
    recovered.set()
    for name in names:
        settle(name, 1)


def several_silent_endpoints():
    def create_silent(name):
        create_http(name, RetryOptions={"DurationInSeconds": 0})
        return f"/{name}"

    stall_several_peers(create_silent, acknowledge)


def several_silent_functions():
    def create_silent(name):
        arn = f"arn:aws:lambda:eu-west-1:000000000000:function:{name}"
        create(name, **processors(Lambda={"LambdaArn": arn, "NumberOfRetries": "0"}))
        return f"/2015-03-31/functions/{name}/invocations"

    def accept(request):
        return 200, {"records": [record | {"result": "Ok"} for record in json.loads(request.body)["records"]]}

    stall_several_peers(create_silent, accept)


def records_that_grow():
    delimiter = processors(AppendDelimiterToRecord={"Delimiter": "d" * 5000})
    hints = {"SizeInMBs": 128, "IntervalInSeconds": 5}
    conversion = {
        "InputFormatConfiguration": {"Deserializer": {"OpenXJsonSerDe": {}}},
        "OutputFormatConfiguration": {"Serializer": {"ParquetSerDe": {}}},
    }
    kinesis.create_stream(StreamName="tiny", ShardCount=1)
    kinesis.create_stream(StreamName="aggregates", ShardCount=1, MaxRecordSizeInKiB=10240)
    create("delimited", stream_source("tiny"), CompressionFormat="GZIP", BufferingHints=hints, **delimiter)
    create("converted", stream_source("aggregates"), DataFormatConversionConfiguration=conversion)

    with Watchdog(FIREHOSE_BYTES):
        for _ in range(180):
            kinesis.put_records(StreamName="tiny", Records=[{"PartitionKey": "k", "Data": b"x"}] * 500)
        kinesis.put_record(StreamName="aggregates", PartitionKey="k", Data=aggregate(b"k", [b"x"] * 1_000_000))
        assert_served()
        assert_delivered()

        wait_for("the delimited records", lambda: stat("delivered_records_total", "delimited") == 90_000, 400)
        wait_for("the error records", lambda: stat("failed_records_total", "converted") == 1_000_000, 400)
