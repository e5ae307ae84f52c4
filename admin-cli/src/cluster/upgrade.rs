//! `millrace cluster upgrade` and `millrace cluster downgrade`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use millrace_admin::doctor::Finding;
use millrace_admin::features::{Direction, Levels, update};
use millrace_admin::upgrade_steps;
use millrace_client::Client;
use millrace_metadata::ErrorCode;
use millrace_metadata::features::{METADATA_VERSION, MILLRACE_VERSION};
use serde::Serialize;

use crate::admin::findings::show;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Page, Render, Row, list, listed};
use crate::terminal::Destructive;

/// Apache Kafka's feature for dynamic quorums. It needs other settings on every node, so it is raised only by name.
const KRAFT_VERSION: &str = "kraft.version";

/// Raise feature levels after a rolling upgrade.
///
/// Afterwards, no node can return to a release that lacks these levels. All levels change together. If a broker or a
/// controller does not support one, the command names it and changes nothing. --dry-run also lists the upgrade
/// steps that apply to this cluster.
#[derive(Debug, Args)]
pub struct Upgrade {
    /// The new levels [default: the highest level of every feature]
    #[arg(value_name = "FEATURE=LEVEL", value_parser = feature_level)]
    levels: Vec<(String, i16)>,
    #[command(flatten)]
    guard: Destructive,
}

/// Lower feature levels. Level 0 disables a feature.
///
/// millrace.version and metadata.version cannot be lowered, because the stored data may already depend on them.
#[derive(Debug, Args)]
pub struct Downgrade {
    /// The new levels
    #[arg(required = true, value_name = "FEATURE=LEVEL", value_parser = feature_level)]
    levels: Vec<(String, i16)>,
    #[command(flatten)]
    guard: Destructive,
}

fn feature_level(text: &str) -> Result<(String, i16), &'static str> {
    let parsed = text.split_once('=').and_then(|(feature, level)| Some((feature.to_owned(), level.parse().ok()?)));
    parsed.filter(|(_, level)| *level >= 0).ok_or("expected a feature and a number, such as group.version=1")
}

#[derive(Debug, Serialize)]
pub struct Changed {
    dry_run: bool,
    features: Vec<Change>,
    /// The upgrade steps that apply to this cluster. Only a dry run looks for them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    steps: Vec<Finding>,
}

#[derive(Debug, Serialize)]
struct Change {
    name: String,
    from: i16,
    to: i16,
}

impl Row for Change {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("FEATURE", |change| change.name.clone());
        columns.number("FROM", |change| change.from);
        columns.number("TO", |change| change.to);
    }
}

impl Render for Changed {
    fn page(&self, page: &mut Page) {
        if self.features.is_empty() {
            page.line("the features already have these levels");
        } else {
            let changed = if self.dry_run { "would change" } else { "changed" };
            page.line(format_args!("{} feature level(s) {changed}", self.features.len()));
            page.table(&self.features);
        }

        for step in &self.steps {
            show(step, page);
        }
    }

    fn names(&self) -> Vec<String> {
        self.features.iter().map(Row::name).collect()
    }
}

impl Subcommand for Upgrade {
    type Output = Changed;

    const EXAMPLES: &'static [Example] = &[
        example("millrace cluster upgrade --dry-run"),
        example("millrace cluster upgrade --yes"),
        example("millrace cluster upgrade share.version=1 --yes"),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Changed, Error> {
        let client = cx.cluster().await?;
        let is_dry_run = self.guard.dry_run();
        let changed = change(client, self.levels, Direction::Upgrade, self.guard).await;
        if !is_dry_run {
            return changed;
        }

        let steps = upgrade_steps::find(client).await;
        if changed.is_err() {
            // No level can be raised during a rolling upgrade, but the steps apply.
            for step in steps.iter().flatten() {
                cx.warn(&Error::failed(&step.what, &step.remedy));
            }
        }

        let changed = changed?;
        Ok(Changed { steps: steps?, ..changed })
    }
}

impl Subcommand for Downgrade {
    type Output = Changed;

    const EXAMPLES: &'static [Example] = &[example("millrace cluster downgrade share.version=0 --dry-run")];

    async fn run(self, cx: &mut Cx) -> Result<Changed, Error> {
        change(cx.cluster().await?, self.levels, Direction::Downgrade, self.guard).await
    }
}

