"""Retries, bisecting, partial batch responses, the record's age, and failure destinations."""

import json
import subprocess
import threading
import time
from pathlib import Path

from test_firehose_support import objects, routes
from test_lambda_support import (
    PARTIAL,
    Function,
    HandlerError,
    as_group,
    awslambda,
    batch_of,
    create,
    kcat,
    on_failure,
    output,
    put,
    records_of,
    result,
    shard,
    stream,
    stream_arn,
    topic_source,
    wait_for_checkpoint,
)
from test_support import BROKERS, metric, millrace, wait_for


def fail_at_poison(event):
    if "poison" in batch_of(event):
        raise HandlerError("cannot read <poison>")


def bucket(name):
    return on_failure(f"arn:aws:s3:::{name}")


def reports(name):
    return [json.loads(body) for body in objects(name).values()]


def test_an_emulator_reports_a_failure_in_the_body_alone():
    bodies = [
        rb'{"errorType":"SyntaxError","errorMessage":"Unexpected token \ud83d"}',
        b'{"errorType":"Error","trace":[]}',
        b'{"errorMessage":"x","trace":["a"]}',
        b'{"errorType":"Error","errorMessage":null,"requestId":"1"}',
        b'{"took":NaN,"errorType":"Error","errorMessage":"late"}',
        b'{"errorType":"Error","errorMessage":{"code":1e400}}',
        b'{"errorType":"Error","errorMessage":"\xff',
        b'"' + b"x" * (6 << 20) + b'"',
    ]
    for index, body in enumerate(bodies):
        name = f"emulated-{index}"
        routes[f"/2015-03-31/functions/{name}/invocations"] = lambda _, body=body: (200, body)
        stream(name, "a")

        wait_for_checkpoint(create(name, MaximumRetryAttempts=0, **bucket(name)))
        assert [it["requestContext"]["condition"] for it in reports(name)] == ["RetryAttemptsExhausted"], body[:80]


def test_a_result_may_mention_errors():
    for index, body in enumerate(
        [
            b'{"mean":NaN,"rows":[{"errorType":"x"}]}',
            b'{"errorType":"none","processed":1}',
            b'{"mean":NaN,"errorMessage":null}',
        ]
    ):
        name = f"mentioned-{index}"
        routes[f"/2015-03-31/functions/{name}/invocations"] = lambda _, body=body: (200, body)
        stream(name, "a")

        uuid = create(name, MaximumRetryAttempts=0)
        wait_for_checkpoint(uuid)
        assert result(uuid) == "OK", body


def test_a_failing_function_blocks_its_shard_and_is_reported():
    function = Function("blocked", fail_at_poison)
    stream("blocked", "a", "poison", "b")
    uuid = create("blocked", BatchSize=2)

    wait_for("the problem", lambda: result(uuid).startswith("PROBLEM: Lambda.FunctionError"))
    wait_for("retries", lambda: len(function.events) >= 3)
    assert function.batches()[:3] == [["a", "poison"]] * 3 and function.data() == []
    assert (as_group(uuid)["state"], as_group(uuid)["lag"]) == ("Failing", 3)
    assert metric(f'millrace_lambda_failing{{mapping="{uuid}",function="blocked"}}') == 1
    doctor = millrace("doctor")
    assert doctor.returncode != 0 and uuid in doctor.stdout and "cannot read <poison>" in doctor.stdout, doctor

    function.handler = lambda _: None
    function.receives("a", "poison", "b")
    wait_for("the recovery", lambda: result(uuid) == "OK")
    assert uuid not in millrace("doctor").stdout


