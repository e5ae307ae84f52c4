//! Compares two revisions.

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::config::{properties, revision};
use serde::Serialize;

use crate::output::{Columns, Row};

/// A setting that differs.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Difference {
    pub setting: String,
    /// Null where the revision does not set it.
    pub from: Option<String>,
    pub to: Option<String>,
    /// What the brokers use now, as text for a reader. Only `apply` and `rollback` report it.
    #[serde(skip)]
    pub current: Option<String>,
    /// Whether the change needs a broker restart.
    pub restart: bool,
}

impl Row for Difference {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("SETTING", |difference| difference.setting.clone());
        columns.text("FROM", |difference| difference.from.clone().or(difference.current.clone()));
        columns.text("TO", |difference| difference.to.clone());
        columns.text("RESTART", |difference| difference.restart);
    }
}

/// Compares the properties of two revisions.
pub fn differences(from: &str, to: &str) -> Vec<Difference> {
    let old = settings(from);
    let new = settings(to);
    let old_start = revision::parts(from).at_start;
    let new_start = revision::parts(to).at_start;
    let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let differ = keys.into_iter().filter(|key| old.get(*key) != new.get(*key));

    let difference = |key: &String| Difference {
        setting: key.clone(),
        from: old.get(key).cloned(),
        to: new.get(key).cloned(),
        current: None,
        restart: old_start.get(key) != new_start.get(key),
    };
    differ.map(difference).collect()
}

/// Parses a revision's settings.
pub fn settings(text: &str) -> BTreeMap<String, String> {
    let entries = properties::parse(text).unwrap_or_default();
    entries.into_iter().map(|entry| (entry.key, entry.value.trim().to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_settings_that_need_a_restart() {
        let found = differences("num.partitions=3\nlog.retention.hours=1\na=b", "log.retention.hours=2\na=b");
        let reported: Vec<(&str, Option<&str>, bool)> =
            found.iter().map(|d| (d.setting.as_str(), d.to.as_deref(), d.restart)).collect();
        assert_eq!(reported, [("log.retention.hours", Some("2"), false), ("num.partitions", None, true)]);
    }
}
