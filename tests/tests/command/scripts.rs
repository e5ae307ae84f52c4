//! `millrace` under the names of Kafka's scripts, as set-up containers written for `apache/kafka` call them.

use std::os::unix::fs::symlink;
use std::process::Command;

use millrace_tests::harness::{Broker, Peer, Spec, program};

use crate::command::conventions::Cli;

const SCRIPTS: [&str; 6] = ["acls", "configs", "console-consumer", "console-producer", "consumer-groups", "topics"];

/// A typical set-up script. The test checks the output after `---`.
const SET_UP: &str = r#"
set -e
at="--bootstrap-server $KAFKA"
until ./kafka-topics.sh $at --list; do sleep 0.1; done
for topic in orders payments; do
  ./kafka-topics.sh $at --create --if-not-exists --topic $topic --partitions 3 --replication-factor 1 --config retention.ms=-1
done
./kafka-topics.sh $at --create --if-not-exists --topic orders --partitions 3
./kafka-configs.sh $at --alter --entity-type users --entity-name ann --add-config 'SCRAM-SHA-256=[password=one],producer_byte_rate=1048576'
./kafka-configs.sh $at --alter --entity-type users --entity-name ann --add-config 'SCRAM-SHA-256=[password=two]'
./kafka-configs.sh $at --alter --topic orders --add-config cleanup.policy=[delete],segment.bytes=1048576
./kafka-configs.sh $at --alter --topic orders --delete-config no.such
./kafka-configs.sh $at --alter --entity-type brokers --entity-default --delete-config no.such,log.dirs
./kafka-acls.sh $at --add --allow-principal User:ann --producer --consumer --topic orders --group billing
./kafka-acls.sh $at --add --allow-principal User:bob --producer --topic orders
./kafka-acls.sh $at --remove --allow-principal User:bob --producer --topic orders --force
printf 'a:1\nb:2\n' | ./kafka-console-producer.sh $at --topic orders --property parse.key=true --property key.separator=:
./kafka-console-consumer.sh $at --topic orders --from-beginning --group billing --max-messages 2 > /dev/null
./kafka-consumer-groups.sh $at --group billing --reset-offsets --to-earliest --topic orders --execute > /dev/null
echo new | ./kafka-console-producer.sh $at --topic produced
./kafka-console-consumer.sh $at --topic consumed --timeout-ms 100
echo ---
./kafka-topics.sh $at --list --exclude-internal
./kafka-console-consumer.sh $at --topic orders --from-beginning --timeout-ms 1000 --property print.key=true | sort
"#;

#[test]
fn a_set_up_script_for_kafka_works() -> anyhow::Result<()> {
    let spec = Spec::new(Peer::Millrace)?
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("auto.create.topics.enable", "true")
        .set("super.users", "User:ANONYMOUS");
    let broker = Broker::start(&spec)?;
    let home = tempfile::tempdir()?;
    for script in SCRIPTS {
        symlink(program("millrace"), home.path().join(format!("kafka-{script}.sh")))?;
    }
    let mut shell = Command::new("sh");
    shell.args(["-c", SET_UP]).current_dir(home.path()).env("KAFKA", broker.addr()).env("HOME", home.path());
    let done = shell.output()?;
    let (out, err) = (String::from_utf8(done.stdout)?, String::from_utf8(done.stderr)?);
    assert!(done.status.success() && err.is_empty(), "{out}{err}");
    assert_eq!(
        out.split_once("---\n").map(|(_, last)| last),
        Some("consumed\norders\npayments\nproduced\na\t1\nb\t2\n"),
        "{out}"
    );
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    let printed = [
        "user list",
        "quota list",
        "config get topic orders segment.bytes",
        "acl test ann write topic orders",
        "acl test bob write topic orders",
    ]
    .map(|args| cli.run(args).1);
    let expected = ["ann", "1048576", "segment.bytes=1048576\n", "allowed", "denied"];
    assert!(printed.iter().zip(expected).all(|(printed, part)| printed.contains(part)), "{printed:#?}");
    let wrong = Command::new(home.path().join("kafka-topics.sh")).args(["--create", "--partitions", "3"]).output()?;
    let why = String::from_utf8(wrong.stderr)?;
    assert!(wrong.status.code() == Some(2) && why.contains("--topic") && why.contains("kafka-topics.sh"), "{why}");
    broker.stop().map(|_| ())
}
