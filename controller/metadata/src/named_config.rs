//! Named configurations: cluster-wide broker settings in numbered, immutable revisions. At most one revision is applied
//! at a time, and an [operation](crate::operation) rolls it out.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::config::{ConfigMap, revision};
use crate::ids::NodeId;

/// Identifies a revision. Displayed as `orders:3`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RevisionId {
    pub configuration: String,
    /// Starts at 1.
    pub number: i32,
}

impl fmt::Display for RevisionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.configuration, self.number)
    }
}

/// Formats an optional id; `None` is `no configuration`.
pub fn display_revision(id: Option<&RevisionId>) -> String {
    id.map_or_else(|| "no configuration".to_owned(), RevisionId::to_string)
}

/// The content of a revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Revision {
    /// In ms since the Unix epoch.
    pub created_ms: i64,
    pub description: String,
    /// The submitted text, in `server.properties` format.
    pub properties: String,
}

/// The metadata record that adds a revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewRevision {
    pub id: RevisionId,
    pub revision: Revision,
}

/// The currently applied revision.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Applied {
    pub current: Option<RevisionId>,
    /// The previous revision, which a rollback restores.
    pub previous: Option<RevisionId>,
    /// The cluster-wide values that this revision overwrote; `None` for a key that was unset.
    pub overwritten: BTreeMap<String, Option<String>>,
}

/// A broker's report on its target revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RevisionReport {
    pub broker: NodeId,
    /// The epoch of the reporting incarnation.
    pub broker_epoch: i64,
    pub running: Option<RevisionId>,
    /// The revision that the broker rejected (`None` for no configuration), and why.
    pub rejected: Option<(Option<RevisionId>, String)>,
}

/// All named configurations, the applied revision and the brokers' reports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Configurations {
    named: BTreeMap<String, BTreeMap<i32, Arc<Revision>>>,
    applied: Applied,
    reports: BTreeMap<NodeId, Arc<RevisionReport>>,
}

impl Configurations {
    /// All configurations, sorted. Each has at least one revision.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &BTreeMap<i32, Arc<Revision>>)> {
        self.named.iter()
    }

    pub fn len(&self) -> usize {
        self.named.len()
    }

    pub fn is_empty(&self) -> bool {
        self.named.is_empty()
    }

    pub fn revisions(&self, name: &str) -> Option<&BTreeMap<i32, Arc<Revision>>> {
        self.named.get(name)
    }

    pub fn revision(&self, id: &RevisionId) -> Option<&Arc<Revision>> {
        self.named.get(&id.configuration)?.get(&id.number)
    }

    pub fn applied(&self) -> &Applied {
        &self.applied
    }

    /// The broker's latest report.
    pub fn report(&self, broker: NodeId) -> Option<&Arc<RevisionReport>> {
        self.reports.get(&broker)
    }

    /// The latest report of each broker, sorted by broker id.
    pub fn reports(&self) -> impl Iterator<Item = &Arc<RevisionReport>> {
        self.reports.values()
    }

    pub(crate) fn add(&mut self, new: &NewRevision) {
        let revisions = self.named.entry(new.id.configuration.clone()).or_default();
        revisions.entry(new.id.number).or_insert_with(|| Arc::new(new.revision.clone()));
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.named.remove(name);
    }

    pub(crate) fn apply(&mut self, applied: &Applied) {
        self.applied = applied.clone();
    }

    pub(crate) fn set_report(&mut self, report: &RevisionReport) {
        self.reports.insert(report.broker, Arc::new(report.clone()));
    }

    pub(crate) fn remove_report(&mut self, broker: NodeId) {
        self.reports.remove(&broker);
    }

    /// [`replace_revision`] for the applied revision and `to`. `now` is the cluster-wide dynamic config.
    pub fn cluster_values(
        &self,
        now: &ConfigMap,
        to: Option<&RevisionId>,
    ) -> (ConfigMap, BTreeMap<String, Option<String>>) {
        let properties = |id: Option<&RevisionId>| id.and_then(|id| self.revision(id)).map_or("", |it| &it.properties);
        replace_revision(now, properties(self.applied.current.as_ref()), &self.applied.overwritten, properties(to))
    }
}

