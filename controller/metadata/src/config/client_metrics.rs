//! The settings of a client metrics subscription (KIP-714; `ClientMetricsConfigs.java`).

use super::check::list_items;
use super::def::Kind::{Int, List};
use super::def::{Check, ConfigDef};

pub const INTERVAL: &str = "interval.ms";
pub const MATCH: &str = "match";
pub const METRICS: &str = "metrics";

/// What a `match` item can test.
pub const SELECTORS: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

#[rustfmt::skip]
pub static TABLE: &[ConfigDef] = &[
    ConfigDef::new(INTERVAL, Int, "300000", Check::Between(100, 3_600_000),
        "How often matching clients push their metrics.").cluster_wide(),
    ConfigDef::new(MATCH, List, "", Check::Distinct(true),
        "Conditions of the form selector=regular expression that a client must all meet.").cluster_wide(),
    ConfigDef::new(METRICS, List, "", Check::Distinct(true),
        "Prefixes of the requested metric names, or * for all.").cluster_wide(),
];

/// Splits a `match` value into indexes of [`SELECTORS`] and regular expressions. `None` if an item has another form.
pub fn conditions(value: &str) -> Option<Vec<(usize, &str)>> {
    fn condition(item: &str) -> Option<(usize, &str)> {
        let (selector, pattern) = item.split_once('=')?;
        Some((SELECTORS.iter().position(|known| *known == selector.trim())?, pattern.trim()))
    }
    list_items(value).into_iter().filter(|item| !item.is_empty()).map(condition).collect()
}
