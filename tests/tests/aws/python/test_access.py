"""Rights come from an authenticated identity, and the Kafka port's guards apply to the AWS port."""

import json
import socket
import struct
from contextlib import closing
from pathlib import Path

from test_firehose_support import INVALID, create, describe, kafka_source, objects, put, s3, settle
from test_secured_support import (
    AWS,
    CONSOLE,
    DENIED,
    NOT_PERMITTED,
    OTHER_ADDRESS,
    TIMEOUT_SECONDS,
    admin,
    aws,
    call,
    cli,
    connect,
    error_code,
    exchange,
    iam_cli,
    iterator,
    kafka_request,
    login,
    output,
    post_form,
    replace_private,
    run,
    sasl_connection,
    sign_in,
    signed,
    with_jq,
)
from test_support import BROKERS, client, fails, millrace, wait_for
from test_video_support import put as put_media
from test_video_support import recording

FRONT_END = "-Xclient.id=__aws"
EXCEEDED = "ProvisionedThroughputExceededException"
TOPIC_AUTHORIZATION_FAILED = 29
kinesis = client("kinesis")
video = client("kinesisvideo")


def assert_no_records(options, topic):
    """kcat can neither read nor write the topic."""
    for mode in (["-C", "-e"], ["-P"]):
        done = run(["kcat", *options, "-t", topic, *mode], "forged")
        assert done.returncode != 0 and not done.stdout and "uthorization failed" in done.stderr, done


def fetch_error(peer, topic):
    """The error code of Fetch v4 for partition 0."""
    name = len(topic).to_bytes(2) + topic.encode()
    body = struct.pack(">iiiibi", -1, 0, 0, 1000, 0, 1) + name + struct.pack(">iiqi", 1, 0, 0, 1000)
    return struct.unpack_from(">iih", kafka_request(peer, 1, 4, body).partition(name)[2])[2]


def find_topic(prefix, suffix=""):
    names = admin("topic list -o name").split()
    [topic] = [name for name in names if name.startswith(prefix) and name.endswith(suffix)]
    return topic


def client_id_does_not_override_a_deny():
    admin("topic create payroll")
    admin("produce payroll", "salary")
    admin("acl add bob all topic payroll --deny")
    assert_no_records(login("bob"), "payroll")
    assert_no_records([*login("bob"), FRONT_END], "payroll")
    assert admin("consume payroll") == "salary\n"


def client_id_is_not_enough_on_the_inter_broker_listener():
    assert_no_records(["-b", BROKERS, FRONT_END], "payroll")


def client_id_and_the_open_default_allow_no_backup():
    admin("topic create open")
    done = cli("bob", f"{FRONT_END} backup create copy")
    assert done.returncode == NOT_PERMITTED, done
    admin("backup create complete")


def client_id_with_cluster_action_for_everyone_makes_no_front_end():
    admin("acl add User:* cluster-action cluster")
    assert_no_records([*login("bob"), FRONT_END], "payroll")
    assert_no_records(["-b", BROKERS, FRONT_END], "payroll")


def client_id_counts_for_anonymous_brokers_that_an_acl_names_by_address():
    admin("acl add User:ANONYMOUS cluster-action cluster --host 127.0.0.1")
    assert output(millrace(FRONT_END, "consume", "payroll")) == "salary\n"


def client_id_of_an_older_front_end_gets_large_batches():
    """Release 0.2.0 waits for 512 KiB, and does not fetch a larger batch in another way."""
    record = "x" * 600_000
    admin("produce open", record)
    limits = [f"-X{name}=524288" for name in ("fetch.max.bytes", "max.partition.fetch.bytes", "message.max.bytes")]
    kcat = ["kcat", "-b", BROKERS, FRONT_END, *limits, "-Ce", "-t", "open"]
    assert output(run(["timeout", str(TIMEOUT_SECONDS), *kcat])) == record + "\n"


def cluster_front_ends_reach_protected_shards_on_other_brokers():
    admin("acl add IAM:admin all topic *")
    kinesis.create_stream(StreamName="orders", ShardCount=3)
    shards = kinesis.list_shards(StreamName="orders")["Shards"]
    hash_keys = [shard["HashKeyRange"]["StartingHashKey"] for shard in shards]
    for node in (1, 2, 3):
        records = [{"Data": str(node), "PartitionKey": "k", "ExplicitHashKey": key} for key in hash_keys]
        response = aws("alice", "kinesis", node).put_records(StreamName="orders", Records=records)
        assert response["FailedRecordCount"] == 0, response
    for node in (1, 2, 3):
        for shard in shards:
            response = aws("alice", "kinesis", node).get_records(**iterator("orders", shard["ShardId"], node))
            assert [record["Data"] for record in response["Records"]] == [b"1", b"2", b"3"]