/// Returns the cluster-wide dynamic config after the properties `new` replace `old`, and the values that `new`
/// overwrites. A value that a user has set since `old` was applied stays, unless `new` changes that setting.
pub fn replace_revision(
    now: &ConfigMap,
    old: &str,
    overwritten: &BTreeMap<String, Option<String>>,
    new: &str,
) -> (ConfigMap, BTreeMap<String, Option<String>>) {
    let old = revision::parts(old).dynamic;
    let is_users = |key: &String| now.get(key).is_some_and(|value| old.get(key) != Some(value));
    let mut new = revision::parts(new).dynamic;
    // Release 0.2.0 accepted `otlp.endpoint` in a revision.
    new.retain(|key, _| !revision::is_node_only(key));
    new.retain(|key, value| !is_users(key) || old.get(key) != Some(value));

    let mut values = now.clone();
    for (key, before) in overwritten.iter().filter(|(key, _)| now.contains_key(*key) && !is_users(key)) {
        match before {
            Some(before) => values.insert(key.clone(), before.clone()),
            None => values.remove(key),
        };
    }

    let mut covered = BTreeMap::new();
    for (key, value) in new {
        covered.insert(key.clone(), values.insert(key, value));
    }
    (values, covered)
}

/// A request that concerns a named configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigurationCommand {
    /// Creates a configuration with its first revision.
    Create { name: String, description: String, properties: String },
    /// Adds the next revision.
    Revise { name: String, description: String, properties: String },
    /// Deletes the configuration and all its revisions.
    Delete { name: String },
    /// Sent by brokers.
    Report(RevisionReport),
}

#[doc(hidden)]
pub use crate::compat::in_named_config::*;

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> ConfigMap {
        pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
    }

    fn id(number: i32) -> RevisionId {
        RevisionId { configuration: "c".to_owned(), number }
    }

    fn with(revisions: &[&str]) -> Configurations {
        let mut all = Configurations::default();
        for (number, properties) in (1..).zip(revisions) {
            let revision = Revision { created_ms: 1, description: String::new(), properties: (*properties).to_owned() };
            all.add(&NewRevision { id: id(number), revision });
        }
        all
    }

    #[test]
    fn overwritten_values_are_restored() {
        let mut all = with(&["log.retention.ms=5\nmessage.max.bytes=9", "message.max.bytes=8"]);
        let first = map(&[("log.retention.ms", "7")]);
        let (second, covered) = all.cluster_values(&first, Some(&id(1)));
        assert_eq!(second, map(&[("log.retention.ms", "5"), ("message.max.bytes", "9")]));
        all.apply(&Applied { current: Some(id(1)), previous: None, overwritten: covered });
        let (third, covered) = all.cluster_values(&second, Some(&id(2)));
        assert_eq!(third, map(&[("log.retention.ms", "7"), ("message.max.bytes", "8")]));
        all.apply(&Applied { current: Some(id(2)), previous: Some(id(1)), overwritten: covered });
        assert_eq!(all.cluster_values(&third, None).0, first);
    }

    #[test]
    fn a_rollout_sets_no_endpoint_and_removes_that_of_an_earlier_release() {
        let mut all = with(&["otlp.endpoint=http://a:1", "otlp.endpoint=http://b:1"]);
        let overwritten = BTreeMap::from([("otlp.endpoint".to_owned(), None)]);
        all.apply(&Applied { current: Some(id(1)), previous: None, overwritten });

        assert_eq!(all.cluster_values(&map(&[("otlp.endpoint", "http://a:1")]), Some(&id(2))).0, map(&[]));
    }

    #[test]
    fn values_changed_after_the_rollout_are_kept() {
        let mut all = with(&["log.retention.ms=5", "log.retention.ms=5\nnum.partitions=2", "log.retention.ms=4"]);
        let (_, covered) = all.cluster_values(&map(&[]), Some(&id(1)));
        all.apply(&Applied { current: Some(id(1)), previous: None, overwritten: covered });
        let changed = map(&[("log.retention.ms", "6")]);
        assert_eq!(all.cluster_values(&changed, None).0, changed);
        assert_eq!(all.cluster_values(&changed, Some(&id(2))), (changed.clone(), BTreeMap::new()));
        assert_eq!(all.cluster_values(&changed, Some(&id(3))).0, map(&[("log.retention.ms", "4")]));
        assert_eq!(all.cluster_values(&map(&[]), None).0, map(&[]));
    }
}
