"""Replaces the manager of a release, and then its brokers, while a connector runs."""

import os
import shutil
from pathlib import Path

from test_access import Client, assert_topic_is_closed, connect_topics
from test_connectors import Connector, worker_configuration
from test_secrets import worker_file
from test_support import HOME, MASK, Manager, admin, lines, millrace, pids, setting, status, wait_for
from test_updates import Load


def programs(cluster):
    return {Path(f"/proc/{pid}/exe").resolve() for pid in pids(cluster).values()}


def rolling():
    previous = Path(os.environ["MILLRACE_PREVIOUS_BROKER"]).resolve()
    with Manager(env={"PATH": f"{previous.parent}:{os.environ['PATH']}"}) as manager:
        # That release accepts a path in a configuration.
        text = f"log.retention.ms=86400000\naws.s3.directory={HOME}/buckets"
        configuration = manager.kafka.create_configuration(Name="old", ServerProperties=text.encode())["Arn"]
        arn = manager.create("shop", ConfigurationInfo={"Arn": configuration, "Revision": 1})
        assert programs("shop") == {previous}
        servers, file = manager.bootstrap(arn), HOME / "in.txt"
        client = Client(servers)
        client.run("topic", "create", "lines")
        client.run("topic", "create", "load", "--partitions", "3")

        file.touch()
        worker = worker_configuration(manager, "worker", "offset.flush.interval.ms=500\nvault.password=hush\n")
        settings = {"connector.class": "FileStreamSource", "topic": "lines", "file": str(file), "db.password": "hush"}
        source = Connector(manager, "source", servers, settings, workerConfiguration=worker)
        source.settle("RUNNING")

        def copies(line):
            """The offset shows that the worker still reaches its own topics."""
            with file.open("a") as output:
                print(line, file=output)
            position, topic = f'"position":{file.stat().st_size}}}', connect_topics("shop")["offsets"]
            wait_for(f"the offset of {line!r}", lambda: position in millrace(*admin("shop"), "consume", topic))
            assert set(client.run("consume", "lines").splitlines()) == set(lines(file))

        copies("previous release")
        load, before = Load(servers), pids("shop")
        manager.kill()
        manager.env = dict(os.environ)
        manager.start()
        copies("new manager")
        assert pids("shop") == before

        for broker in before:
            wait_for("the cluster", lambda: manager.cluster(arn)["State"] == "ACTIVE")
            manager.finish(manager.kafka.reboot_broker(ClusterArn=arn, BrokerIds=[str(broker)])["ClusterOperationArn"])
            copies(f"new broker {broker}")
        assert programs("shop") == {Path(shutil.which("millrace-broker")).resolve()}
        assert all(broker["last_exit"] is None for broker in status("cluster", "shop")["brokers"])
        count = load.stop()
        assert sorted(map(int, client.run("consume", "load").split())) == list(range(count))

        # The worker still has its config topic and its offsets.
        source.settle("RUNNING")
        assert source.change("restart")["connectorOperationState"] == "RESTART_COMPLETE"
        copies("restarted")
        assert client.run("consume", "lines").count("previous release") == 1

        for topic in connect_topics("shop").values():
            assert_topic_is_closed(client, topic)
        assert setting("shop", 1, "log.retention.ms") == "86400000"
        assert setting("shop", 1, "aws.s3.directory") != f"{HOME}/buckets"
        assert source.describe()["connectorConfiguration"] == settings
        assert "vault.password=hush" in worker_file(manager.connect, worker)
        assert f"vault.password={MASK}" in worker_file(manager.reader(), worker)
        source.delete()
        manager.delete(arn)