def cluster_deliveries_reach_their_backing_topics():
    names = ["d1", "d2", "d3"]
    for name in names:
        create(name, **with_jq(".node"))
        for node in (1, 2, 3):
            put(name, [{"node": node}], aws("alice", "firehose", node))
    wait_for("the objects", lambda: all(len(objects(name, "data/")) == 3 for name in names))


def cluster_other_users_of_the_inter_broker_listener_are_not_front_ends():
    assert_no_records([*login("bob"), FRONT_END], "orders")


def cluster_a_user_who_may_take_backups_is_not_a_front_end():
    admin("acl add User:* cluster-action cluster")
    admin("acl add bob cluster-action cluster --host 127.0.0.1")
    output(cli("bob", "backup create copy"))
    assert_no_records([*login("bob"), FRONT_END], "orders")

    record = {"StreamName": "orders", "PartitionKey": "k", "Data": "4"}
    for node in (1, 2, 3):
        aws("alice", "kinesis", node).put_record(**record)


def changes(topic):
    alterations = [f"topic alter {topic} --config segment.ms=1d", f"topic trim {topic} --before 0 --yes"]
    return [f"topic delete {topic} --yes", *alterations]


def backing_topics_refuse_users_without_an_acl_on_the_stream():
    create("d", BufferingHints={"SizeInMBs": 1, "IntervalInSeconds": 900})
    put("d", [b"pending"])
    video.create_stream(StreamName="v", DataRetentionInHours=1)
    for name in ("__firehose.d", "__video.v"):
        admin(f"acl add alice all topic {name}")
    with fails(DENIED):
        arn = video.describe_stream(StreamName="v")["StreamInfo"]["StreamARN"]
        aws("bob", "kinesisvideo").delete_stream(StreamARN=arn)

    for topic in (find_topic("__firehose.d."), find_topic("__video.v.")):
        assert_no_records(login("bob"), topic)
        for line in [*changes(topic), f"config list topic {topic}"]:
            done = cli("bob", line)
            assert done.returncode == NOT_PERMITTED, done
        assert topic not in output(cli("bob", "topic list -o name"))
        assert topic in output(cli("alice", "topic list -o name"))
    assert "pending" in output(cli("alice", f"consume {find_topic('__firehose.d.')}"))


def backing_topics_are_not_deleted_with_the_open_defaults_cluster_rights():
    """Unlike the command, the console sends DeleteTopics without describing the topic first."""
    create("kept")
    video.create_stream(StreamName="kept")
    statuses = []
    for name in ("__firehose.kept", "__video.kept"):
        admin(f"acl add alice all topic {name}")
        topic = find_topic(f"{name}.")
        statuses.append(post_form("delete-topic", f"name={topic}&confirm={topic}", sign_in("bob")).status)
    assert statuses == [403, 403], statuses


def backing_topics_ignore_an_acl_on_their_own_name():
    topic = find_topic("__firehose.d.")
    admin(f"acl add bob all topic {topic}")
    assert_no_records(login("bob"), topic)


def backing_topics_stay_closed_by_an_acl_on_their_own_name():
    create("old", BufferingHints={"SizeInMBs": 1, "IntervalInSeconds": 900})
    put("old", [b"pending"])
    topic = find_topic("__firehose.old.")
    admin(f"acl add alice read topic {topic}")
    assert_no_records(login("bob"), topic)
    assert "pending" in output(cli("alice", f"consume {topic}"))


def backing_topics_are_no_source_for_a_user_who_is_denied_the_stream():
    admin("acl add IAM:bob all topic __firehose. --prefixed")
    admin("acl add IAM:bob all topic __firehose.d --deny")
    source = kafka_source(find_topic("__firehose.d."))
    with fails(DENIED):
        aws("bob", "firehose").create_delivery_stream(
            DeliveryStreamName="leak", ExtendedS3DestinationConfiguration=s3("leak"), **source
        )


def backing_topics_for_staging_and_video_are_closed_to_all_clients():
    admin("topic create payroll")
    create("staged", kafka_source("payroll"), **with_jq(".id"))
    admin("produce payroll", '{"id": 1}')
    settle("staged", 1)
    admin("acl add bob read,write topic *")
    admin("acl add bob all topic __firehose.staged --deny")
    for topic in (find_topic("__firehose.staged.", ".staging"), find_topic("__video.v.")):
        for options in (login("bob"), login("admin"), [*login("admin"), FRONT_END]):
            assert_no_records(options, topic)
        assert error_code(create, "copy", kafka_source(topic)) in (INVALID, DENIED)


