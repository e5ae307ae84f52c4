//! `millrace broker log-dirs`.

use clap::Args;
use serde::Serialize;

use crate::admin::disk_growth::Growth;
use crate::admin::operations::running;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Columns, Row};

/// Show the disk usage and replica count of each data directory.
#[derive(Debug, Args)]
pub struct LogDirs {
    /// Broker IDs [default: all brokers]
    brokers: Vec<i32>,
}

#[derive(Debug, Serialize)]
pub struct LogDir {
    broker: i32,
    path: String,
    /// Kafka's name for the error that took the directory offline; null if online.
    error: Option<&'static str>,
    replicas: usize,
    /// Total size of the replicas.
    used_bytes: i64,
    /// Total and free disk bytes; null if not reported.
    total_bytes: Option<i64>,
    free_bytes: Option<i64>,
    /// Hours until the disk is full at the last day's growth rate; null if nothing grows.
    hours_left: Option<i64>,
}

impl LogDir {
    pub(super) fn new(dir: millrace_client::admin::log_dirs::LogDir, growth: Option<&Growth>) -> LogDir {
        LogDir {
            hours_left: growth.and_then(|growth| growth.hours_left(&dir)),
            broker: dir.broker,
            replicas: dir.replicas.len(),
            used_bytes: dir.used_bytes(),
            path: dir.path,
            error: dir.error,
            total_bytes: dir.total_bytes,
            free_bytes: dir.free_bytes,
        }
    }
}

impl Row for LogDir {
    fn columns(columns: &mut Columns<Self>) {
        let size = |bytes: Option<i64>| bytes.and_then(|bytes| u64::try_from(bytes).ok()).map(Cell::bytes);
        columns.number("BROKER", |dir| dir.broker);
        columns.text("DIRECTORY", |dir| dir.path.clone());
        columns.number("REPLICAS", |dir| dir.replicas);
        columns.number("USED", move |dir| size(Some(dir.used_bytes)));
        columns.number("FREE", move |dir| size(dir.free_bytes));
        columns.number("OF", move |dir| size(dir.total_bytes));
        columns.text("FULL IN", |dir| dir.hours_left.map(format_hours));
        columns.text("STATE", |dir| dir.error.map_or(Cell::good("ok"), Cell::bad));
    }

    fn name(&self) -> String {
        format!("{}:{}", self.broker, self.path)
    }
}

/// Formats a number of hours.
fn format_hours(hours: i64) -> String {
    const DAY: i64 = 24;
    match hours {
        ..DAY => format!("{hours} h"),
        // A forecast beyond a year is meaningless.
        _ if hours > 365 * DAY => "over a year".to_owned(),
        _ => format!("{} days", hours / DAY),
    }
}

impl Subcommand for LogDirs {
    type Output = Vec<LogDir>;

    const EXAMPLES: &'static [Example] =
        &[example("millrace broker log-dirs"), example("millrace broker log-dirs 1 -o json")];

    async fn run(self, cx: &mut Cx) -> Result<Vec<LogDir>, Error> {
        let mut brokers = cx.cluster().await?.brokers().await?;
        for id in &self.brokers {
            running(&brokers, (*id).into())?;
        }
        brokers.retain(|broker| self.brokers.is_empty() || self.brokers.contains(&broker.id));

        let client = cx.cluster().await?;
        let metadata = client.metadata(None).await?;
        let working = client.brokers().await?;
        // The user may be allowed to describe directories but not topics.
        let growth = Growth::fetch(client, &metadata, &working).await.ok();
        let mut dirs = Vec::new();
        for broker in brokers {
            match cx.cluster().await?.describe_log_dirs(&broker).await.map_err(Error::from) {
                Ok(found) => dirs.extend(found.into_iter().map(|dir| LogDir::new(dir, growth.as_ref()))),
                Err(error) => cx.report_error(&error),
            }
        }
        Ok(dirs)
    }
}
