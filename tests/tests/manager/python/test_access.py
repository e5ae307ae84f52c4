"""Who may use the manager, its clusters, and the topics of its Connect workers."""

import json
import subprocess

from test_connectors import Connector, worker_configuration
from test_support import (
    DATA,
    HOME,
    OFFLINE,
    ON,
    Manager,
    access_key,
    admin,
    allow,
    attempt,
    fails,
    key_file,
    lines,
    millrace,
    wait_for,
    write_private,
)

SCRAM = {"ClientAuthentication": {"Sasl": {"Scram": ON}}, "EncryptionInfo": {}}
IAM = {"ClientAuthentication": {"Sasl": {"Iam": ON}}, "EncryptionInfo": {}}
PASSWORD = "wonderland"
CONNECT = "__millrace_connect_"
FRONT_END = "-Xclient.id=__aws"


class Client:
    """The `millrace` command on a client listener."""

    def __init__(self, servers, *settings, env=None):
        self.options, self.env = ["-b", servers, *(f"-X{one}" for one in settings)], env

    def run(self, *args, stdin=""):
        return millrace(*self.options, *args, stdin=stdin, env=self.env)

    def attempt(self, *args):
        return attempt(*self.options, *args, stdin="denied\n", env=self.env)

    def denied(self, *args, reason="authoriz"):
        done = self.attempt(*args)
        assert done.returncode != 0 and reason in done.stderr.lower(), (args, done.stdout, done.stderr)


def sasl_ssl(manager, arn):
    return "security.protocol=SASL_SSL", f"ssl.ca.location={DATA}/clusters/{manager.cluster(arn)['ClusterName']}/ca.pem"


def scram_user(manager, arn, user):
    (HOME / "password").write_text(PASSWORD)
    millrace(*admin(manager.cluster(arn)["ClusterName"]), "user", "create", user, "--password-file", "password")
    login = "sasl.mechanism=SCRAM-SHA-512", f"sasl.username={user}", f"sasl.password={PASSWORD}"
    return Client(manager.bootstrap(arn, "SaslScram"), *sasl_ssl(manager, arn), *login)


def key_user(manager, arn, user):
    key = access_key(user)
    env = {
        "AWS_ACCESS_KEY_ID": key["AccessKeyId"],
        "AWS_SECRET_ACCESS_KEY": key["SecretAccessKey"],
        "AWS_REGION": "eu-west-1",
    }
    return Client(manager.bootstrap(arn, "SaslIam"), *sasl_ssl(manager, arn), "sasl.mechanism=AWS_MSK_IAM", env=env)


def create_topic(cluster, topic, value):
    millrace(*admin(cluster), "topic", "create", topic)
    millrace(*admin(cluster), "produce", topic, stdin=value + "\n")


def connect_topics(cluster):
    """By kind: configs, offsets and status."""
    names = millrace(*admin(cluster), "topic", "list", "--internal", "-o", "name").split()
    return {name.removeprefix(CONNECT).partition("_")[0]: name for name in names if name.startswith(CONNECT)}


def client_id():
    with Manager() as manager:
        arn = manager.create("safe", brokers=1, **SCRAM)
        alice = scram_user(manager, arn, "alice")
        for topic in ("open", "payroll"):
            create_topic("safe", topic, "one")
        millrace(*admin("safe"), "acl", "add", "alice", "all", "topic", "payroll", "--deny")

        def kcat(*args):
            command = ["kcat", *alice.options, FRONT_END, *args]
            return subprocess.run(command, input="two\n", capture_output=True, text=True, check=False)

        def assert_deny_holds():
            assert kcat("-Ce", "-t", "open").stdout == "one\n"
            for mode in ("-Ce", "-P"):
                done = kcat(mode, "-t", "payroll")
                assert "Topic authorization failed" in done.stderr and not done.stdout, done

        assert_deny_holds()
        alice.run("acl", "add", "alice", "all", "cluster")
        assert_deny_holds()
        assert millrace(*admin("safe"), "consume", "payroll") == "one\n"
        manager.delete(arn)