def test_exhausted_retries_go_to_a_bucket():
    function = Function("exhausted", fail_at_poison)
    numbers = stream("exhausted", "a", "poison", "b")
    uuid = create("exhausted", BatchSize=2, MaximumRetryAttempts=2, **bucket("exhausted"))
    function.receives("b")
    assert function.batches() == [["a", "poison"]] * 3 + [["b"]]

    wait_for("the recovery", lambda: result(uuid) == "OK")
    [key] = objects("exhausted")
    [report] = reports("exhausted")
    assert key.startswith(f"aws/lambda/{uuid}/{shard(0)}/")
    assert json.loads(report["payload"]) == function.events[0]
    assert report["responseContext"] == {"statusCode": 200, "executedVersion": "$LATEST", "functionError": "Unhandled"}
    context = report["requestContext"]
    assert (context["condition"], context["approximateInvokeCount"]) == ("RetryAttemptsExhausted", 3)
    batch = report["KinesisBatchInfo"]
    assert [batch["startSequenceNumber"], batch["endSequenceNumber"]] == numbers[:2]
    assert (batch["shardId"], batch["batchSize"], batch["streamArn"]) == (shard(0), 2, stream_arn("exhausted"))
    assert metric(f'millrace_lambda_discarded_records_total{{mapping="{uuid}",function="exhausted"}}') == 2


def test_bisecting_isolates_the_record_for_a_topic():
    function = Function("bisected", fail_at_poison)
    stream("bisected", *"abcde", "poison", *"fg")
    output("topic", "create", "rejected", "-p", "1")
    create("bisected", BisectBatchOnFunctionError=True, MaximumRetryAttempts=1, **on_failure("kafka://rejected"))
    function.receives(*"abcdefg")
    assert [len(batch) for batch in function.batches()] == [8, 4, 4, 2, 1, 1, 1, 2]

    key, value = kcat("-Ce", "-t", "rejected", "-K", " ").split(" ", 1)
    assert (key, batch_of(json.loads(value)["payload"])) == ("k", ["poison"])


def test_a_compacted_destination_takes_records_without_a_key():
    function = Function("keyless", fail_at_poison)
    output("topic", "create", "keyless", "-p", "1")
    output("topic", "create", "compacted", "-p", "1", "-c", "cleanup.policy=compact", "-c", "max.message.bytes=4000")
    output("produce", "keyless", stdin="poison\na\n")

    options = {"BatchSize": 1, "MaximumRetryAttempts": 0, **on_failure("kafka://compacted")}
    create("keyless", **topic_source("keyless"), **options)
    function.receives("a")

    # This report fits only without its record.
    kcat("-P", "-t", "keyless", "-k", "k" * 4000, stdin="poison\n")
    output("produce", "keyless", stdin="b\n")
    function.receives("a", "b")
    assert kcat("-Ce", "-t", "compacted", "-f", "%k ").split() == ["keyless-0@0", "keyless-0@2"]


def test_a_later_failure_does_not_hide_skipped_records():
    def handler(event):
        fail_at_poison(event)
        if len(function.events) == 3:
            raise HandlerError("once")

    function = Function("hidden", handler)
    stream("hidden", "poison", "a")
    uuid = create("hidden", BatchSize=1, MaximumRetryAttempts=1)
    function.receives("a")
    wait_for_checkpoint(uuid)
    assert "RetryAttemptsExhausted" in result(uuid), result(uuid)


def test_a_partial_response_retries_from_the_lowest_failure():
    def handler(event):
        failed = [record["kinesis"]["sequenceNumber"] for record in event["Records"][1:]]
        return {"batchItemFailures": [{"itemIdentifier": number} for number in reversed(failed)]}

    function = Function("partial", handler)
    stream("partial", *"abc")
    wait_for_checkpoint(create("partial", FunctionResponseTypes=PARTIAL))
    assert function.batches() == [["a", "b", "c"], ["b", "c"], ["c"]]

    ignored = Function("ignored", handler)
    wait_for_checkpoint(create("partial", FunctionName="ignored"))
    assert ignored.batches() == [["a", "b", "c"]]


def test_a_partial_response_for_a_topic():
    def handler(event):
        failed = [{"partition": "parts-0", "offset": record["offset"]} for record in records_of(event)[2:]]
        return {"batchItemFailures": [{"itemIdentifier": each} for each in failed]}

    function = Function("parts", handler)
    output("topic", "create", "parts", "-p", "1")
    output("produce", "parts", stdin="a\nb\nc\n")
    wait_for_checkpoint(create("parts", **topic_source("parts"), FunctionResponseTypes=PARTIAL))
    assert function.batches() == [["a", "b", "c"], ["c"]]


