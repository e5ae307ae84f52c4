//! `millrace config set` and `millrace config unset`.

use clap::Args;
use millrace_admin::config_losses::losses;
use millrace_metadata::ConfigResource;
use serde::Serialize;

use super::target::Kind;
use crate::admin::config_sources::{Source, may_have, settings, subject};
use crate::admin::configs::{Changes, alter, setting_with_unit};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Page, Render, Row};
use crate::terminal::Destructive;

/// Change settings atomically.
#[derive(Debug, Args)]
#[command(override_usage = "millrace config set [OPTIONS] <topic|group|broker|logger> <NAME> <KEY=VALUE>...\n       \
                            millrace config set [OPTIONS] cluster <KEY=VALUE>...")]
pub struct Set {
    /// Resource type
    kind: Kind,
    /// Topic name, group name or broker ID, followed by the settings
    #[arg(required = true, value_name = "NAME KEY=VALUE")]
    words: Vec<String>,
    #[command(flatten)]
    guard: Destructive,
}

/// Reset settings to their inherited or default values.
#[derive(Debug, Args)]
#[command(override_usage = "millrace config unset [OPTIONS] <topic|group|broker|logger> <NAME> <KEY>...\n       \
                            millrace config unset [OPTIONS] cluster <KEY>...")]
pub struct Unset {
    /// Resource type
    kind: Kind,
    /// Topic name, group name or broker ID, followed by the keys
    #[arg(required = true, value_name = "NAME KEY")]
    words: Vec<String>,
    /// Skip keys that name no setting, as kafka-configs.sh does
    #[arg(long, hide = true)]
    ignore_unknown: bool,
    #[command(flatten)]
    guard: Destructive,
}

#[derive(Debug, Serialize)]
pub struct Changed {
    /// Such as `topic orders`.
    resource: String,
    dry_run: bool,
    settings: Vec<Change>,
    /// The data that the change deletes.
    #[serde(skip)]
    losses: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Change {
    key: String,
    /// Null if unset or sensitive.
    before: Option<String>,
    value: Option<String>,
}

impl Row for Change {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("KEY", |change| change.key.clone());
        columns.text("BEFORE", |change| change.before.clone());
        columns.text("NOW", |change| change.value.clone());
    }
}

impl Render for Changed {
    fn page(&self, page: &mut Page) {
        let would = if self.dry_run { "would have" } else { "has" };
        page.line(format_args!("{} {would} {} changed setting(s)", self.resource, self.settings.len()));
        page.table(&self.settings);
        if self.dry_run {
            for loss in self.losses.iter() {
                page.line(loss);
            }
        }
    }

    fn names(&self) -> Vec<String> {
        self.settings.iter().map(Row::name).collect()
    }
}

impl Subcommand for Set {
    type Output = Changed;

    const EXAMPLES: &'static [Example] = &[
        example("millrace config set topic orders retention.ms=86400000 segment.bytes=536870912 --yes")
            .given(&["millrace topic create orders"]),
        example("millrace config set cluster log.cleaner.threads=2 --dry-run"),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Changed, Error> {
        let (of, words) = self.kind.split(self.words)?;
        let read = |word: &String| setting_with_unit(word).map_err(|why| Error::usage(format!("{word}: {why}"), ""));
        let set = words.iter().map(read).collect::<Result<Vec<_>, _>>()?;
        change(cx, &of, Changes { set, unset: Vec::new() }, self.guard).await
    }
}

impl Subcommand for Unset {
    type Output = Changed;

    const EXAMPLES: &'static [Example] = &[
        example("millrace config unset topic orders retention.ms")
            .given(&["millrace topic create orders --config retention.ms=86400000"]),
        example("millrace config unset broker 1 log.cleaner.threads --dry-run"),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Changed, Error> {
        let (of, mut unset) = self.kind.split(self.words)?;
        if self.ignore_unknown && !unset.is_empty() {
            let listed = settings(cx.cluster().await?, &of, &unset).await?;
            unset.retain(|key| may_have(of.kind, key) || listed.iter().any(|setting| setting.key == *key));
            if unset.is_empty() {
                let resource = subject(&of);
                let dry_run = self.guard.dry_run();
                return Ok(Changed { resource, dry_run, settings: Vec::new(), losses: Vec::new() });
            }
        }
        change(cx, &of, Changes { set: Vec::new(), unset }, self.guard).await
    }
}

async fn change(cx: &mut Cx, of: &ConfigResource, changes: Changes, guard: Destructive) -> Result<Changed, Error> {
    if changes.is_empty() {
        return Err(Error::usage("which setting?", "Give the key after the resource name."));
    }

    let client = cx.cluster().await?;
    let keys: Vec<String> = changes.set.iter().map(|(key, _)| key).chain(&changes.unset).cloned().collect();
    let before = settings(client, of, &keys).await?;
    let own = Source::of(of.kind, &of.name);

    let reported = |key: &String| {
        let there = before.iter().find(|setting| setting.key == *key);
        let secret = there.is_some_and(|setting| setting.sensitive);
        let set = changes.set.iter().find(|(name, _)| name == key).map(|(_, value)| value.clone());
        let next = || there.and_then(|setting| setting.without(of.kind, own));
        Change {
            key: key.clone(),
            before: there.and_then(|setting| setting.value.clone()),
            value: set.or_else(next).filter(|_| !secret),
        }
    };

    let reported: Vec<Change> = keys.iter().map(reported).collect();

    // Validate first, to avoid confirming a change that would be rejected.
    alter(client, of.kind, &of.name, &changes, true).await?;

    let losses = if guard.shows_losses() { losses(client, of, &changes).await? } else { Vec::new() };
    if !guard.dry_run() {
        for loss in losses.iter() {
            guard.confirm(loss)?;
        }
        alter(client, of.kind, &of.name, &changes, false).await?;
    }
    Ok(Changed { resource: subject(of), dry_run: guard.dry_run(), settings: reported, losses })
}