def assert_topic_is_closed(client, topic):
    client.denied("produce", topic, "--key", "k")
    client.denied("consume", topic)
    client.denied(FRONT_END, "produce", topic, "--key", "k")
    client.denied("config", "set", "topic", topic, "retention.ms=1")
    client.denied("topic", "delete", topic, "--yes")


def assert_workers_are_protected(alice, cluster):
    """The cluster has a topic `open`. Its open default lets alice create ACLs."""
    topics = connect_topics(cluster)
    join = "consume", "open", "--group", topics["configs"].replace("configs", "cluster")
    alice.run("consume", "open")
    for topic in topics.values():
        assert_topic_is_closed(alice, topic)
    alice.denied(*join)
    alice.denied("topic", "create", f"{CONNECT}configs_next")

    alice.run("acl", "add", "alice", "all", "cluster")
    for kind in ("topic", "group"):
        alice.run("acl", "add", "alice", "all", kind, CONNECT, "--prefixed")
    alice.run("consume", topics["offsets"])
    for kind in ("configs", "status"):
        assert_topic_is_closed(alice, topics[kind])
    alice.denied(*join)
    alice.denied("topic", "create", f"{CONNECT}configs_next")


def control_topics():
    with Manager() as manager:
        arn = manager.create("safe", brokers=1, **SCRAM)
        for topic in ("open", *(f"{CONNECT}{kind}_sink_1" for kind in ("configs", "offsets", "status"))):
            create_topic("safe", topic, "one")
        alice = scram_user(manager, arn, "alice")
        # A backup has every topic, so it is denied before and after alice gives herself ACLs.
        alice.denied("backup", "create", "backup")
        assert_workers_are_protected(alice, "safe")

        # This id would fence the worker that writes the config topic.
        fence = ["kcat", *alice.options, f"-Xtransactional.id=connect-cluster-{CONNECT}cluster_sink_1", "-Pt", "open"]
        done = subprocess.run(fence, input="two\n", capture_output=True, text=True, check=False)
        assert done.returncode != 0 and "authorization" in done.stderr.lower(), done
        alice.denied("backup", "create", "backup")
        manager.delete(arn)