async fn change(
    client: &Client,
    requested: Vec<(String, i16)>,
    direction: Direction,
    guard: Destructive,
) -> Result<Changed, Error> {
    let connected = Levels::fetch(&*client.any_broker().await?).await?;
    let brokers = Levels::of_brokers(client).await?;
    let reports: Vec<&Levels> = brokers.values().chain([&connected]).collect();
    let current = reports.iter().max_by_key(|levels| levels.epoch).copied().unwrap_or(&connected);

    let mut levels = targets(requested, &reports)?;
    levels.retain(|feature, level| current.finalized(feature) != *level);
    let change = |(name, to): (&String, &i16)| Change { name: name.clone(), from: current.finalized(name), to: *to };
    let features: Vec<Change> = levels.iter().map(change).collect();
    if features.is_empty() {
        return Ok(Changed { dry_run: guard.dry_run(), features, steps: Vec::new() });
    }

    check_direction(&features, direction)?;
    match update(client, &levels, direction, true).await {
        Err(Error::Refused { code: ErrorCode::InvalidUpdateVersion, message, .. })
            if direction == Direction::Upgrade =>
        {
            return Err(held_back(&features, &brokers, &message));
        }
        result => result?,
    }

    guard.confirm(&consequences(&features, direction))?;
    if !guard.dry_run() {
        update(client, &levels, direction, false).await?;
    }
    Ok(Changed { dry_run: guard.dry_run(), features, steps: Vec::new() })
}

/// The requested levels, or else the highest that any broker supports.
fn targets(requested: Vec<(String, i16)>, reports: &[&Levels]) -> Result<BTreeMap<String, i16>, Error> {
    let known: BTreeSet<&String> = reports.iter().flat_map(|levels| levels.supported.keys()).collect();
    let highest = |feature: &str| reports.iter().map(|levels| levels.highest(feature)).max().unwrap_or(0);
    if requested.is_empty() {
        let features = known.into_iter().filter(|feature| *feature != KRAFT_VERSION);
        return Ok(features.map(|feature| (feature.clone(), highest(feature))).collect());
    }

    let mut levels = BTreeMap::new();
    for (feature, level) in requested {
        if !known.contains(&feature) {
            return Err(Error::failed(
                format!("there is no feature {feature}"),
                format!("Choose from {}.", list(known)),
            ));
        }
        if level > highest(&feature) {
            let what = format!("no running broker supports {feature}={level}; the highest is {}", highest(&feature));
            return Err(Error::failed(what, "Upgrade the nodes first."));
        }
        if levels.insert(feature.clone(), level).is_some() {
            return Err(Error::usage(format!("{feature} is given twice"), "Give each feature one level."));
        }
    }
    Ok(levels)
}

fn check_direction(changes: &[Change], direction: Direction) -> Result<(), Error> {
    let is_upgrade = direction == Direction::Upgrade;
    let Some(Change { name, from, to }) = changes.iter().find(|change| (change.to > change.from) != is_upgrade) else {
        return Ok(());
    };

    let other = if is_upgrade { "downgrade" } else { "upgrade" };
    Err(Error::usage(format!("{name} is at level {from}"), format!("Use `millrace cluster {other} {name}={to}`.")))
}

/// Names the running brokers that lack a level. The controller's message adds the fenced brokers and the controllers.
fn held_back(changes: &[Change], brokers: &BTreeMap<i32, Levels>, controller_message: &str) -> Error {
    let mut reasons = Vec::new();
    for Change { name, to, .. } in changes {
        let lacking: Vec<&i32> = brokers.iter().filter(|(_, own)| own.highest(name) < *to).map(|(id, _)| id).collect();
        if !lacking.is_empty() {
            reasons.push(format!("{name}={to} is not supported by broker {}", list(lacking)));
        }
    }
    reasons.push(format!("the active controller reports: {controller_message}"));

    Error::failed(
        format!("no feature level was raised:{}", listed(reasons.into_iter())),
        "Finish the rolling upgrade first; `millrace broker list` shows each broker's release. Remove a broker that is \
         permanently lost with `millrace broker remove`.",
    )
}

fn consequences(changes: &[Change], direction: Direction) -> String {
    let lines = listed(changes.iter().map(|Change { name, from, to }| format!("{name}: {from} to {to}")));
    if direction == Direction::Downgrade {
        return format!("Clients that need the current levels will stop working. These levels will be lowered:{lines}");
    }

    let is_final = changes.iter().any(|change| [METADATA_VERSION, MILLRACE_VERSION].contains(&change.name.as_str()));
    let undo = if is_final { " This cannot be undone." } else { "" };
    format!(
        "No node can be rolled back afterwards to a release that lacks these levels.{undo} They will be raised:{lines}"
    )
}
