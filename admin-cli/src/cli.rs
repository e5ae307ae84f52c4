//! Global options and the command tree.

use clap::{ArgMatches, Args, CommandFactory, Parser};
use futures::future::LocalBoxFuture;
use millrace_admin::program_version;

use crate::command::{CommandGroup, Cx, Definition, command_group};
use crate::connection::ConnectionOptions;
use crate::error::{Error, Exit};
use crate::output::{Format, Output};
use crate::{
    acl, agent, api_versions, backup, bench, broker, cluster, completion, config, configuration, consume, context,
    doctor, group, leader, link, managed, operation, produce, quota, reassign, rebalance, reference, schema, sql,
    storage, topic, txn, user, video,
};

const HEADING: &str = "Output";

/// Administer a Millrace or Apache Kafka cluster.
#[derive(Debug, Parser)]
#[command(name = "millrace", version = program_version::get(), about, after_help = after_help(), max_term_width = 120)]
pub struct Cli {
    #[command(flatten)]
    access: ConnectionOptions,
    #[command(flatten)]
    show: OutputOptions,
    #[command(subcommand)]
    pub command: Command,
}

/// Output options.
#[derive(Debug, Clone, Copy, Args)]
struct OutputOptions {
    /// Output format; json and yaml are stable across versions
    #[arg(long, short, global = true, help_heading = HEADING, value_name = "FORMAT", value_enum, default_value_t)]
    output: Format,

    /// Disable colors, like NO_COLOR=1
    #[arg(long, global = true, help_heading = HEADING)]
    no_color: bool,
}

command_group! {
    /// The top-level commands.
    Command {
        Produce(produce::Produce),
        Consume(consume::Consume),
        Sql(sql::Sql),
        Agent(agent::Agent),
        Bench(bench::Bench),
        Doctor(doctor::Doctor),
        Manager(managed::Serve),
        ApiVersions(api_versions::ApiVersions),
        Completion(completion::Completion),
        Reference(reference::Reference),
    }
    groups {
        Topic(topic::Topic),
        Group(group::Group),
        Txn(txn::Txn),
        Schema(schema::Schema),
        Config(config::Config),
        Acl(acl::Acl),
        User(user::User),
        Quota(quota::Quota),
        Cluster(cluster::Cluster),
        Connector(managed::connector::Connector),
        Video(video::Video),
        Broker(broker::Broker),
        Leader(leader::Leader),
        Reassign(reassign::Reassign),
        Rebalance(rebalance::Rebalance),
        Configuration(configuration::Configuration),
        Operation(operation::Operation),
        Link(link::Link),
        Backup(backup::Backup),
        Storage(storage::Storage),
        Context(context::Context),
    }
}

impl Cli {
    /// Builds the subcommand's context.
    pub fn cx(&self, typed: &ArgMatches) -> Cx {
        let definition = Definition { command: Cli::command, examples: Command::examples, run: run_words };
        let output = Output::new(self.show.output, self.show.no_color);
        let path = std::iter::successors(typed.subcommand(), |(_, inner)| inner.subcommand());
        let path: Vec<&str> = path.map(|(name, _)| name).collect();
        Cx::new(self.access.clone().settle(typed), output, definition, path.join(" "))
    }
}

fn run_words<'a>(words: &'a [String], cx: &'a mut Cx) -> LocalBoxFuture<'a, Result<(), Error>> {
    Box::pin(async move {
        let line = std::iter::once("millrace").chain(words.iter().map(String::as_str));
        let cli = Cli::try_parse_from(line).map_err(|error| Error::usage(error.to_string(), ""))?;
        cli.command.run(cx).await
    })
}

fn after_help() -> String {
    let head = clap::builder::Styles::styled();
    let head = head.get_header();
    format!("{head}Exit codes:{head:#}\n{}", Exit::help().trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    /// Collects the paths of all subcommands below `command`.
    fn subcommands(command: &clap::Command, before: &[String], found: &mut Vec<Vec<String>>) {
        for inner in command.get_subcommands() {
            let words = [before, &[inner.get_name().to_owned()]].concat();
            if inner.has_subcommands() {
                subcommands(inner, &words, found);
            } else {
                assert!(inner.get_about().is_some(), "{words:?} has no help");
                found.push(words);
            }
        }
    }

    /// Read-only subcommands.
    const READ_ONLY: &str = "list describe explain get diff test plan status history brokers controllers features log-dirs \
                        doctor api-versions completion reference verify dump logs export frames support-bundle check can-stop";

    #[test]
    fn every_change_has_a_dry_run() {
        let (cli, mut found) = (Cli::command(), Vec::new());
        subcommands(&cli, &[], &mut found);
        for words in found {
            let subcommand = words.iter().fold(&cli, |command, word| command.find_subcommand(word).unwrap());
            let changes = !READ_ONLY.split(' ').any(|name| name == subcommand.get_name());
            assert_eq!(subcommand.get_arguments().any(|arg| arg.get_id() == "dry_run"), changes, "{words:?}");
        }
    }

    #[test]
    fn every_subcommand_has_its_own_example() {
        let mut found = Vec::new();
        subcommands(&Cli::command(), &[], &mut found);
        let examples = Command::examples();
        found.sort();
        let mut reported: Vec<_> = examples.iter().map(|(words, _)| words.clone()).collect();
        reported.sort();
        assert_eq!(found, reported);
        for (words, examples) in examples {
            assert!(!examples.is_empty(), "{words:?} has no example");
            let typed = format!("millrace {}", words.join(" "));
            // `cluster brokers` is an alias of `broker list`, and shows examples of both.
            assert!(examples.iter().any(|example| example.line.contains(&typed)), "{typed}: {examples:?}");
        }
    }
}
