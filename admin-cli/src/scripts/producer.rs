//! `kafka-console-producer.sh` (`ConsoleProducer.java`, `LineMessageReader.java`).

use clap::Parser;

use super::{ConnectionArgs, Line, Script, option, words};

/// Produce one record per line of standard input.
#[derive(Debug, Parser)]
pub struct Producer {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[arg(long)]
    topic: String,
    /// parse.key=true or key.separator=TEXT, by default a tab (repeatable)
    #[arg(long, value_name = "NAME=VALUE", alias = "reader-property")]
    property: Vec<String>,
    #[arg(long, value_name = "CODEC", num_args = 0..=1, default_missing_value = "gzip")]
    compression_codec: Option<String>,
    #[arg(long, value_name = "ACKS", allow_negative_numbers = true)]
    request_required_acks: Option<String>,
    /// Accepted for compatibility; the command always waits for acknowledgements
    #[arg(long)]
    sync: bool,
}

impl Script for Producer {
    fn lines(self) -> Result<Vec<Line>, String> {
        let mut has_key = false;
        let mut separator = "\t".to_owned();
        for property in &self.property {
            match property.split_once('=') {
                Some(("parse.key", value)) => has_key = value == "true",
                Some(("key.separator", text)) => separator = text.to_owned(),
                _ => return Err(format!("--property {property}: there are parse.key and key.separator")),
            }
        }

        let acks = self.request_required_acks.map(|acks| if acks == "-1" { "all".to_owned() } else { acks });
        let mut line = self.connection.to(words("produce --auto-create"));
        line.extend(option("--key-separator", has_key.then_some(separator)));
        line.extend(option("--compression", self.compression_codec));
        line.extend(option("--acks", acks));
        line.push(self.topic);
        Ok(vec![line])
    }
}
