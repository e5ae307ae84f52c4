//! `millrace topic delete`.

use std::collections::BTreeMap;

use clap::Args;
use millrace_client::admin::offsets::{EARLIEST, LATEST};
use millrace_client::{Client, name_of};
use millrace_metadata::ErrorCode;
use millrace_wire::messages::MetadataResponse;
use serde::Serialize;

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::{Error, check};
use crate::output::{Each, Page, Render, listed};
use crate::terminal::Destructive;

/// Delete topics with all their records.
#[derive(Debug, Args)]
pub struct Delete {
    /// Topic names
    #[arg(required = true)]
    topics: Vec<String>,
    /// Skip topics that do not exist
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    guard: Destructive,
}

#[derive(Debug, Serialize)]
pub struct Deleted {
    name: String,
    dry_run: bool,
    partitions: usize,
    /// The number of offsets, which equals the records unless compacted. Null if it was not needed for display, or a
    /// leader did not respond.
    records: Option<i64>,
}

impl Render for Deleted {
    fn page(&self, page: &mut Page) {
        let done = if self.dry_run { "would be deleted" } else { "deleted" };
        page.line(format_args!("topic {} {done}: {}", self.name, self.size()));
    }

    fn names(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

impl Deleted {
    fn size(&self) -> String {
        let records = self.records.map(|records| format!(", {records} record(s)"));
        format!("{} partition(s){}", self.partitions, records.unwrap_or_default())
    }
}

impl Subcommand for Delete {
    type Output = Each<Deleted>;

    const EXAMPLES: &'static [Example] = &[
        example("millrace topic delete orders --yes").given(&["millrace topic create orders"]),
        example("millrace topic delete orders payments --if-exists --dry-run").given(&["millrace topic create orders"]),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Each<Deleted>, Error> {
        let metadata = cx.cluster().await?.metadata(Some(&self.topics)).await?;
        let mut found = MetadataResponse::default().with_brokers(metadata.brokers);
        for topic in metadata.topics {
            match check(&format!("topic {}", name_of(&topic)), topic.error_code, None) {
                Ok(()) => found.topics.push(topic),
                Err(Error::Refused { code: ErrorCode::UnknownTopicOrPartition, .. }) if self.if_exists => {}
                // One misspelled name casts doubt on the others.
                Err(error) => return Err(error),
            }
        }

        let records = if self.guard.confirmation.is_given() && !self.guard.dry_run() {
            None
        } else {
            records(cx.cluster().await?, &found).await.ok()
        };
        let to_delete = found.topics.iter().map(|topic| Deleted {
            name: name_of(topic).to_owned(),
            dry_run: self.guard.dry_run(),
            partitions: topic.partitions.len(),
            records: records.as_ref().map(|records| records.get(name_of(topic)).copied().unwrap_or(0)),
        });

        let mut to_delete: Vec<Deleted> = to_delete.collect();
        if self.guard.dry_run() || to_delete.is_empty() {
            return Ok(Each(to_delete));
        }

        let lines = to_delete.iter().map(|topic| match topic.name.as_str() {
            "__consumer_offsets" => format!("{}: the committed offsets of every consumer group", topic.name),
            name => format!("{name}: {}", topic.size()),
        });
        self.guard.confirm(&format!("These topics and all their records will be deleted:{}", listed(lines)))?;

        let names: Vec<String> = to_delete.iter().map(|topic| topic.name.clone()).collect();
        for (name, error) in cx.cluster().await?.delete_topics(&names).await? {
            cx.report_error(&error.into());
            to_delete.retain(|topic| topic.name != name);
        }
        Ok(Each(to_delete))
    }
}

/// The number of offsets per topic.
async fn records(client: &Client, found: &MetadataResponse) -> Result<BTreeMap<String, i64>, Error> {
    let begins = client.list_offsets(found, |_, _| true, EARLIEST).await?;
    let mut records = BTreeMap::new();
    for (key, end) in client.list_offsets(found, |_, _| true, LATEST).await? {
        let held = end - begins.get(&key).copied().unwrap_or(end);
        *records.entry(key.0).or_default() += held;
    }
    Ok(records)
}