def backing_topics_are_protected_before_they_exist():
    create("later", **with_jq(".id"))
    admin("acl add bob describe topic __firehose.later")
    staging = find_topic("__firehose.later.").replace(".records", ".staging")
    done = cli("bob", f"topic create {staging}")
    assert done.returncode == NOT_PERMITTED, done

    with closing(sasl_connection("bob")) as peer:
        assert fetch_error(peer, staging) == TOPIC_AUTHORIZATION_FAILED
        put("later", [{"id": "a"}])
        settle("later", 1)
        assert fetch_error(peer, staging) == TOPIC_AUTHORIZATION_FAILED


def backing_topics_have_the_same_verdict_in_acl_test():
    for topic, allowed, denied in [
        (find_topic("__firehose.d."), "alice read", "bob delete"),
        (find_topic("__video.v."), "alice delete", "alice read"),
    ]:
        assert admin(f"acl test {allowed} topic {topic} -o name") == "allowed\n"
        assert admin(f"acl test {denied} topic {topic} -o name") == "denied\n"


def backing_topics_are_only_described_by_users_with_a_policy():
    topic = find_topic("__firehose.d.")
    assert topic in output(iam_cli("alice", "topic list -o name"))
    for line in (f"consume {topic}", f"produce {topic}", f"topic delete {topic} --yes"):
        done = iam_cli("alice", line, "forged")
        assert done.returncode == NOT_PERMITTED, done
    assert describe("d")["DeliveryStreamStatus"] == "ACTIVE"


def backing_topic_names_are_refused_for_streams():
    for name in ("__firehose.new", "__video.new", "__millrace_connect_configs_new"):
        with fails(INVALID):
            kinesis.create_stream(StreamName=name, ShardCount=1)


def assert_throttled(quota, code, service, operation):
    """`operation` moves 500 kB, which is the quota of several minutes."""
    limited = aws("alice", service)
    admin(f"quota set {quota}=1000 --user alice")
    codes = [error_code(operation, limited) for _ in range(3)]
    assert codes[1:] == [code, code], codes
    operation(client(service))

    admin(f"quota set {quota}=1000000000 --user alice")
    wait_for("the higher quota", lambda: error_code(operation, limited) is None)


def calls_to_kinesis_count_against_the_producer_quota():
    kinesis.create_stream(StreamName="s", ShardCount=1)
    record = {"StreamName": "s", "PartitionKey": "k", "Data": bytes(500_000)}
    assert_throttled("producer_byte_rate", EXCEEDED, "kinesis", lambda caller: caller.put_record(**record))


def calls_to_kinesis_count_against_the_consumer_quota():
    position = iterator("s")
    assert_throttled("consumer_byte_rate", EXCEEDED, "kinesis", lambda caller: caller.get_records(**position, Limit=1))


def calls_to_firehose_count_against_the_producer_quota():
    create("d")
    code = "ServiceUnavailableException"
    assert_throttled("producer_byte_rate", code, "firehose", lambda caller: put("d", [bytes(500_000)], caller))


def calls_to_video_count_against_the_request_quota():
    limited = aws("bob", "kinesisvideo")
    admin("quota set request_percentage=0.0001 --user bob")
    wait_for("the quota", lambda: error_code(limited.list_streams) == "ClientLimitExceededException")
    video.list_streams()


def calls_for_console_clips_count_against_the_consumer_quota():
    video.create_stream(StreamName="door", DataRetentionInHours=1)
    put_media("door", recording(2), keys=["admin", "admin-secret-key"])
    admin("quota set consumer_byte_rate=10 --user alice")

    def play(user):
        connection = connect(CONSOLE)
        connection.request("GET", "/console/video-clip?name=door", headers={"Cookie": sign_in(user)})
        return connection.getresponse()

    playing = play("alice")
    assert playing.status == 200 and b"ftyp" in playing.read(8)
    refusal = play("alice").read()
    assert b"consumer_byte_rate" in refusal, refusal[-500:]
    assert b"mdat" in play("admin").read()


def calls_must_be_signed_for_a_listed_host():
    def refusal(host, name="admin"):
        return call(name, "kinesis:ListStreams", host=host)

    assert refusal("b.example") is None
    keys = json.loads(Path("keys.json").read_text())
    keys["AccessKeys"].append({"UserName": "admin", "AccessKeyId": "new", "SecretAccessKey": "new-secret-key"})
    replace_private("keys.json", json.dumps(keys | {"Hosts": ["a.example", "*.c.example"]}))
    wait_for("the new key file", lambda: refusal("a.example", "new") is None)

    for host in ("a.example:4566", "kinesis.c.example"):
        assert refusal(host) is None, host
    for host in ("b.example", "a.example.b.example", AWS.netloc):
        assert refusal(host) is not None, host


