"""Changes to a running cluster."""

import json
import socket
import subprocess
import threading
import urllib.request

from test_support import DATA, ON, Manager, admin, attempt, fails, kill, millrace, pids, setting, status, wait_for


class Load:
    """Writes consecutive numbers with acks=all, at most 1,000 a second."""

    def __init__(self, servers):
        self.process = subprocess.Popen(
            ["millrace", "-b", servers, "produce", "load"], stdin=subprocess.PIPE, text=True
        )
        self.count, self.stopping = 0, threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def write(self):
        while not self.stopping.wait(0.02):
            print(*range(self.count, self.count + 20), sep="\n", file=self.process.stdin, flush=True)
            self.count += 20

    def stop(self):
        """Returns how many numbers were acknowledged."""
        self.stopping.set()
        self.thread.join()
        self.process.stdin.close()
        assert self.process.wait() == 0
        return self.count


def steps(operation):
    return [(step["StepName"], step["StepInfo"]["StepStatus"]) for step in operation["OperationSteps"]]


def under_load():
    with Manager() as manager:
        kafka = manager.kafka
        configuration = kafka.create_configuration(Name="tuned", ServerProperties=b"num.partitions=6")["Arn"]
        arn = manager.create("busy", ConfigurationInfo={"Arn": configuration, "Revision": 1})
        servers = manager.bootstrap(arn)
        assert "6 partition" in millrace("-b", servers, "topic", "create", "load")
        load = Load(servers)

        stale = manager.cluster(arn)["CurrentVersion"]
        manager.update("update_broker_count", arn, TargetNumberOfBrokerNodes=5)
        with fails("BadRequestException", "CurrentVersion"):
            kafka.update_broker_count(ClusterArn=arn, CurrentVersion=stale, TargetNumberOfBrokerNodes=4)
        millrace("-b", servers, "rebalance", "apply")
        shrink = manager.begin("update_broker_count", arn, TargetNumberOfBrokerNodes=3)
        wait_for("a drain", lambda: ("DRAIN_BROKER_4", "IN_PROGRESS") in steps(manager.operation(shrink)))
        manager.kill()
        manager.start()
        manager.finish(shrink)
        assert millrace("-b", servers, "broker", "list", "-o", "name").split() == ["1", "2", "3"]
        assert not (DATA / "clusters/busy/broker-4").exists()

        # The next manager resumes an operation, and repeats no step.
        resize = manager.begin("update_broker_type", arn, TargetInstanceType="kafka.m5.large")
        with fails("BadRequestException", "is UPDATING"):
            kafka.reboot_broker(ClusterArn=arn, BrokerIds=["1"])
        wait_for("a restart", lambda: ("RESTART_BROKER_2", "IN_PROGRESS") in steps(manager.operation(resize)))
        first = pids("busy")[1]
        manager.kill()
        manager.start()
        manager.finish(resize)
        assert pids("busy")[1] == first
        assert {setting("busy", id, "memory.limit") for id in (1, 2, 3)} == {str(1 << 30)}

        volumes = [{"KafkaBrokerNodeId": "All", "VolumeSizeGB": 20}]
        manager.update("update_broker_storage", arn, TargetBrokerEBSVolumeInfo=volumes)
        assert setting("busy", 3, "log.dir.max.bytes") == str(20 << 30)

        kafka.update_configuration(
            Arn=configuration, ServerProperties=b"num.partitions=2\nauto.create.topics.enable=true"
        )
        manager.update("update_cluster_configuration", arn, ConfigurationInfo={"Arn": configuration, "Revision": 2})
        assert setting("busy", 3, "auto.create.topics.enable") == "true"
        with fails("BadRequestException", "in use by cluster busy"):
            kafka.delete_configuration(Arn=configuration)

        metrics = f"http://{status('cluster', 'busy')['brokers'][0]['http_address']}/metrics"
        assert b'partition="0"' not in urllib.request.urlopen(metrics).read()
        manager.update("update_monitoring", arn, EnhancedMonitoring="PER_TOPIC_PER_PARTITION")
        wait_for("metrics of partitions", lambda: b'partition="0"' in urllib.request.urlopen(metrics).read())

        transit = {"EncryptionInTransit": {"ClientBroker": "TLS_PLAINTEXT"}}
        auth = {"Sasl": {"Scram": ON}, "Unauthenticated": ON}
        manager.update("update_security", arn, EncryptionInfo=transit, ClientAuthentication=auth)

        count = load.stop()
        tls = "-Xsecurity.protocol=SSL", f"-Xssl.truststore.location={DATA}/clusters/busy/ca.pem"
        numbers = millrace("-b", manager.bootstrap(arn, "Tls"), *tls, "consume", "load").split()
        assert count > 1000 and sorted(map(int, numbers)) == list(range(count))
        assert all(broker["last_exit"] is None for broker in status("cluster", "busy")["brokers"])
        history = kafka.list_cluster_operations_v2(ClusterArn=arn)["ClusterOperationInfoList"]
        assert [history[at]["OperationType"] for at in (0, -1)] == ["UPDATE_SECURITY", "CREATE"] and len(history) == 8
        manager.delete(arn)


