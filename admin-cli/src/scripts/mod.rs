//! Emulates Kafka's shell scripts for init containers, health checks and existing habits. When invoked under a script's
//! name, the program translates its options into `millrace` commands and prints their output.

mod acls;
mod broker;
mod configs;
mod consumer;
mod groups;
mod producer;
mod topics;

use std::ffi::OsString;
use std::path::Path;

use clap::error::ErrorKind;
use clap::{Args, Parser};

/// A command line without the program name.
pub type Line = Vec<String>;

/// The supported options of a Kafka script.
trait Script: Parser {
    /// The equivalent command lines, in order.
    ///
    /// # Errors
    /// If the options conflict.
    fn lines(self) -> Result<Vec<Line>, String>;
}

/// Connection options.
#[derive(Debug, Args)]
struct ConnectionArgs {
    /// Comma-separated bootstrap brokers, host:port
    #[arg(long, alias = "broker-list")]
    bootstrap_server: Option<String>,
    /// In a broker's container, its KAFKA_ZOOKEEPER_CONNECT: stands for localhost:9092
    #[arg(long, value_name = "ADDRESS", value_parser = local_broker, conflicts_with = "bootstrap_server")]
    zookeeper: Option<String>,
    /// Kafka client properties file
    #[arg(long, value_name = "FILE", aliases = ["producer.config", "consumer.config"])]
    command_config: Option<String>,
}

impl ConnectionArgs {
    fn to(&self, mut line: Line) -> Line {
        line.extend(option("--bootstrap-server", self.bootstrap_server.as_ref().or(self.zookeeper.as_ref())));
        line.extend(option("--command-config", self.command_config.as_ref()));
        line
    }
}

/// Only in the container of a broker that was given this ZooKeeper address is it certain which cluster is meant.
fn local_broker(zookeeper: &str) -> Result<String, &'static str> {
    let variables = ["KAFKA_ZOOKEEPER_CONNECT", "KAFKA_CFG_ZOOKEEPER_CONNECT"];
    let is_own = variables.iter().any(|name| std::env::var(name).is_ok_and(|own| own == zookeeper));
    is_own.then(|| "localhost:9092".to_owned()).ok_or("there is no ZooKeeper; name a broker with --bootstrap-server")
}

/// Splits at spaces.
fn words(text: &str) -> Line {
    text.split_whitespace().map(str::to_owned).collect()
}

/// Formats one option per value, in a form that allows values with a leading dash.
fn option(name: &str, values: impl IntoIterator<Item = impl ToString>) -> Line {
    values.into_iter().map(|value| format!("{name}={}", value.to_string())).collect()
}

/// A flag, if it is set.
fn flag(name: &str, is_set: bool) -> Option<String> {
    is_set.then(|| name.to_owned())
}

/// The command lines to run if invoked under a script's name, otherwise `None`.
///
/// # Errors
/// If the options are invalid, or `--help` was requested.
pub fn lines(typed: &[OsString]) -> Result<Option<Vec<Line>>, clap::Error> {
    let program = typed.first().and_then(|program| Path::new(program).file_name()?.to_str());
    let Some(script) = program.and_then(|program| program.strip_prefix("kafka-")) else { return Ok(None) };
    match script.trim_end_matches(".sh") {
        "acls" => read::<acls::Acls>(typed),
        "broker-api-versions" => read::<broker::ApiVersions>(typed),
        "cluster" => read::<broker::Cluster>(typed),
        "configs" => read::<configs::Configs>(&configs::in_order(typed)),
        "console-consumer" => read::<consumer::Consumer>(typed),
        "console-producer" => read::<producer::Producer>(typed),
        "consumer-groups" => read::<groups::Groups>(typed),
        "metadata-quorum" => read::<broker::Quorum>(typed),
        "topics" => read::<topics::Topics>(typed),
        _ => return Ok(None),
    }
    .map(Some)
}

