"""The broker's audit log. A line is written before its response, so only summaries need a wait."""

import json
import socket
import stat
import struct
from pathlib import Path

from test_firehose_support import update
from test_secured_support import (
    DENIED,
    NOT_PERMITTED,
    OTHER_ADDRESS,
    SASL,
    TIMEOUT_SECONDS,
    admin,
    call,
    cli,
    connect,
    create_http,
    exchange,
    iam_cli,
    kafka_request,
    output,
    post_form,
    sasl_connection,
    sign_in,
    signed,
)
from test_support import BROKERS, client, control, fails, wait_for

LOG = Path("audit.log")
FIELDS = {"time", "event", "principal", "address", "action", "resource", "outcome", "reason"}
# Part of every secret that these tests send, besides the users' own.
SECRET = "do-not-log"


def entries():
    return [json.loads(line) for line in LOG.read_text().split("\n")[:-1]]


class Tail:
    """The lines that are written after its creation."""

    def __init__(self):
        self.start = len(entries())

    def find(self, resource="", **fields):
        found = [entry for entry in entries()[self.start :] if fields.items() <= entry.items()]
        return [entry for entry in found if resource in (entry["resource"] or "")]

    def expect(self, event, outcome, resource="", **fields):
        found = self.find(resource, event=event, outcome=outcome, **fields)
        assert found, (event, outcome, resource, fields, self.find())
        return found

    def expect_change(self, action, resource, outcome="success", **fields):
        found = self.expect("change", outcome, resource, action=action, **fields)
        assert len(found) == 1, found


def test_kafka_authentication():
    tail = Tail()
    output(cli("alice", "topic list"))
    tail.expect("authentication", "success", principal="User:alice", address="127.0.0.1")
    output(iam_cli("alice", "topic list"))
    tail.expect("authentication", "success", principal="IAM:alice")
    assert cli("bob", "topic list", password=SECRET).returncode == NOT_PERMITTED
    assert tail.expect("authentication", "failure", address="127.0.0.1")[0]["reason"]
    assert not tail.find(event="change")


def test_kafka_failures_of_iam_users_name_the_keys_owner():
    for key, principal in [("alice", "IAM:alice"), ("stranger", None)]:
        tail = Tail()
        assert iam_cli(key, "topic list", secret=SECRET).returncode == NOT_PERMITTED
        assert {entry["principal"] for entry in tail.expect("authentication", "failure")} == {principal}


def test_kafka_changes():
    for line, action, resource in [
        ("topic create payroll", "CreateTopics", "payroll"),
        ("topic create brief", "CreateTopics", "brief"),
        ("topic alter brief --partitions 2 --yes", "CreatePartitions", "brief"),
        ("config set topic brief segment.ms=1d", "IncrementalAlterConfigs", "brief"),
        ("topic delete brief --yes", "DeleteTopics", "brief"),
        ("acl add alice all topic payroll", "CreateAcls", "payroll"),
        ("quota set producer_byte_rate=1000 --user carol", "AlterClientQuotas", "carol"),
        ("user create carol --mechanism SCRAM-SHA-512", "AlterUserScramCredentials", "carol"),
    ]:
        tail = Tail()
        admin(line, SECRET)
        tail.expect_change(action, resource, principal="User:admin", address="127.0.0.1")


def test_kafka_requests_that_change_nothing_are_no_successful_changes():
    tail = Tail()
    admin("topic create planned --dry-run")
    admin("produce payroll", SECRET)
    assert cli("admin", "topic create payroll").returncode == 1
    tail.expect_change("CreateTopics", "payroll", "failure")
    assert cli("admin", f"config set cluster otlp.endpoint=http://user:{SECRET}@127.0.0.1:4002").returncode == 1
    assert not tail.find(event="change", outcome="success"), tail.find()


def test_kafka_denials():
    tail = Tail()
    assert cli("bob", "consume payroll").returncode == NOT_PERMITTED
    tail.expect("denial", "denied", "payroll", principal="User:bob", address="127.0.0.1", action="Metadata")


def send_anonymously(key, version, body):
    host, port = BROKERS.split(":")
    request = struct.pack(">hhih", key, version, 0, -1) + body
    with socket.create_connection((host, int(port)), TIMEOUT_SECONDS) as peer:
        peer.sendall(len(request).to_bytes(4) + request)
        assert peer.recv(4)


def test_kafka_resources_have_their_own_outcomes():
    def delete_records(**partition_counts):
        body = len(partition_counts).to_bytes(4)
        for name, count in partition_counts.items():
            body += len(name).to_bytes(2) + name.encode() + count.to_bytes(4) + bytes(12 * count)
        send_anonymously(21, 0, body + (30_000).to_bytes(4))

    admin("topic create open")
    admin("produce open", "one")
    tail = Tail()
    delete_records(payroll=0)
    delete_records(open=1, payroll=1)
    changes = [(entry["resource"], entry["outcome"]) for entry in tail.find(event="change")]
    assert changes == [("Topic:open", "success"), ("Topic:payroll", "failure")], changes


