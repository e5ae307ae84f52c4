//! `millrace quota set` and `millrace quota unset`.

use clap::Args;
use millrace_metadata::quota::QuotaEntity;
use serde::Serialize;

use super::entity::{EntityOptions, fields, words};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Page, Render, Row};
use crate::terminal::DryRun;
use crate::units::plain_value;

/// Set quotas for a user, client ID or IP address.
///
/// producer_byte_rate, consumer_byte_rate, request_percentage and controller_mutation_rate apply to users and client
/// IDs. connection_creation_rate applies to IP addresses.
#[derive(Debug, Args)]
pub struct Set {
    /// Quotas to set
    #[arg(required = true, value_name = "NAME=NUMBER", value_parser = limit)]
    limits: Vec<(String, f64)>,
    #[command(flatten)]
    selector: EntityOptions,
    #[command(flatten)]
    only: DryRun,
}

/// Remove quotas.
#[derive(Debug, Args)]
pub struct Unset {
    /// Quota names [default: all that are set]
    limits: Vec<String>,
    #[command(flatten)]
    selector: EntityOptions,
    #[command(flatten)]
    only: DryRun,
}

fn limit(text: &str) -> Result<(String, f64), String> {
    let (key, value) = text.split_once('=').ok_or("expected name=number, such as producer_byte_rate=1048576")?;
    let value = plain_value(key, value)?.parse().map_err(|_| format!("{value} is not a number"))?;
    Ok((key.to_owned(), value))
}

#[derive(Debug, Serialize)]
pub struct Changed {
    #[serde(serialize_with = "fields")]
    entity: QuotaEntity,
    dry_run: bool,
    quotas: Vec<Change>,
}

#[derive(Debug, Serialize)]
struct Change {
    name: String,
    /// Null if there was no quota.
    before: Option<f64>,
    /// Null if the quota was removed.
    value: Option<f64>,
}

impl Row for Change {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("QUOTA", |change| change.name.clone());
        columns.number("BEFORE", |change| change.before.map(|value| value.to_string()));
        columns.number("NOW", |change| change.value.map(|value| value.to_string()));
    }
}

impl Render for Changed {
    fn page(&self, page: &mut Page) {
        let would = if self.dry_run { "would have" } else { "has" };
        page.line(format_args!("{} {would} {} changed quota(s)", words(&self.entity), self.quotas.len()));
        page.rows(&self.quotas);
    }

    fn names(&self) -> Vec<String> {
        self.quotas.iter().map(Row::name).collect()
    }
}

impl Subcommand for Set {
    type Output = Changed;

    const EXAMPLES: &'static [Example] = &[
        example("millrace quota set producer_byte_rate=1048576 consumer_byte_rate=2097152 --user alice"),
        example("millrace quota set request_percentage=50 --user alice --client-defaults"),
        example("millrace quota set connection_creation_rate=100 --ip-defaults --dry-run"),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Changed, Error> {
        let limits = self.limits.into_iter().map(|(key, value)| (key, Some(value))).collect();
        change(cx, self.selector.required()?, limits, self.only).await
    }
}

impl Subcommand for Unset {
    type Output = Changed;

    const EXAMPLES: &'static [Example] = &[
        example("millrace quota unset producer_byte_rate --user alice")
            .given(&["millrace quota set producer_byte_rate=1048576 --user alice"]),
        example("millrace quota unset --user alice"),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Changed, Error> {
        let entity = self.selector.required()?;
        let mut limits: Vec<(String, Option<f64>)> = self.limits.into_iter().map(|key| (key, None)).collect();
        if limits.is_empty() {
            let there = cx.cluster().await?.describe_quotas(Some(&entity)).await?;
            limits = there.into_iter().flat_map(|quota| quota.limits).map(|(key, _)| (key, None)).collect();
        }
        change(cx, entity, limits, self.only).await
    }
}

async fn change(
    cx: &mut Cx,
    entity: QuotaEntity,
    limits: Vec<(String, Option<f64>)>,
    only: DryRun,
) -> Result<Changed, Error> {
    let client = cx.cluster().await?;
    let there = client.describe_quotas(Some(&entity)).await?;
    let before = |name: &str| {
        let mut limits = there.iter().flat_map(|quota| &quota.limits);
        limits.find(|(key, _)| key == name).map(|(_, value)| *value)
    };
    if !limits.is_empty() {
        client.alter_quotas(&entity, &limits, only.dry_run).await?;
    }
    let changes = limits.into_iter().map(|(name, value)| Change { before: before(&name), name, value });
    Ok(Changed { dry_run: only.dry_run, quotas: changes.collect(), entity })
}
