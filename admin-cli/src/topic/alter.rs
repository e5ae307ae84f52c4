//! `millrace topic alter`.

use clap::Args;
use millrace_client::{Client, SERVER_TIMEOUT_MS, topic_name};
use millrace_metadata::{ConfigResource, ResourceKind};
use millrace_wire::kp::messages::CreatePartitionsRequest;
use millrace_wire::kp::messages::create_partitions_request::CreatePartitionsTopic;
use serde::Serialize;

use crate::admin::config_sources::{Setting, Source, loss, settings};
use crate::admin::configs::{self, Changes, setting_with_unit};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::{Error, check};
use crate::output::{Page, Render};
use crate::terminal::Destructive;

/// Add partitions to a topic or change its settings.
///
/// Adding partitions changes which partition a key maps to. Consumers that rely on per-key order should catch up first.
#[derive(Debug, Args)]
#[command(group(clap::ArgGroup::new("change").required(true).multiple(true)))]
pub struct Alter {
    /// Topic name
    topic: String,
    /// New partition count; it cannot decrease
    #[arg(long, short, group = "change", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// A setting to change (repeatable)
    #[arg(long, short, group = "change", value_name = "KEY=VALUE", value_parser = setting_with_unit)]
    config: Vec<(String, String)>,
    /// A setting to reset to the cluster default (repeatable)
    #[arg(long, group = "change", value_name = "KEY")]
    delete_config: Vec<String>,
    #[command(flatten)]
    guard: Destructive,
}

#[derive(Debug, Serialize)]
pub struct Altered {
    name: String,
    dry_run: bool,
    partitions_before: usize,
    partitions: usize,
    set: Vec<String>,
    deleted: Vec<String>,
    /// The data that the change deletes.
    #[serde(skip)]
    losses: Vec<String>,
}

impl Render for Altered {
    fn page(&self, page: &mut Page) {
        let would = if self.dry_run { "would have" } else { "has" };
        if self.partitions != self.partitions_before {
            let (name, now, before) = (&self.name, self.partitions, self.partitions_before);
            page.line(format_args!("topic {name} {would} {now} partitions instead of {before}"));
        }
        let settings = self.set.len() + self.deleted.len();
        if settings > 0 {
            page.line(format_args!("topic {} {would} {settings} changed setting(s)", self.name));
        }
        if self.dry_run {
            self.losses.iter().for_each(|loss| page.line(loss));
        }
    }

    fn names(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

impl Subcommand for Alter {
    type Output = Altered;

    const EXAMPLES: &'static [Example] = &[
        example("millrace topic alter orders --partitions 12").given(&["millrace topic create orders --partitions 6"]),
        example("millrace topic alter orders --config retention.ms=86400000 --delete-config segment.bytes --dry-run")
            .given(&["millrace topic create orders"]),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Altered, Error> {
        let client = cx.cluster().await?;
        let metadata = client.topics(std::slice::from_ref(&self.topic)).await?;
        let partitions_before = metadata.topics.first().map_or(0, |topic| topic.partitions.len());
        let changes = Changes { set: self.config.clone(), unset: self.delete_config.clone() };
        let losses = if changes.is_empty() { Vec::new() } else { self.losses(client, &changes).await? };
        // Validate everything before changing anything.
        self.apply(client, &changes, true).await?;
        if !self.guard.dry_run() {
            losses.iter().try_for_each(|loss| self.guard.confirm(loss))?;
            self.apply(client, &changes, false).await?;
        }
        Ok(Altered {
            name: self.topic,
            dry_run: self.guard.dry_run(),
            partitions_before,
            partitions: self.partitions.map_or(partitions_before, |count| count as usize),
            set: changes.set.into_iter().map(|(key, _)| key).collect(),
            deleted: changes.unset,
            losses,
        })
    }
}

impl Alter {
    async fn apply(&self, client: &Client, changes: &Changes, dry_run: bool) -> Result<(), Error> {
        if let Some(count) = self.partitions {
            grow(client, &self.topic, count, dry_run).await?;
        }
        if changes.is_empty() {
            Ok(())
        } else {
            configs::alter(client, (ResourceKind::Topic, &self.topic), changes, dry_run).await
        }
    }

    /// Describes the data that the new settings would delete.
    async fn losses(&self, client: &Client, changes: &Changes) -> Result<Vec<String>, Error> {
        let keys: Vec<String> = changes.set.iter().map(|(key, _)| key).chain(&changes.unset).cloned().collect();
        let topic = ConfigResource::new(ResourceKind::Topic, self.topic.as_str());
        let lost = |setting: &Setting| {
            let set = changes.set.iter().find(|(key, _)| *key == setting.key).map(|(_, value)| value.clone());
            let next = set.or_else(|| setting.without(ResourceKind::Topic, Source::DynamicTopicConfig));
            loss(&setting.key, setting.value.as_deref(), next.as_deref())
        };
        Ok(settings(client, &topic, &keys).await?.iter().filter_map(lost).collect())
    }
}

async fn grow(client: &Client, topic: &str, count: i32, dry_run: bool) -> Result<(), Error> {
    let wanted = CreatePartitionsTopic::default().with_name(topic_name(topic)).with_count(count).with_assignments(None);
    let request = CreatePartitionsRequest::default()
        .with_topics(vec![wanted])
        .with_timeout_ms(SERVER_TIMEOUT_MS)
        .with_validate_only(dry_run);
    let response = client.mutate(&request).await?;
    let mut results = response.results.iter();
    results.try_for_each(|reported| {
        check(&format!("topic {topic}"), reported.error_code, reported.error_message.as_deref())
    })
}