def delete_topics(names, timeout_ms):
    listed = b"".join(len(name).to_bytes(2) + name.encode() for name in names)
    send_anonymously(20, 1, len(names).to_bytes(4) + listed + timeout_ms.to_bytes(4))


def test_kafka_changes_cannot_hide_behind_other_resources():
    admin("topic create victim")
    tail = Tail()
    delete_topics([*(f"absent{index}" for index in range(2000)), "victim"], 30_000)
    tail.expect_change("DeleteTopics", "Topic:victim")

    # The summary of the failures must not arrive during a later test.
    wait_for("the summary", lambda: sum(entry.get("count", 1) for entry in tail.find(event="change")) == 2001)


def test_kafka_changes_that_time_out_are_all_named():
    names = [f"hurried{index}" for index in range(120)]
    admin(f"topic create {' '.join(names)}")
    tail = Tail()
    delete_topics(names, 1)
    assert {entry["resource"] for entry in tail.find(event="change")} == {f"Topic:{name}" for name in names}


def test_kafka_aborts_by_an_operator():
    tail = Tail()
    marker = struct.pack(">qh?", 7, 0, False) + b"\2\5open\2" + bytes(4) + b"\0" + bytes(4) + b"\0"
    send_anonymously(27, 1, b"\0\2" + marker + b"\0")
    tail.expect_change("WriteTxnMarkers", "Topic:open")


def test_aws_authentication_is_logged_once_for_each_connection_and_user():
    tail = Tail()
    connection = connect(source=OTHER_ADDRESS)
    for name in ("alice", "alice", "admin", "admin"):
        assert exchange(connection, signed(name, "kinesis:ListStreams", "{}"), "{}") is None
    found = tail.expect("authentication", "success", address=OTHER_ADDRESS)
    assert [entry["principal"] for entry in found] == ["IAM:alice", "IAM:admin"]

    assert call("alice", "kinesis:ListStreams", source=OTHER_ADDRESS, secret=SECRET) == "InvalidSignatureException"
    assert call("stranger", "kinesis:ListStreams", source=OTHER_ADDRESS) == "UnrecognizedClientException"
    found = tail.expect("authentication", "failure", address=OTHER_ADDRESS)
    assert [entry["principal"] for entry in found] == ["IAM:alice", None]


def test_aws_changes_and_denials():
    tail = Tail()
    stream = json.dumps({"StreamName": "orders", "ShardCount": 1})
    assert call("alice", "kinesis:CreateStream", stream, OTHER_ADDRESS) is None
    tail.expect_change("CreateStream", "orders", principal="IAM:alice", address=OTHER_ADDRESS)
    client("kinesis").put_record(StreamName="orders", PartitionKey=SECRET, Data=SECRET)
    assert len(tail.find(event="change")) == 1, tail.find()
    assert call("alice", "kinesis:CreateStream", stream) == "ResourceInUseException"
    tail.expect_change("CreateStream", "orders", "failure")
    assert call("bob", "kinesis:DeleteStream", stream, OTHER_ADDRESS) == DENIED
    tail.expect("denial", "denied", "orders", principal="IAM:bob", address=OTHER_ADDRESS, action="DeleteStream")

    client("kinesisvideo").create_stream(StreamName="door")
    tail.expect_change("CreateStream", "door", principal="IAM:admin")
    create_http("logs", SECRET)
    tail.expect_change("CreateDeliveryStream", "logs", principal="IAM:admin")
    with fails("InvalidArgumentException"):
        endpoint = {"Url": f"http://user:{SECRET}@127.0.0.1:4002/?key={SECRET}", "AccessKey": SECRET}
        update("logs", HttpEndpointDestinationUpdate={"EndpointConfiguration": endpoint})
    tail.expect_change("UpdateDestination", "logs", "failure")


def test_the_console_logs_the_browsers_address():
    tail = Tail()
    bob = {"principal": "User:bob", "address": OTHER_ADDRESS}
    assert post_form("sign-in", f"user=bob&password={SECRET}").status == 403
    tail.expect("authentication", "failure", address=OTHER_ADDRESS)
    cookie = sign_in("bob")
    tail.expect("authentication", "success", **bob)

    assert post_form("create-topic", "name=clicks", cookie).status == 303
    tail.expect_change("CreateTopics", "clicks", **bob)
    assert post_form("set-password", f"name=dave&new=1&password={SECRET}", cookie).status == 303
    tail.expect("change", "success", "dave", action="AlterUserScramCredentials", **bob)
    # As in Kafka, Delete on the cluster covers every topic, and the open default grants it.
    admin("acl add User:ANONYMOUS cluster-action cluster")
    assert post_form("delete-topic", "name=payroll&confirm=payroll", cookie).status == 403
    tail.expect("denial", "denied", "payroll", **bob)
    assert cookie.split("=")[1] not in LOG.read_text()


