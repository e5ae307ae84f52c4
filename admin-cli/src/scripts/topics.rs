//! `kafka-topics.sh` (`TopicCommand.java`).

use clap::Parser;

use super::{ConnectionArgs, Line, Script, flag, option, words};

/// Create, list, describe, change and delete topics.
#[derive(Debug, Parser)]
#[command(group(clap::ArgGroup::new("action").required(true)))]
pub struct Topics {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[arg(long, group = "action", requires = "topic")]
    create: bool,
    #[arg(long, group = "action", conflicts_with = "topic")]
    list: bool,
    #[arg(long, group = "action")]
    describe: bool,
    #[arg(long, group = "action", requires_all = ["topic", "partitions"])]
    alter: bool,
    #[arg(long, group = "action", requires = "topic")]
    delete: bool,
    /// Comma-separated topic names
    #[arg(long, value_delimiter = ',')]
    topic: Vec<String>,
    #[arg(long)]
    partitions: Option<i32>,
    #[arg(long)]
    replication_factor: Option<i16>,
    /// A setting of the new topic (repeatable)
    #[arg(long, value_name = "KEY=VALUE", requires = "create")]
    config: Vec<String>,
    #[arg(long, requires = "delete")]
    if_exists: bool,
    #[arg(long, requires = "create")]
    if_not_exists: bool,
    /// Omit internal topics
    #[arg(long, conflicts_with_all = ["topic", "create", "alter", "delete"])]
    exclude_internal: bool,
    /// List only the names of unhealthy topics
    #[arg(long, requires = "describe", conflicts_with = "topic")]
    under_replicated_partitions: bool,
}

impl Script for Topics {
    fn lines(self) -> Result<Vec<Line>, String> {
        let names = |unhealthy| {
            let flags = [flag("--unhealthy", unhealthy), flag("--internal", !self.exclude_internal)];
            (words("topic list"), [words("-o name"), flags.into_iter().flatten().collect()].concat())
        };

        let (subcommand, rest) = if self.list {
            names(false)
        } else if self.under_replicated_partitions {
            names(true)
        } else if self.create {
            let mut rest = option("--partitions", self.partitions);
            rest.extend(option("--replication-factor", self.replication_factor));
            rest.extend(option("--config", &self.config));
            rest.extend(flag("--if-not-exists", self.if_not_exists));
            (words("topic create"), rest)
        } else if self.alter {
            (words("topic alter"), option("--partitions", self.partitions))
        } else if self.delete {
            let rest = words("--yes").into_iter().chain(flag("--if-exists", self.if_exists));
            (words("topic delete"), rest.collect())
        } else if self.exclude_internal {
            return Err("--exclude-internal: name the topics with --topic, or use --list".to_owned());
        } else {
            (words("topic describe"), Line::new())
        };

        Ok(vec![[self.connection.to(subcommand), rest, self.topic].concat()])
    }
}
