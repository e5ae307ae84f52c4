"""Topics and replicators through MSK's API."""

import json
import os
import signal
from concurrent.futures import ThreadPoolExecutor

from test_support import (
    OFFLINE,
    ON,
    Manager,
    access_key,
    admin,
    allow,
    attempt,
    fails,
    millrace,
    refused,
    status,
    wait_for,
    write_private,
)

DENIED = "AccessDeniedException"
IAM = {"brokers": 1, "ClientAuthentication": {"Sasl": {"Iam": ON}}, "EncryptionInfo": {}}


def replicate(kafka, name, source, target, naming="IDENTICAL"):
    topics = {"TopicsToReplicate": [".*"], "TopicNameConfiguration": {"Type": naming}}
    info = {"SourceKafkaClusterArn": source, "TargetKafkaClusterArn": target, "TargetCompressionType": "NONE"}
    info |= {"TopicReplication": topics, "ConsumerGroupReplication": {"ConsumerGroupsToReplicate": [".*"]}}
    return kafka.create_replicator(
        ReplicatorName=name,
        KafkaClusters=[{"AmazonMskCluster": {"MskClusterArn": arn}} for arn in (source, target)],
        ReplicationInfoList=[info],
        ServiceExecutionRoleArn="arn:aws:iam::000000000000:role/unused",
    )["ReplicatorArn"]


def delete_replicator(manager, arn):
    manager.kafka.delete_replicator(ReplicatorArn=arn)
    wait_for("the deletion", lambda: not manager.kafka.list_replicators()["Replicators"])


def rights():
    with Manager(env=OFFLINE) as manager:
        east, west = manager.create("east", **IAM), manager.create("west", **IAM)
        for name in ("orders", "payments"):
            millrace(*admin("east"), "topic", "create", name)

        with ThreadPoolExecutor() as pool:
            ways = [("forth", east, west), ("back", west, east)]
            created = [pool.submit(replicate, manager.kafka, *way) for way in ways]
        [first] = [it.result() for it in created if not it.exception()]
        delete_replicator(manager, first)

        arn = replicate(manager.kafka, "out", east, west)
        for naming in ("IDENTICAL", "PREFIXED_WITH_SOURCE_CLUSTER_ALIAS"):
            with fails("BadRequestException", "circle"):
                replicate(manager.kafka, "back", west, east, naming)
        connector = wait_for("a connector", lambda: millrace("connector", "list", "-o", "name").split())[0]
        refused(f"is part of {arn}", "connector", "delete", connector, "--yes")

        hidden = {"Effect": "Deny", "Action": "kafka-cluster:*", "Resource": "arn:aws:kafka:*:*:topic/east/*/payments"}
        manager.set_users({"planner": [allow("kafka:*")], "shop": [allow(["kafka:*", "kafka-cluster:*"]), hidden]})
        planner, shop = (manager.client("kafka", access_key(user)) for user in ("planner", "shop"))

        for kafka, name in [(planner, "orders"), (shop, "payments")]:
            topic = {"ClusterArn": east, "TopicName": name}
            for call, fields in [
                (kafka.create_topic, {"PartitionCount": 1, "ReplicationFactor": 1}),
                (kafka.update_topic, {"PartitionCount": 9}),
                (kafka.describe_topic, {}),
                (kafka.delete_topic, {}),
            ]:
                with fails(DENIED, "kafka-cluster:"):
                    call(**topic, **fields)
        listed = {topic["TopicName"] for topic in shop.list_topics(ClusterArn=east)["Topics"]}
        assert "orders" in listed and "payments" not in listed

        with fails(DENIED, "kafkaconnect:CreateConnector"):
            replicate(shop, "leak", east, west)
        with fails(DENIED, "kafkaconnect:CreateConnector"):
            shop.update_replication_info(ReplicatorArn=arn, CurrentVersion="1")

        delete_replicator(manager, arn)
        for cluster in (east, west):
            manager.delete(cluster)


def replication():
    """The default starting position is LATEST."""
    with Manager() as manager:
        east, west = manager.create("east", **IAM), manager.create("west", **IAM)

        def produce(topic, text):
            millrace(*admin("east"), "topic", "create", topic, "--partitions", 1, "--if-not-exists")
            millrace(*admin("east"), "produce", topic, stdin=text)

        def copied(topic):
            return attempt(*admin("west"), "consume", topic).stdout.split()

        produce("orders", "before")
        arn = replicate(manager.kafka, "copy", east, west)
        produce("orders", "after")
        assert wait_for("the copy", lambda: copied("orders"), 300) == ["after"]

        # No task reads it before the topic is found.
        produce("refunds", "first")
        assert wait_for("the new topic", lambda: copied("refunds"), 300) == ["first"]

        millrace(*admin("east"), "consume", "refunds", "--group", "billing")
        groups = lambda: millrace(*admin("west"), "group", "list", "-o", "name").split()  # noqa: E731
        wait_for("the group's offsets", lambda: "billing" in groups(), 300)

        delete_replicator(manager, arn)
        for cluster in (east, west):
            manager.delete(cluster)


