//! `kafka-console-consumer.sh` (`ConsoleConsumer.java`, `DefaultMessageFormatter.java`).

use clap::Parser;

use super::{ConnectionArgs, Line, Script, flag, option, words};

/// Print a topic's records and wait for new ones.
#[derive(Debug, Parser)]
pub struct Consumer {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[arg(long)]
    topic: String,
    /// Start at the earliest offset instead of the latest
    #[arg(long, conflicts_with = "offset")]
    from_beginning: bool,
    /// earliest, latest or a number
    #[arg(long, requires = "partition")]
    offset: Option<String>,
    #[arg(long, conflicts_with = "group")]
    partition: Option<i32>,
    #[arg(long)]
    group: Option<String>,
    /// Exit after this many records
    #[arg(long)]
    max_messages: Option<u64>,
    /// Exit after this long without a record
    #[arg(long)]
    timeout_ms: Option<u32>,
    /// print.key, print.headers, print.timestamp, print.offset or print.partition, with =true (repeatable)
    #[arg(long, value_name = "NAME=VALUE", alias = "formatter-property")]
    property: Vec<String>,
    /// read_committed skips records of open and aborted transactions
    #[arg(long, default_value = "read_uncommitted")]
    #[arg(value_parser = ["read_committed", "read_uncommitted"])]
    isolation_level: String,
}

impl Script for Consumer {
    fn lines(self) -> Result<Vec<Line>, String> {
        let from = match self.offset.as_deref() {
            Some("earliest") => "begin",
            Some("latest") => "end",
            Some(offset) => offset,
            None if self.from_beginning => "begin",
            None => "end",
        };

        let mut line = self.connection.to(words("consume --auto-create"));
        line.extend(flag("--uncommitted", self.isolation_level == "read_uncommitted"));
        line.push("--follow".to_owned());
        line.extend(option("--idle", self.timeout_ms.map(|ms| f64::from(ms) / 1000.0)));
        line.extend(option("--from", [from]));
        line.extend(option("--partitions", self.partition));
        line.extend(option("--group", self.group));
        line.extend(option("--count", self.max_messages));

        for property in &self.property {
            let column = match property.split_once('=') {
                Some((name, "false")) if name != "print.value" => continue,
                Some(("print.key", "true")) => "--keys",
                Some(("print.headers", "true")) => "--headers",
                Some(("print.timestamp", "true")) => "--timestamps",
                Some(("print.offset" | "print.partition", "true")) => "--offsets",
                _ => return Err(format!("--property {property}: `millrace consume -f json` prints everything")),
            };
            if !line.iter().any(|word| word == column) {
                line.push(column.to_owned());
            }
        }

        line.push(self.topic);
        Ok(vec![line])
    }
}