fn read<S: Script>(typed: &[OsString]) -> Result<Vec<Line>, clap::Error> {
    let more = "This script is a wrapper around `millrace`, which has more options.";
    let mut command = S::command().after_help(more).max_term_width(120);
    let script = S::from_arg_matches(&command.try_get_matches_from_mut(typed)?)?;
    script.lines().map_err(|why| command.error(ErrorKind::ValueValidation, why))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    /// Invocations from Kafka's documentation and compose files, with their translations.
    const INVOCATIONS: &[(&str, &[&str])] = &[
        (
            "kafka-topics.sh --create --if-not-exists --topic orders --partitions 3 --replication-factor 1 --config retention.ms=-1 --bootstrap-server kafka:9092",
            &[
                "topic create --bootstrap-server=kafka:9092 --partitions=3 --replication-factor=1 --config=retention.ms=-1 --if-not-exists orders",
            ],
        ),
        (
            "kafka-topics --bootstrap-server=kafka:9092 --list",
            &["topic list --bootstrap-server=kafka:9092 -o name --internal"],
        ),
        (
            "kafka-acls.sh --add --allow-principal User:* --allow-host * --deny-principal User:BadBob --deny-host 198.51.100.3 --operation Read --topic t",
            &["acl add --host=* User:* Read topic t", "acl add --host=198.51.100.3 --deny User:BadBob Read topic t"],
        ),
        (
            "kafka-acls.sh --add --allow-principal User:ann --producer --idempotent --cluster --topic t",
            &["acl add User:ann write,describe,create topic t", "acl add User:ann idempotent_write cluster"],
        ),
        (
            "kafka-configs.sh --alter --entity-type users --entity-name ann --entity-type clients --entity-default --add-config producer_byte_rate=1024",
            &["quota set --user=ann --client-defaults producer_byte_rate=1024"],
        ),
        ("kafka-configs.sh --describe --entity-type users", &["quota list", "user list"]),
        (
            "kafka-console-producer.sh --topic orders --request-required-acks -1",
            &["produce --auto-create --acks=all orders"],
        ),
        (
            "kafka-consumer-groups.sh --reset-offsets --group a --topic t --to-datetime 2026-01-31T12:00:00.000 --execute",
            &["group reset-offsets --topic=t --to-time=2026-01-31T12:00:00.000Z --yes a"],
        ),
        ("kafka-topics.sh --describe --under-replicated-partitions", &["topic list -o name --unhealthy --internal"]),
        ("kafka-topics.sh --delete --topic a,b --if-exists", &["topic delete --yes --if-exists a b"]),
        ("kafka-topics.sh --alter --topic a --partitions 40", &["topic alter --partitions=40 a"]),
        ("kafka-broker-api-versions.sh --bootstrap-server kafka:9092", &["api-versions --bootstrap-server=kafka:9092"]),
        (
            "kafka-metadata-quorum.sh --bootstrap-server kafka:9092 describe --status",
            &["cluster controllers --bootstrap-server=kafka:9092"],
        ),
        (
            "kafka-console-producer.sh --topic orders --property parse.key=true --property key.separator=: --compression-codec zstd --producer.config c",
            &["produce --auto-create --command-config=c --key-separator=: --compression=zstd orders"],
        ),
        (
            "kafka-console-consumer.sh --topic orders --from-beginning --max-messages 5 --formatter-property print.key=true",
            &["consume --auto-create --uncommitted --follow --from=begin --count=5 --keys orders"],
        ),
        (
            "kafka-console-consumer.sh --topic orders --partition 0 --offset 7 --timeout-ms 100 --isolation-level read_committed",
            &["consume --auto-create --follow --idle=0.1 --from=7 --partitions=0 orders"],
        ),
        (
            "kafka-console-consumer.sh --topic orders --group g",
            &["consume --auto-create --uncommitted --follow --from=end --group=g orders"],
        ),
        ("kafka-cluster cluster-id -b kafka:9092", &["cluster describe -o name --bootstrap-server=kafka:9092"]),
        ("kafka-consumer-groups.sh --list", &["group list -o name"]),
        ("kafka-consumer-groups.sh --describe --group a --group b --members --verbose", &["group describe a b"]),
        (
            "kafka-consumer-groups.sh --reset-offsets --group a --topic t:0 --shift-by -1 --execute",
            &["group reset-offsets --topic=t:0 --shift-by=-1 --yes a"],
        ),
        (
            "kafka-consumer-groups.sh --reset-offsets --group a --all-topics --to-earliest",
            &["group reset-offsets --to-earliest --dry-run a"],
        ),
        (
            "kafka-configs.sh --alter --entity-type topics --entity-name t --add-config cleanup.policy=[compact,delete],retention.ms=-1 --delete-config segment.bytes",
            &[
                "config set --yes topic t cleanup.policy=compact,delete retention.ms=-1",
                "config unset --yes --ignore-unknown topic t segment.bytes",
            ],
        ),
        (
            "kafka-configs.sh --alter --entity-type brokers --entity-default --add-config log.cleaner.threads=2",
            &["config set --yes cluster log.cleaner.threads=2"],
        ),
        (
            "kafka-configs.sh --alter --entity-type users --entity-name ann --entity-type clients --entity-name app --add-config producer_byte_rate=1024",
            &["quota set --user=ann --client=app producer_byte_rate=1024"],
        ),
        ("kafka-configs.sh --describe --user ann", &["quota list --user=ann", "user list"]),
        ("kafka-configs.sh --describe --topic t --all", &["config list --all topic t"]),
        (
            "kafka-acls.sh --add --allow-principal User:ann --producer --topic t --transactional-id x",
            &["acl add User:ann write,describe,create topic t", "acl add User:ann write,describe transactional_id x"],
        ),
        (
            "kafka-acls.sh --add --allow-principal User:ann --deny-principal User:bob --operation Read --operation Write --group g --resource-pattern-type prefixed --allow-host 10.0.0.7",
            &[
                "acl add --host=10.0.0.7 --prefixed User:ann Read,Write group g",
                "acl add --deny --prefixed User:bob Read,Write group g",
            ],
        ),
        ("kafka-acls.sh --list", &["acl list"]),
        ("kafka-acls.sh --remove --topic t --force", &["acl remove --yes --pattern=literal topic t"]),
        (
            "kafka-acls.sh --remove --allow-principal User:ann --deny-principal User:bob --deny-host 10.0.0.7 --operation Read --operation Write --group g --resource-pattern-type prefixed --force",
            &[
                "acl remove --yes --pattern=prefixed --permission=allow --principal=User:ann --host=* --operation=Read group g",
                "acl remove --yes --pattern=prefixed --permission=allow --principal=User:ann --host=* --operation=Write group g",
                "acl remove --yes --pattern=prefixed --permission=deny --principal=User:bob --host=10.0.0.7 --operation=Read group g",
                "acl remove --yes --pattern=prefixed --permission=deny --principal=User:bob --host=10.0.0.7 --operation=Write group g",
            ],
        ),
        (
            "kafka-acls.sh --remove --allow-principal User:ann --consumer --topic t --group g --resource-pattern-type any",
            &[
                "acl remove --permission=allow --principal=User:ann --host=* --operation=read topic t",
                "acl remove --permission=allow --principal=User:ann --host=* --operation=describe topic t",
                "acl remove --permission=allow --principal=User:ann --host=* --operation=read group g",
            ],
        ),
    ];

    #[test]
    fn translates_common_invocations() {
        for (typed, expected) in INVOCATIONS {
            let typed: Vec<OsString> = typed.split(' ').map(OsString::from).collect();
            let reported = lines(&typed).unwrap().unwrap();
            let shown: Vec<String> = reported.iter().map(|line| line.join(" ")).collect();
            assert_eq!(shown, *expected);
            for line in reported {
                let line = ["millrace".to_owned()].into_iter().chain(line);
                Cli::command().try_get_matches_from(line).unwrap();
            }
        }
    }

    /// Covers what Kafka also rejects, and what would behave differently here.
    #[test]
    fn rejects_invalid_and_unsupported_invocations() {
        for typed in [
            "kafka-acls.sh --remove --force",
            "kafka-acls.sh --remove --topic t --resource-pattern-type match",
            "kafka-acls.sh --add --allow-principal User:ann --topic t --resource-pattern-type any",
            "kafka-acls.sh --add --allow-principal User:ann --producer --cluster",
            "kafka-configs.sh --alter --entity-type brokers --add-config a=b",
            "kafka-configs.sh --alter --entity-type users --add-config producer_byte_rate=1",
            "kafka-configs.sh --alter --entity-name t --add-config a=b",
            "kafka-consumer-groups.sh --reset-offsets --group a --to-earliest --execute",
            "kafka-console-consumer.sh --topic t --property print.value=false",
            "kafka-topics.sh --describe --unavailable-partitions",
            "kafka-topics.sh --describe --exclude-internal",
            "kafka-topics.sh --list --zookeeper elsewhere:2181",
            "kafka-topics.sh --list --create --topic t",
        ] {
            let words: Vec<OsString> = typed.split(' ').map(OsString::from).collect();
            assert!(lines(&words).is_err(), "{typed}");
        }
    }

    #[test]
    fn other_program_names_are_not_scripts() {
        for name in ["/usr/local/bin/millrace", "kafka-server-start.sh"] {
            assert_eq!(lines(&[name.into(), "--list".into()]).unwrap(), None);
        }
    }
}
