"""Broker settings that only the manager's operator may choose."""

from test_support import DATA, HOME, Manager, admin, fails, millrace, refused, setting, write_private

ENDPOINT = "http://127.0.0.1:4318"
NODE_ONLY = {
    "aws.video.ffmpeg.path": HOME / "ffmpeg",
    "aws.video.keys.location": HOME / "keys",
    "aws.video.endpoint": ENDPOINT,
    "aws.s3.directory": HOME / "buckets",
    "aws.s3.endpoint": ENDPOINT,
    "aws.s3.instance.credentials": "false",
    "aws.glue.endpoint": ENDPOINT,
    "aws.lambda.endpoint": ENDPOINT,
    "aws.opensearch.endpoint": ENDPOINT,
    "aws.firehose.allowed.destinations": "*",
    "aws.region": "eu-west-2",
    "aws.account.id": "123456789012",
    "otlp.endpoint": ENDPOINT,
    "console.listener.name": "INTERNAL",
    "console.allowed.hosts": "a.example",
    "allow.sasl.without.tls": "true",
    "audit.log.location": HOME / "audit.log",
    "secrets.keys.location": HOME / "keys",
    "managed.cluster.arn": "arn:aws:kafka:eu-west-1:123456789012:cluster/a/b",
}


def test_msk_configurations():
    with Manager() as manager:
        kafka = manager.kafka
        arn = kafka.create_configuration(Name="valid", ServerProperties=b"aws.listeners=127.0.0.1:4567")["Arn"]
        for key, value in NODE_ONLY.items():
            text = f"num.partitions=2\n{key}={value}".encode()
            with fails("BadRequestException", f"{key} belongs to a single node"):
                kafka.create_configuration(Name="invalid", ServerProperties=text)
            with fails("BadRequestException", f"{key} belongs to a single node"):
                kafka.update_configuration(Arn=arn, ServerProperties=text)

        (stored,) = kafka.list_configurations()["Configurations"]
        assert stored["LatestRevision"]["Revision"] == 1


def test_kafka_clients():
    with Manager() as manager:
        arn = manager.create("open", brokers=1)
        client = "-b", manager.bootstrap(arn)
        millrace(*admin("open"), "configuration", "create", "valid", "-c", "num.partitions=2")
        revise = *admin("open"), "configuration", "revise", "valid"
        for key, value in NODE_ONLY.items():
            refused(f"{key} belongs to a single node", *revise, f"-c{key}={value}")

        # The manager limits what a configuration may set, such as memory.limit.
        for line in ("create large -c memory.limit=8589934592", "apply valid --yes", "delete valid --yes"):
            refused("UpdateClusterConfiguration", *client, "configuration", *line.split())

        change = "config", "set", "broker", "1"
        millrace(*client, *change, "message.max.bytes=2000000")
        refused("admin.properties", *client, *change, f"otlp.endpoint={ENDPOINT}")
        # This store decides who is a node.
        truststore = f"listener.name.internal.ssl.truststore.location={DATA}/clusters/open/node-ca.pem"
        refused("admin.properties", *client, *change, truststore)
        millrace(*admin("open"), *change, f"otlp.endpoint={ENDPOINT}", "--dry-run")
        manager.delete(arn)


def test_broker_properties():
    file = DATA / "broker.properties"
    write_private(file, f"aws.s3.directory={HOME}/first\nssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/\n")
    with Manager() as manager:
        arn = manager.create("tuned", brokers=2)
        # Only super users may act on the cluster from here on.
        millrace(*admin("tuned"), "acl", "add", "alice", "describe", "cluster", "--yes")
        assert [setting("tuned", id, "aws.s3.directory") for id in (1, 2)] == [f"{HOME}/first"] * 2

        write_private(file, f"aws.s3.directory={HOME}/second\n")
        manager.finish(manager.kafka.reboot_broker(ClusterArn=arn, BrokerIds=["2"])["ClusterOperationArn"])
        assert [setting("tuned", id, "aws.s3.directory") for id in (1, 2)] == [f"{HOME}/first", f"{HOME}/second"]
        manager.delete(arn)
    file.unlink()
