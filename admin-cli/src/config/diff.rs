//! `millrace config diff`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use serde::Serialize;

use super::target::Kind;
use crate::admin::config_sources::{Setting, settings, subject};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Page, Render, Row};

/// Compare the settings of two topics, brokers or groups, or of one with the defaults.
#[derive(Debug, Args)]
pub struct Diff {
    /// Resource type
    kind: Kind,
    /// One or two topic names, group names or broker IDs
    #[arg(num_args = 0..=2)]
    names: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct Differences {
    /// Such as `topic orders`.
    resource: String,
    /// The other resource; null when comparing with the defaults.
    other: Option<String>,
    settings: Vec<Difference>,
}

#[derive(Debug, Serialize)]
struct Difference {
    key: String,
    /// Null if unset or sensitive.
    value: Option<String>,
    other: Option<String>,
}

impl Row for Difference {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("KEY", |difference| difference.key.clone());
        columns.text("VALUE", |difference| difference.value.clone());
        columns.text("COMPARED WITH", |difference| difference.other.clone());
    }
}

impl Render for Differences {
    fn page(&self, page: &mut Page) {
        let count = self.settings.len();
        let other = self.other.as_deref().unwrap_or("the defaults");
        page.line(format_args!("{} differs from {other} in {count} setting(s)", self.resource));
        page.rows(&self.settings);
    }

    fn names(&self) -> Vec<String> {
        self.settings.iter().map(Row::name).collect()
    }
}

impl Subcommand for Diff {
    type Output = Differences;

    const EXAMPLES: &'static [Example] = &[
        example("millrace config diff topic orders payments")
            .given(&["millrace topic create orders -c retention.ms=1000", "millrace topic create payments"]),
        example("millrace config diff broker 1"),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Differences, Error> {
        let (of, others) = self.kind.split(self.names)?;
        if others.len() > usize::from(self.kind != Kind::Cluster) {
            return Err(Error::usage("too many names", "Give at most two names, and none for the cluster."));
        }

        let client = cx.cluster().await?;
        let found = settings(client, &of, &[]).await?;
        let Some(other) = others.first() else {
            let differences = found.into_iter().filter_map(|setting| {
                let default = setting.default(of.kind);
                differs(setting.key, setting.value, default)
            });
            return Ok(Differences { resource: subject(&of), other: None, settings: differences.collect() });
        };

        let with = self.kind.resource(other);
        let mut theirs = by_key(settings(client, &with, &[]).await?);
        let mut ours = by_key(found);
        let keys: BTreeSet<String> = ours.keys().chain(theirs.keys()).cloned().collect();
        let differences = keys.into_iter().filter_map(|key| {
            let value = ours.remove(&key).flatten();
            let other = theirs.remove(&key).flatten();
            differs(key, value, other)
        });
        Ok(Differences { resource: subject(&of), other: Some(subject(&with)), settings: differences.collect() })
    }
}

fn by_key(settings: Vec<Setting>) -> BTreeMap<String, Option<String>> {
    settings.into_iter().map(|setting| (setting.key, setting.value)).collect()
}

/// An empty value counts as unset.
fn differs(key: String, value: Option<String>, other: Option<String>) -> Option<Difference> {
    let some = |value: Option<String>| value.filter(|text| !text.is_empty());
    let value = some(value);
    let other = some(other);
    (value != other).then_some(Difference { key, value, other })
}