def connections_are_limited_for_each_address():
    headers = signed("alice", "kinesis:ListStreams", "{}")

    def is_served(connection):
        try:
            return exchange(connection, headers, "{}") is None
        except ConnectionError:
            return False

    held = [connect(source=OTHER_ADDRESS) for _ in range(55)]
    served = [is_served(connection) for connection in held]
    assert served == [True] * 50 + [False] * 5, sum(served)
    assert is_served(connect())
    held[0].close()
    wait_for("a free connection", lambda: is_served(connect(source=OTHER_ADDRESS)))


def keyless_requests_through_a_proxy_are_refused():
    def status(version, *extra):
        headers = [f"{name}: {value}" for name, value in signed("any", "kinesis:ListStreams", "{}").items()]
        with socket.create_connection((AWS.hostname, AWS.port), TIMEOUT_SECONDS) as peer:
            peer.sendall("\r\n".join([f"POST / {version}", *headers, *extra, "Content-Length: 2", "", "{}"]).encode())
            return int(peer.makefile().readline().split()[1])

    assert status("HTTP/1.1") == 200
    for header in ("Via: 1.1 proxy", "X-Forwarded-Host: a.example", "X-Forwarded-Proto: https", "Forwarded: for=_a"):
        assert status("HTTP/1.1", header) == 403, header
    assert status("HTTP/1.0") == 403


def settings_of_the_node_are_refused_in_a_configuration():
    paths = ["aws.video.ffmpeg.path", "aws.s3.directory", "aws.video.keys.location", "secrets.keys.location"]
    paths += ["audit.log.location", "sasl.aws.msk.iam.keys.location"]
    endpoints = ["otlp.endpoint", *(f"aws.{service}.endpoint" for service in ("s3", "lambda", "glue", "opensearch"))]
    refused = dict.fromkeys(paths, "file") | dict.fromkeys(endpoints, "http://127.0.0.1:4002")
    refused |= {
        "aws.firehose.allowed.destinations": "127.0.0.1",
        "console.listener.name": "PLAINTEXT",
        "console.allowed.hosts": "a.example",
        "allow.sasl.without.tls": "true",
        "aws.region": "eu-west-2",
        "aws.account.id": "111111111111",
    }
    admin("configuration create valid -c aws.listeners=127.0.0.1:4566 -c num.partitions=2")
    for key, value in refused.items():
        for verb in ("create invalid", "revise valid"):
            done = cli("admin", f"configuration {verb} -c {key}={value}")
            assert done.returncode == 1 and key in done.stderr, done


def settings_name_a_collector_only_for_a_super_user():
    for resource in ("cluster", "broker 1"):
        output(cli("bob", f"config set {resource} otlp.traces.ratio=0.5"))
        line = f"config set {resource} otlp.endpoint=http://127.0.0.1:4002"
        for done in (cli("bob", line), iam_cli("alice", line)):
            assert done.returncode != 0 and "otlp.endpoint" in done.stderr, done
    assert "127.0.0.1:4002" not in admin("config get broker 1 otlp.endpoint")

    admin("config set cluster otlp.endpoint=http://127.0.0.1:4002")
    wait_for("the setting", lambda: "127.0.0.1:4002" in admin("config get broker 1 otlp.endpoint"))
    output(cli("bob", "config set cluster otlp.traces.ratio=0.25"))


def settings_that_make_super_users_need_a_super_user():
    output(cli("bob", "configuration create tuned -c num.partitions=2"))
    output(cli("bob", "configuration apply tuned --yes"))
    for name, setting in [("promote", "super.users=User:admin;User:bob"), ("unguard", "authorizer.class.name=")]:
        output(cli("bob", f"configuration create {name} -c {setting}"))
        done = cli("bob", f"configuration apply {name} --yes --dry-run")
        assert done.returncode == NOT_PERMITTED and setting.split("=")[0] in done.stderr, done
        admin(f"configuration apply {name} --yes --dry-run")

    queued = json.loads(admin("configuration apply promote --yes --paused -o json"))["operation"]["id"]
    for line in (f"operation cancel {queued}", f"operation resume {queued}", "configuration apply tuned --yes"):
        done = cli("bob", line)
        assert done.returncode == NOT_PERMITTED and "super.users" in done.stderr, done
