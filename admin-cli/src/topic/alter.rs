//! `millrace topic alter`.

use clap::Args;
use millrace_admin::topics::Alteration;
use serde::Serialize;

use crate::admin::configs::{Changes, setting_with_unit};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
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
            let name = &self.name;
            let now = self.partitions;
            let before = self.partitions_before;
            page.line(format_args!("topic {name} {would} {now} partitions instead of {before}"));
        }

        let settings = self.set.len() + self.deleted.len();
        if settings > 0 {
            page.line(format_args!("topic {} {would} {settings} changed setting(s)", self.name));
        }

        if self.dry_run {
            for loss in self.losses.iter() {
                page.line(loss);
            }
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
        let alteration = Alteration { topic: &self.topic, partitions: self.partitions, changes: &changes };

        // Validate everything before changing anything.
        alteration.apply(client, true).await?;
        let losses = if self.guard.shows_losses() { alteration.losses(client).await? } else { Vec::new() };
        if !self.guard.dry_run() {
            for loss in losses.iter() {
                self.guard.confirm(loss)?;
            }
            alteration.apply(client, false).await?;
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