def test_a_name_cannot_forge_a_line():
    tail = Tail()
    post_form("create-topic", "name=x%22}%0A{%22event%22:%22forged%22}%0Ay", sign_in("admin"))
    tail.expect_change("CreateTopics", "forged", "failure")
    assert not tail.find(event="forged")


def test_lines_are_complete_private_and_without_secrets():
    assert stat.filemode(LOG.stat().st_mode) == "-rw-------"
    for entry in entries():
        assert entry.keys() - {"count"} == FIELDS, entry
        assert not any(part in str(entry) for part in (SECRET, "-password", "-secret-key", "Signature=")), entry


def test_a_restart_appends():
    before = entries()
    control("kill", 1)
    control("start", 1)
    tail = Tail()
    admin("topic create restarted")
    tail.expect_change("CreateTopics", "restarted")
    assert entries()[: len(before)] == before


def test_a_renamed_file_is_reopened():
    LOG.rename("audit.log.1")
    wait_for("the new file", LOG.exists)
    tail = Tail()
    admin("topic create rotated")
    tail.expect_change("CreateTopics", "rotated")
    assert stat.filemode(LOG.stat().st_mode) == "-rw-------"


def floods_are_summarized_and_hide_nothing_else():
    client("kinesis").create_stream(StreamName="orders", ShardCount=1)
    tail = Tail()
    flooder = "127.0.0.3"
    attempts = 1000
    for index in range(attempts):
        assert call(f"stranger{index}", "kinesis:ListStreams", source=flooder) == "UnrecognizedClientException"
    for index in range(attempts):
        assert call("bob", "kinesis:DeleteStream", json.dumps({"StreamName": f"s{index}"}), flooder) == DENIED
    call("stranger", "kinesis:ListStreams", source=OTHER_ADDRESS)
    tail.expect("authentication", "failure", address=OTHER_ADDRESS)

    for index in range(250):
        tags = json.dumps({"StreamName": "orders", "Tags": {"index": str(index)}})
        assert call("alice", "kinesis:AddTagsToStream", tags) is None
    assert len(tail.expect("change", "success", action="AddTagsToStream")) == 250

    def floods():
        return [
            tail.find(address=flooder, event="authentication", outcome="failure"),
            tail.find(address=flooder, event="denial"),
        ]

    def totals():
        return [sum(entry.get("count", 1) for entry in flood) for flood in floods()]

    wait_for("the summaries", lambda: min(totals()) >= attempts)
    assert totals() == [attempts, attempts], totals()
    assert all(len(flood) < attempts for flood in floods())


def send_plain_login(user, source):
    """Sends SaslHandshake v1 and SaslAuthenticate v0 with a wrong password. Returns the socket."""
    host, port = SASL.split(":")
    peer = socket.create_connection((host, int(port)), TIMEOUT_SECONDS, (source, 0))
    token = f"\0{user}\0{SECRET}".encode()
    for key, version, body in [(17, 1, b"\0\5PLAIN"), (36, 0, len(token).to_bytes(4) + token)]:
        request = struct.pack(">hhih", key, version, 0, -1) + body
        peer.sendall(len(request).to_bytes(4) + request)
    return peer


def floods_of_invented_user_names_are_summarized():
    tail = Tail()
    flooder = "127.0.0.4"
    attempts = 500
    for peer in [send_plain_login(f"stranger{index}", flooder) for index in range(attempts)]:
        with peer:
            assert b"Authentication failed" in peer.makefile("rb").read()

    wait_for("the summary", lambda: sum(entry.get("count", 1) for entry in tail.find(address=flooder)) == attempts)
    assert len(tail.find(address=flooder)) < attempts, tail.find(address=flooder)[-1]


def floods_leave_complete_lines():
    test_lines_are_complete_private_and_without_secrets()


def front_ends_client_id_hides_no_deletion():
    admin("topic create orders")
    tail = Tail()
    with sasl_connection("admin") as peer:
        body = (1).to_bytes(4) + b"\0\6orders" + (1).to_bytes(4) + bytes(12) + (30_000).to_bytes(4)
        kafka_request(peer, 21, 0, body, "__aws")
    tail.expect_change("DeleteRecords", "Topic:orders", principal="User:admin")