def running_connector():
    with Manager() as manager:
        arn = manager.create("safe", brokers=1, **SCRAM)
        alice = scram_user(manager, arn, "alice")
        scram_user(manager, arn, "tasks")
        for topic in ("open", "granted", "payroll"):
            create_topic("safe", topic, topic)
        millrace(*admin("safe"), "acl", "add", "tasks", "read,write", "topic", "granted")
        millrace(*admin("safe"), "acl", "add", "tasks", "all", "topic", "payroll", "--deny")

        module = "org.apache.kafka.common.security.scram.ScramLoginModule"
        login = "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n"
        login += f'sasl.jaas.config={module} required username="tasks" password="{PASSWORD}";'
        fields = {
            "workerConfiguration": worker_configuration(manager, "scram", login),
            "kafkaClusterEncryptionInTransit": {"encryptionType": "TLS"},
        }
        servers, input_file, output_file = manager.bootstrap(arn, "SaslScram"), HOME / "in.txt", HOME / "out.txt"
        reading = {"connector.class": "FileStreamSink", "topics": "granted", "file": str(output_file)}
        # The first server stands for a broker that has been removed.
        sink = Connector(manager, "sink", f"127.0.0.1:1,{servers}", reading, **fields)
        sink.settle("RUNNING")
        assert_workers_are_protected(alice, "safe")

        input_file.write_text("one\n")
        writing = {"connector.class": "FileStreamSource", "topic": "granted", "file": str(input_file)}
        # With these, the task also has an admin client.
        writing |= {"topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "1"}
        source = Connector(manager, "source", servers, writing, **fields)
        source.settle("RUNNING")
        wait_for("the records", lambda: lines(output_file) == ["granted", "one"])

        # A task with its worker's identity would be a super user.
        assert_task_is_denied(sink, {**reading, "topics": "payroll"})
        assert_task_is_denied(source, {**writing, "topic": "payroll", "file": str(output_file)})
        assert "payroll" not in lines(output_file)
        assert millrace(*admin("safe"), "consume", "payroll") == "payroll\n"
        for connector in (source, sink):
            connector.delete()
        manager.delete(arn)


def assert_task_is_denied(connector, configuration):
    version = connector.describe()["currentVersion"]
    connector.api.update_connector(
        connectorArn=connector.arn, currentVersion=version, connectorConfiguration=configuration
    )
    wait_for("the task to fail", lambda: connector.describe()["connectorState"] == "FAILED")
    assert "TopicAuthorizationException" in connector.describe()["stateDescription"]["message"], connector.describe()


def exactly_once_source():
    """Such a task writes its own offsets."""
    with Manager() as manager:
        arn = manager.create("open", brokers=1)
        servers, file = manager.bootstrap(arn), HOME / "in.txt"
        millrace("-b", servers, "topic", "create", "t")
        rights = "create,read,write,describe-configs"
        millrace("-b", servers, "acl", "add", "ANONYMOUS", rights, "topic", f"{CONNECT}offsets_source_", "--prefixed")
        file.write_text("one\n")

        worker = worker_configuration(manager, "exact", "exactly.once.source.support=enabled")
        configuration = {"connector.class": "FileStreamSource", "topic": "t", "file": str(file)}
        source = Connector(manager, "source", servers, configuration, workerConfiguration=worker)
        source.settle("RUNNING")
        wait_for("the record", lambda: millrace("-b", servers, "consume", "t") == "one\n")

        # A copy of the offset outside the transaction would also count after an abort.
        topics = connect_topics("open")
        assert topics.keys() == {"configs", "offsets", "status"}

        def offsets():
            return millrace(*admin("open"), "consume", topics["offsets"]).splitlines()

        with file.open("a") as appended:
            appended.write("two\n")
        wait_for("the second offset", lambda: '{"position":8}' in offsets())
        assert offsets() == ['{"position":4}', '{"position":8}']
        source.delete()
        manager.delete(arn)


def iam_key_without_a_policy():
    with Manager() as manager:
        manager.set_users({"nobody": None})
        arn = manager.create("safe", brokers=1, **IAM)
        create_topic("safe", "t", "one")
        with fails("AccessDeniedException"):
            manager.client("kafka", access_key("nobody")).list_clusters()

        nobody = key_user(manager, arn, "nobody")
        (HOME / "password").write_text(PASSWORD)
        nobody.denied("user", "create", "alice", "--password-file", "password")
        nobody.denied("acl", "add", "IAM:nobody", "all", "topic", "t")
        nobody.denied("topic", "create", "new")
        assert_topic_is_closed(nobody, "t")

        millrace(*admin("safe"), "acl", "add", "IAM:nobody", "read", "topic", "t")
        assert nobody.run("consume", "t") == "one\n"
        nobody.denied("produce", "t")
        manager.delete(arn)


def whole_cluster(arn):
    return allow("kafka-cluster:*", [arn, arn.replace(":cluster/", ":topic/") + "/*"])


def iam_policy_for_one_cluster():
    with Manager() as manager:
        arns = {name: manager.create(name, brokers=1, **IAM) for name in ("staging", "production")}
        for name in arns:
            create_topic(name, "t", name)
        users = {name: [whole_cluster(arn)] for name, arn in arns.items()}
        users["visitor"] = [whole_cluster(arns["staging"]), allow("kafka-cluster:Connect")]

        # Release 0.2.0 required a ClusterArn, so key files still have one. The marker shows that a broker has reloaded.
        for marker, fields in [("first", {"ClusterArn": arns["staging"]}), ("second", {})]:
            manager.set_users({**users, marker: [allow("*")]}, **fields)
            for arn in arns.values():
                client = key_user(manager, arn, marker)
                wait_for("the new keys", lambda client=client: client.attempt("consume", "t").returncode == 0)

            for own, other in [("staging", "production"), ("production", "staging")]:
                key_user(manager, arns[other], own).denied("consume", "t", reason="access denied")
                assert key_user(manager, arns[own], own).run("consume", "t") == f"{own}\n"
            assert_topic_is_closed(key_user(manager, arns["production"], "visitor"), "t")
        for arn in arns.values():
            manager.delete(arn)


def iam_policy_for_everything():
    """The manager and its brokers start without a ClusterArn."""
    write_private(HOME / "keys.json", json.dumps(key_file({"root": [allow("*")]})))
    with Manager("--keys", "keys.json") as manager:
        arn = manager.create("safe", brokers=1, **IAM)
        root = key_user(manager, arn, "root")
        root.run("topic", "create", "t")
        create_topic("safe", f"{CONNECT}configs_sink_1", "one")
        assert_topic_is_closed(root, f"{CONNECT}configs_sink_1")
        # `kafka-topics.sh --describe` reads the settings of every topic that it can list.
        root.run("config", "list", "topic", f"{CONNECT}configs_sink_1")
        manager.delete(arn)


def hosts():
    write_private(HOME / "keys.json", json.dumps(key_file({"root": None}, Hosts=["a.example", "*.c.example"])))
    with Manager("--keys", "keys.json") as manager:

        def list_clusters(host):
            """Changes only the signed header. The request still goes to the manager."""
            client = manager.client("kafka")
            client.meta.events.register("before-sign", lambda request, **_: request.headers.add_header("Host", host))
            return client.list_clusters()["ClusterInfoList"]

        for host in ("a.example", "a.example:9650", "x.c.example"):
            assert list_clusters(host) == []
        for host in ("b.example", "a.example.b.example"):
            with fails("InvalidSignatureException"):
                list_clusters(host)

        millrace("cluster", "create", "demo", "-n", "1")
        assert [cluster["ClusterName"] for cluster in list_clusters("a.example")] == ["demo"]
        millrace("cluster", "delete", "demo", "--yes")


def another_key_file():
    rights = [allow(["kafka:*", "kafka-cluster:*"])]
    for name, user in [("old.json", "leaver"), ("new.json", "joiner")]:
        write_private(HOME / name, json.dumps(key_file({"admin": rights, user: rights})))

    with Manager("--keys", "old.json") as manager:
        arn = manager.create("safe", brokers=1, **IAM)
        key_user(manager, arn, "leaver").run("topic", "list")

    with Manager("--keys", "new.json") as manager:
        wait_for("the new keys", lambda: key_user(manager, arn, "joiner").attempt("topic", "list").returncode == 0)
        key_user(manager, arn, "leaver").denied("topic", "list", reason="authentic")

        def add_image(request, **_):
            request.url += "?dockerImage=other"

        manager.kafka.meta.events.register("before-sign.kafka.CreateClusterV2", add_image)
        with fails("AccessDeniedException", "CreateConnector"):
            manager.create("other", brokers=1)
        manager.delete(arn)


def stored_options():
    log = HOME / "audit.log"
    with Manager("--keys", "keys.json", "--audit-log", log.name):
        pass
    millrace("cluster", "list")
    assert not (DATA / "access-keys.json").exists()
    wait_for("the audit log", log.read_text)

    with Manager():
        log.unlink()
    millrace("cluster", "list")
    assert not log.exists()


def application_arn():
    with Manager(env=OFFLINE) as manager:
        created = manager.client("kinesisanalyticsv2").create_application(
            ApplicationName="prod",
            RuntimeEnvironment="FLINK-1_20",
            ServiceExecutionRole="arn:aws:iam::000000000000:role/flink",
        )["ApplicationDetail"]
        arn = created["ApplicationARN"]
        actions = ["kinesisanalytics:DeleteApplication", "kinesisanalytics:TagResource"]
        manager.set_users({"ops": [allow("*"), {"Effect": "Deny", "Action": actions, "Resource": arn}]})
        manager.kill()
        manager.start()

        ops = manager.client("kinesisanalyticsv2", access_key("ops"))
        assert ops.describe_application(ApplicationName="prod")["ApplicationDetail"]["ApplicationARN"] == arn
        assert ops.list_applications()["ApplicationSummaries"][0]["ApplicationARN"] == arn
        with fails("AccessDeniedException", arn):
            ops.delete_application(ApplicationName="prod", CreateTimestamp=created["CreateTimestamp"])
        with fails("AccessDeniedException", arn):
            ops.tag_resource(ResourceARN=arn.replace("eu-west-1", "us-east-1"), Tags=[{"Key": "a", "Value": "b"}])
