//! `kafka-consumer-groups.sh` (`ConsumerGroupCommand.java`).

use clap::{ArgAction, Parser};

use super::{ConnectionArgs, Line, Script, flag, option, words};

/// Describe consumer groups, reset their offsets, and delete them.
#[derive(Debug, Parser)]
#[command(group(clap::ArgGroup::new("action").required(true)))]
#[command(group(clap::ArgGroup::new("target")))]
#[command(group(clap::ArgGroup::new("scope")))]
pub struct Groups {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[arg(long, group = "action", conflicts_with = "group")]
    list: bool,
    #[arg(long, group = "action", requires = "group")]
    describe: bool,
    #[arg(long, group = "action", requires = "group")]
    delete: bool,
    #[arg(long, group = "action", requires_all = ["group", "target", "scope"])]
    reset_offsets: bool,
    /// Group name (repeatable)
    #[arg(long)]
    group: Vec<String>,
    /// Offsets, members and state are always shown together
    #[arg(long, visible_aliases = ["members", "state", "verbose"], requires = "describe", action = ArgAction::Count)]
    offsets: u8,
    /// A topic, or some of its partitions as orders:0,2 (repeatable)
    #[arg(long, group = "scope")]
    topic: Vec<String>,
    #[arg(long, group = "scope")]
    all_topics: bool,
    #[arg(long, group = "target")]
    to_earliest: bool,
    #[arg(long, group = "target")]
    to_latest: bool,
    #[arg(long, group = "target")]
    to_offset: Option<i64>,
    #[arg(long, group = "target", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// 2026-01-31T12:00:00.000, in UTC unless it ends with a zone
    #[arg(long, group = "target")]
    to_datetime: Option<String>,
    /// Apply the reset instead of doing a dry run
    #[arg(long)]
    execute: bool,
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
}

fn with_zone(moment: String) -> String {
    let time = moment.split_once('T').map_or("", |(_, time)| time);
    if time.contains(['Z', '+', '-']) { moment } else { moment + "Z" }
}

impl Script for Groups {
    fn lines(self) -> Result<Vec<Line>, String> {
        if self.list {
            return Ok(vec![[self.connection.to(words("group list")), words("-o name")].concat()]);
        }
        if self.describe {
            return Ok(vec![[self.connection.to(words("group describe")), self.group].concat()]);
        }
        if self.delete {
            return Ok(vec![[self.connection.to(words("group delete")), words("--yes"), self.group].concat()]);
        }

        let mut line = self.connection.to(words("group reset-offsets"));
        line.extend(option("--topic", &self.topic));
        line.extend(flag("--to-earliest", self.to_earliest));
        line.extend(flag("--to-latest", self.to_latest));
        line.extend(option("--to-offset", self.to_offset));
        line.extend(option("--shift-by", self.shift_by));
        line.extend(option("--to-time", self.to_datetime.map(with_zone)));
        line.push(if self.execute { "--yes" } else { "--dry-run" }.to_owned());
        Ok(self.group.into_iter().map(|group| [line.clone(), vec![group]].concat()).collect())
    }
}