def test_which_responses_are_a_success():
    successes = [None, {}, {"batchItemFailures": None}, {"batchItemFailures": []}, b""]
    identifiers = [{"itemIdentifier": ""}, {"itemIdentifier": None}, {"wrong": "1"}, {"itemIdentifier": "1"}]
    failures = [*({"batchItemFailures": [each]} for each in identifiers), b"{not JSON"]
    responses = iter(successes + failures)

    Function("responses", lambda _: next(responses))
    stream("responses", *"0123456789")
    settings = {"BatchSize": 1, "MaximumRetryAttempts": 0, "FunctionResponseTypes": PARTIAL}
    wait_for_checkpoint(create("responses", **settings, **bucket("responses")))
    assert sorted(batch_of(json.loads(report["payload"]))[0] for report in reports("responses")) == list("56789")


def test_throttling_is_not_a_retry():
    function = Function("throttled")
    statuses = iter([429, 500, 404])
    path = "/2015-03-31/functions/throttled/invocations"
    routes[path] = lambda request: (status, {}) if (status := next(statuses, 0)) else function.invoke(request)

    stream("throttled", "a")
    create("throttled", MaximumRetryAttempts=0)
    function.receives("a")


def test_records_wait_for_a_failed_destination():
    function = Function("undelivered", fail_at_poison)
    stream("undelivered", "poison", "a")
    Path("buckets").mkdir(exist_ok=True)
    obstacle = Path("buckets/undelivered")
    obstacle.touch()

    uuid = create("undelivered", BatchSize=1, MaximumRetryAttempts=0, **bucket("undelivered"))
    errors = f'millrace_lambda_errors_total{{mapping="{uuid}",function="undelivered"}}'
    wait_for("retries", lambda: result(uuid).startswith("PROBLEM") and metric(errors) > 2)
    assert (function.batches(), as_group(uuid)["lag"]) == ([["poison"]], 2)
    assert "Restore the failure destination" in " ".join(millrace("doctor").stdout.split())

    obstacle.unlink()
    function.receives("a")
    assert len(reports("undelivered")) == 1


def test_old_and_oversized_records_are_not_sent():
    function = Function("aged")
    output("topic", "create", "aged", "-p", "1", "--config", "max.message.bytes=8000000")
    old = {"value": "old", "timestamp": int(time.time() - 120) * 1000}
    output("produce", "aged", "--format", "json", stdin=json.dumps(old) + "\n")
    kcat("-P", "-t", "aged", "-X", "message.max.bytes=8000000", stdin="x" * 5_000_000 + "\nnew\n")

    create("aged", **topic_source("aged"), MaximumRecordAgeInSeconds=60, **bucket("aged"))
    function.receives("new")
    found = {report["requestContext"]["condition"]: report for report in reports("aged")}
    assert found.keys() == {"RecordAgeExceeded", "MaximumPayloadSizeExceeded"}
    assert batch_of(json.loads(found["RecordAgeExceeded"]["payload"])) == ["old"]
    assert found["MaximumPayloadSizeExceeded"]["KafkaBatchInfo"]["recordsInfo"]["aged-0"]["firstRecordOffset"] == 1


def test_records_that_the_source_has_lost_are_reported():
    function = Function("trimmed")
    stream("trimmed", *"abc")
    uuid = create("trimmed", Enabled=False)
    output("topic", "trim", "trimmed", "--before", "2", "--yes")

    awslambda.update_event_source_mapping(UUID=uuid, Enabled=True)
    function.receives("c")
    wait_for_checkpoint(uuid)
    assert result(uuid).startswith("PROBLEM"), result(uuid)


def test_an_update_applies_to_a_blocked_shard():
    function = Function("released", fail_at_poison)
    stream("released", "a", "poison", "b")
    uuid = create("released")
    wait_for("the failure", lambda: function.events)

    awslambda.update_event_source_mapping(UUID=uuid, BisectBatchOnFunctionError=True, MaximumRetryAttempts=0)
    function.receives("a", "b")
    wait_for_checkpoint(uuid)
    assert "1 record(s) from offset 1" in result(uuid), "a later success hides the loss"


