//! Finds what the client metrics subscriptions request from a client.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::config::client_metrics::{INTERVAL, MATCH, METRICS, SELECTORS, conditions};
use millrace_metadata::config::{ConfigMap, list_items};
use millrace_metadata::{Image, ResourceKind};

use millrace_regex::Pattern;

/// The longest push interval, and that of a client without a subscription.
const DEFAULT_INTERVAL_MS: i32 = 300_000;
const ALL: &str = "*";

/// The value of each of [`SELECTORS`] for one client.
pub type Selectors = [String; SELECTORS.len()];

/// An index of [`SELECTORS`], and what its value must match.
type Condition = (usize, Pattern);

/// The union of the subscriptions that match a client.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Subscription {
    /// Prefixes of metric names, or only `*`.
    pub metrics: BTreeSet<String>,
    pub interval_ms: i32,
}

impl Subscription {
    /// The same on every broker, so that a client may push to any of them.
    pub fn id(&self) -> i32 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish() as i32
    }

    pub(super) fn interval(&self) -> Duration {
        Duration::from_millis(self.interval_ms.unsigned_abs().into())
    }

    pub(super) fn requests(&self, metric: &str) -> bool {
        self.metrics.iter().any(|prefix| prefix == ALL || metric.starts_with(prefix))
    }
}

/// The subscriptions of one metadata image, with their compiled conditions.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    index: Option<u64>,
    all: Vec<(Arc<ConfigMap>, Vec<Condition>)>,
}

impl Subscriptions {
    pub fn of(&mut self, image: &Image, client: &Selectors) -> Subscription {
        self.follow(image);
        let mut union = Subscription { metrics: BTreeSet::new(), interval_ms: DEFAULT_INTERVAL_MS };
        for (config, _) in self.all.iter().filter(|(_, conditions)| matches(conditions, client)) {
            let prefixes = config.get(METRICS).into_iter().flat_map(|list| list_items(list));
            union.metrics.extend(prefixes.filter(|prefix| !prefix.is_empty()).map(str::to_owned));
            let interval_ms = config.get(INTERVAL).and_then(|ms| ms.trim().parse().ok());
            union.interval_ms = union.interval_ms.min(interval_ms.unwrap_or(DEFAULT_INTERVAL_MS));
        }

        if union.metrics.contains(ALL) {
            union.metrics.retain(|prefix| prefix == ALL);
        }
        union
    }

    fn follow(&mut self, image: &Image) {
        if self.index.replace(image.index) == Some(image.index) {
            return;
        }

        let configs = image.configs_of(ResourceKind::ClientMetrics);

        self.all = configs.filter_map(|(_, config)| self.compile(config)).collect();
    }

    fn compile(&self, config: &Arc<ConfigMap>) -> Option<(Arc<ConfigMap>, Vec<Condition>)> {
        if let Some(known) = self.all.iter().find(|(known, _)| Arc::ptr_eq(known, config)) {
            return Some(known.clone());
        }
        let conditions = conditions(config.get(MATCH).map_or("", String::as_str))?.into_iter();
        let compiled = conditions.map(|(at, text)| Some((at, millrace_regex::stored(text)?)));
        Some((config.clone(), compiled.collect::<Option<_>>()?))
    }
}

fn matches(conditions: &[Condition], client: &Selectors) -> bool {
    conditions.iter().all(|(at, regex)| regex.is_match(&client[*at]))
}