def rollback():
    with Manager() as manager:
        arn = manager.create("back", brokers=4)
        servers = manager.bootstrap(arn)
        millrace("-b", servers, "topic", "create", "wide", "--replication-factor", "4")
        with fails("BadRequestException", "3 brokers or more"):
            manager.begin("update_broker_count", arn, TargetNumberOfBrokerNodes=2)
        failed = manager.finish(manager.begin("update_broker_count", arn, TargetNumberOfBrokerNodes=3), "UPDATE_FAILED")
        assert "topic wide has more than 3 replicas" in failed["ErrorInfo"]["ErrorString"]

        # Broker 2 cannot open its new listener.
        record = json.loads((DATA / "clusters/back/record.json").read_text())
        tls_ports = [node["client_ports"][1] for node in record["nodes"]]
        transit = {"EncryptionInTransit": {"ClientBroker": "TLS_PLAINTEXT"}}
        with socket.create_server(("127.0.0.1", tls_ports[1])):
            operation = manager.begin("update_security", arn, EncryptionInfo=transit)
            # It restarts before its turn.
            kill(pids("back")[4])
            failed = manager.finish(operation, "UPDATE_FAILED")
        assert str(tls_ports[1]) in failed["ErrorInfo"]["ErrorString"], failed
        assert steps(failed)[1:3] == [("RESTART_BROKER_2", "FAILED"), ("RESTART_BROKER_3", "CANCELLED")]
        for port in tls_ports:
            with socket.socket() as client:
                assert client.connect_ex(("127.0.0.1", port)) != 0, (port, tls_ports)
        assert "BootstrapBrokerStringTls" not in manager.kafka.get_bootstrap_brokers(ClusterArn=arn)
        assert manager.cluster(arn)["State"] == "ACTIVE" and all(pids("back").values())
        millrace("-b", servers, "produce", "wide", stdin="x\n")
        manager.delete(arn)


def endless_wait():
    with Manager() as manager:
        arn = manager.create("held")
        before = pids("held")
        millrace(*admin("held"), "broker", "maintenance", "start", 2)
        operation = manager.kafka.reboot_broker(ClusterArn=arn, BrokerIds=["1"])["ClusterOperationArn"]
        wait_for("the reason", lambda: "may not stop" in str(manager.cluster(arn)))

        manager.kill()
        path = DATA / "clusters/held/record.json"
        record = json.loads(path.read_text())
        record["operations"][-1]["steps"][0]["started_ms"] -= 600_000
        path.write_text(json.dumps(record))
        manager.start()

        assert "may not stop" in manager.finish(operation, "UPDATE_FAILED")["ErrorInfo"]["ErrorString"]
        assert manager.cluster(arn)["State"] == "ACTIVE" and pids("held") == before
        manager.delete(arn)


def volume():
    with Manager() as manager:
        arn = manager.create("small", brokers=1, volume=1)
        millrace(*admin("small"), "topic", "create", "t")
        produce = "-b", manager.bootstrap(arn), "-Xdelivery.timeout.ms=15000", "produce", "t"
        chunk = ("x" * ((1 << 19) - 1) + "\n") * 128
        written = next(count for count in range(20) if attempt(*produce, stdin=chunk).returncode != 0)
        # du counts a file with several hard links once.
        used = int(subprocess.check_output(["du", "-sb", DATA / "clusters/small/broker-1/data"]).split()[0])
        assert written >= 10 and used <= 1 << 30, (written, used)
        with fails("BadRequestException", "cannot shrink"):
            manager.begin("update_storage", arn, VolumeSizeGB=0)
        manager.update("update_storage", arn, VolumeSizeGB=2)
        millrace(*produce, stdin=chunk * 2)
        manager.delete(arn)