def memory_is_not_held_by_functions_that_fail_or_hang():
    def hang(_):
        released.wait(120)

    released = threading.Event()
    stream("wide", shards=8)
    for key in range(40):
        put("wide", "poison", "x" * 300_000, key=str(key))

    failing = [Function(f"failing{number}", fail_at_poison) for number in range(6)]
    hanging = Function("hanging", hang)
    for name in ["hanging", *(f"failing{number}" for number in range(len(failing)))]:
        create("wide", FunctionName=name)
    wait_for("the failures", lambda: all(function.events for function in [hanging, *failing]))

    healthy = Function("healthy")
    create("wide", FunctionName="healthy")
    wait_for("the records", lambda: len(healthy.accepted) == 80)
    assert hanging.data() == []

    released.set()
    wait_for("the other records", lambda: len(hanging.accepted) == 80)


def slow_functions_leave_memory_to_a_further_mapping():
    released = threading.Event()
    stream("backlog", shards=6)
    for n in range(120):
        put("backlog", "x" * 100_000, key=str(n))
    slow = [Function(f"slow{n}", lambda _: released.wait(120)) for n in range(8)]
    uuids = [create("backlog", FunctionName=f"slow{n}") for n in range(8)]
    wait_for("the invocations", lambda: sum(len(it.events) for it in slow) >= 6)
    wait_for("the report", lambda: any("Memory.Exhausted" in result(it) for it in uuids))
    assert "aws.lambda.memory.bytes" in millrace("doctor").stdout

    stream("other", *["y" * 20_000] * 20)
    other = Function("other")
    create("other")
    other.receives(*["y" * 20_000] * 20)

    released.set()
    wait_for("the backlog", lambda: all(len(it.accepted) == 120 for it in slow))
    wait_for("the recovery", lambda: all(result(it) == "OK" for it in uuids))


def test_commits_that_a_groups_member_prevents_are_reported():
    function = Function("occupied")
    output("topic", "create", "occupied", "-p", "1")
    output("topic", "create", "unrelated", "-p", "1")
    output("produce", "unrelated", stdin="joined\n")
    command = ["kcat", "-b", BROKERS, "-u", "-X", "auto.offset.reset=earliest", "-G", "occupied", "unrelated"]

    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as member:
        try:
            assert member.stdout.readline() == "joined\n"
            named = {"AmazonManagedKafkaEventSourceConfig": {"ConsumerGroupId": "occupied"}}
            uuid = create("occupied", **topic_source("occupied"), **named)
            wait_for("the problem", lambda: "Source.CommitFailed" in result(uuid))

            output("produce", "occupied", stdin="a\n")
            function.receives("a")
            wait_for_checkpoint(uuid)
            assert "Source.CommitFailed" in result(uuid), result(uuid)
        finally:
            member.terminate()

    wait_for("the recovery", lambda: result(uuid) == "OK")
    assert as_group("occupied")["lag"] == 0


def test_a_large_header_is_delivered_and_its_report_exceeds_a_segment():
    function = Function("headed", fail_at_poison)
    large = ["-p", "1", "-c", "max.message.bytes=10485760"]
    output("topic", "create", "headed", *large)
    output("topic", "create", "segmented", *large, "-c", "segment.bytes=1048576")
    record = {"value": "poison", "headers": [{"name": "trace", "value": "a" * 1_100_000}]}
    output("produce", "headed", "--format", "json", stdin=json.dumps(record) + '\n{"value": "a"}\n')

    options = {"BatchSize": 1, "MaximumRetryAttempts": 0, **on_failure("kafka://segmented")}
    create("headed", **topic_source("headed"), **options)
    function.receives("a")
    assert function.batches() == [["poison"], ["a"]]
    assert json.loads(kcat("-Ce", "-t", "segmented"))["requestContext"]["condition"] == "RetryAttemptsExhausted"