def recreation():
    with Manager() as manager:
        east, west = manager.create("east", **IAM), manager.create("west", **IAM)

        def create(topic, prefix, count):
            values = [f"{prefix}{number}" for number in range(count)]
            millrace(*admin("east"), "topic", "delete", topic, "--if-exists", "--yes")
            millrace(*admin("east"), "topic", "create", topic, "--partitions", 1)
            millrace(*admin("east"), "produce", topic, stdin="\n".join(values))
            return values

        def copied(topic, *options):
            return attempt(*admin("west"), "consume", topic, *options).stdout.split()

        def wait_for_copy(topic, values):
            wait_for(f"the end of {topic}", lambda: values[-1] in copied(topic), 300)
            wait_for(f"the start of {topic}", lambda: set(values) <= set(copied(topic)), 90)

        def state():
            return manager.kafka.describe_replicator(ReplicatorArn=arn)["ReplicatorState"]

        # LATEST also stores a starting offset, which must not apply to the next topic of that name.
        create("orders", "before", 3)
        arn = replicate(manager.kafka, "copy", east, west)
        millrace(*admin("east"), "produce", "orders", stdin="old")
        old = {"orders": ["old"], "refunds": create("refunds", "old", 5), "kept": create("kept", "old", 5)}
        for topic, values in old.items():
            wait_for_copy(topic, values)
        wait_for("the replicator", lambda: state() == "RUNNING", 300)

        # The new topic passes the old offset before the task fetches again.
        records = next(name for name in millrace("connector", "list", "-o", "name").split() if name.endswith("records"))
        worker = status("connector", records)["workers"][0]["pid"]
        os.kill(worker, signal.SIGSTOP)
        longer = create("orders", "longer", 10)
        os.kill(worker, signal.SIGCONT)
        wait_for_copy("orders", longer)

        # A group that fails over reads at least what it has not read, and nothing of the old topic.
        millrace(*admin("east"), "consume", "orders", "--group", "billing", "--count", 2)
        unread = lambda: copied("orders", "--group", "billing", "--dry-run")  # noqa: E731
        wait_for("the group's offsets", lambda: (values := unread()) and "old" not in values, 300)
        assert set(longer[2:]) <= set(unread()), unread()

        # The manager is down during the recreation, and is killed again while the connector is stopped.
        manager.kill()
        shorter, equal = create("refunds", "shorter", 2), create("orders", "equal", 10)
        manager.start()
        wait_for("the reset", lambda: state() == "UPDATING")
        manager.kill()
        manager.start()
        wait_for_copy("refunds", shorter)
        wait_for_copy("orders", equal)
        wait_for("the replicator", lambda: state() == "RUNNING")

        millrace(*admin("east"), "produce", "kept", stdin="last")
        wait_for_copy("kept", ["last"])
        assert copied("kept") == [*old["kept"], "last"]

        delete_replicator(manager, arn)
        for cluster in (east, west):
            manager.delete(cluster)


def obstacles():
    with Manager() as manager:
        east, west = manager.create("east", StorageMode="TIERED", **IAM), manager.create("west", **IAM)

        def create(topic, setting):
            millrace(*admin("east"), "topic", "create", topic, "--partitions", 1, "-c", setting)

        def produce(topic, value):
            millrace(*admin("east"), "produce", topic, stdin=value)

        def wait_for_copy(topic, value):
            wait_for(f"the copy of {topic}", lambda: value in attempt(*admin("west"), "consume", topic).stdout.split())

        records = {"large": "x" * 3_000_000, "tiered": "cold", "checked": "unchecked"}
        create("large", "max.message.bytes=5000000")
        create("tiered", "remote.storage.enable=true")
        create("checked", "retention.ms=-1")
        arn = replicate(manager.kafka, "copy", east, west)
        for topic, value in records.items():
            produce(topic, value)
        millrace(*admin("east"), "config", "set", "topic", "checked", "confluent.value.schema.validation=true")
        for topic, value in records.items():
            wait_for_copy(topic, value)

        key = access_key("next")
        write_private(manager.key_file, json.dumps({"AccessKeys": [key]}))
        manager.kafka = manager.client("kafka", key)
        wait_for("the new key", lambda: attempt("connector", "list").returncode == 0)
        # Open connections may outlast the old key.
        manager.finish(manager.kafka.reboot_broker(ClusterArn=west, BrokerIds=["1"])["ClusterOperationArn"])
        produce("tiered", "rotated")
        wait_for_copy("tiered", "rotated")

        delete_replicator(manager, arn)
        for cluster in (east, west):
            manager.delete(cluster)
