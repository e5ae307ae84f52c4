//! The settings that brokers run with, to compare a revision with.

use std::collections::{BTreeMap, BTreeSet};

use millrace_admin::cleanup_policy::{self, BROKER_KEY, Policy};
use millrace_client::Client;
use millrace_metadata::config::topic;
use millrace_metadata::{ConfigResource, ResourceKind};

use super::difference::{Difference, differences, settings};
use super::{RevisionRef, describe, revision};
use crate::admin::config_sources::{self, Setting, Source, Synonym, loss};
use crate::error::Error;

/// How the place of a value from a revision begins.
const REVISION_PLACE: &str = "configuration ";

pub struct InForce {
    /// The applied revision, such as production:2, and its properties.
    pub revision: Option<String>,
    pub properties: String,
    /// Empty for a broker that is down, or whose settings the user may not describe.
    brokers: BTreeMap<i32, Vec<Setting>>,
}

/// Fetches the properties of a revision such as production:3; empty for none.
pub async fn properties(client: &Client, id: Option<&str>) -> Result<String, Error> {
    let Some(id) = id else { return Ok(String::new()) };
    let wanted = id.parse::<RevisionRef>().map_err(|why| Error::failed(why, ""))?;
    Ok(revision(client, &wanted).await?.properties.unwrap_or_default())
}

impl InForce {
    pub async fn fetch(client: &Client) -> Result<InForce, Error> {
        let reported = describe(client, None).await?;
        let mut brokers = BTreeMap::new();
        for id in reported.brokers.iter().map(|broker| broker.broker) {
            let resource = ConfigResource::new(ResourceKind::Broker, id.to_string());
            brokers.insert(id, config_sources::settings(client, &resource, &[]).await.unwrap_or_default());
        }
        let properties = properties(client, reported.in_force.as_deref()).await?;
        Ok(InForce { revision: reported.in_force, properties, brokers })
    }

    pub fn broker_ids(&self) -> Vec<i32> {
        self.brokers.keys().copied().collect()
    }

    /// Whether this broker restarts for a change between revisions. It does not if it has the value already.
    fn restarts(&self, broker: i32, change: &Difference) -> bool {
        let Some(all) = self.brokers.get(&broker).filter(|all| !all.is_empty()) else { return change.restart };
        let own = values(all, &change.setting).find(|value| value.source == Source::StaticBrokerConfig);
        change.restart
            && match &change.to {
                Some(_) => own.is_none_or(|own| own.value != change.to),
                None => own.is_some_and(is_from_revision),
            }
    }

    /// The changes from the applied revision to these properties, and the brokers that restart for them.
    pub fn changes(&self, new: &str) -> (Vec<Difference>, Vec<i32>) {
        let mut changes = differences(&self.properties, new);
        let mut restarting = self.broker_ids();
        restarting.retain(|id| changes.iter().any(|change| self.restarts(*id, change)));
        for change in &mut changes {
            change.restart = restarting.iter().any(|id| self.restarts(*id, change));
            change.current = self.value(&change.setting);
        }
        (changes, restarting)
    }

    /// The values that the brokers use, separated by commas if they differ.
    fn value(&self, key: &str) -> Option<String> {
        let found = self.brokers.values().filter_map(|all| {
            let setting = all.iter().find(|setting| setting.key == key)?;
            let note = if setting.source == Source::DefaultConfig { " (default)" } else { "" };
            Some(format!("{}{note}", setting.value.as_ref()?))
        });
        let mut found = Vec::from_iter(found);
        found.sort();
        found.dedup();
        (!found.is_empty()).then(|| found.join(", "))
    }

    /// The cleanup policies that a change to these properties adds on any broker.
    pub fn added_policies(&self, new: &str) -> BTreeSet<Policy> {
        let old = settings(&self.properties).remove(BROKER_KEY);
        let new = settings(new).remove(BROKER_KEY);
        let mut added = BTreeSet::new();
        if old.is_none() && new.is_none() {
            return added;
        }

        for all in self.brokers.values() {
            let current = values(all, BROKER_KEY).next();
            if current.is_some_and(|value| value.source == Source::DynamicBrokerConfig) {
                continue;
            }
            let own = values(all, BROKER_KEY)
                .find(|value| value.source == Source::StaticBrokerConfig && !is_from_revision(value));
            let before = current.map_or(old.as_deref(), |current| current.value.as_deref());
            let after = new.as_deref().or(own.and_then(|own| own.value.as_deref()));
            added.extend(cleanup_policy::added(before, after));
        }

        added
    }

    /// Describes the data that the retention of these properties deletes.
    pub fn losses(&self, new: &str) -> Vec<String> {
        let old = settings(&self.properties);
        let new = settings(new);
        let lost = |key: &&str| {
            let first = |value: &dyn Fn(&str) -> Option<String>| {
                topic::synonyms(key).iter().find_map(|(name, unit)| Some(topic::scale(&value(name)?, *unit)))
            };
            let old = first(&|name| old.get(name).cloned());
            let new = first(&|name| new.get(name).cloned());

            // A revision's value is also the cluster-wide dynamic one.
            let is_own = |value: &&Synonym| {
                !is_from_revision(value)
                    && (value.source == Source::StaticBrokerConfig
                        || (value.source == Source::DynamicDefaultBrokerConfig && old.is_none()))
            };
            self.brokers.values().find_map(|all| {
                let own = first(&|name| values(all, name).find(is_own)?.value.clone());
                loss(key, old.as_deref().or(own.as_deref()), new.as_deref().or(own.as_deref()))
            })
        };

        cleanup_policy::RETENTION_KEYS.iter().filter_map(lost).collect()
    }
}

/// The values of exactly this key, in order of precedence.
fn values<'a>(all: &'a [Setting], key: &str) -> impl Iterator<Item = &'a Synonym> + use<'a> {
    let setting = all.iter().find(|setting| setting.key == key);
    setting.into_iter().flat_map(|setting| setting.synonyms.iter().filter(|value| value.key == setting.key))
}

fn is_from_revision(value: &Synonym) -> bool {
    value.place.as_ref().is_some_and(|place| place.starts_with(REVISION_PLACE))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn losses(old: &str, new: &str) -> Vec<String> {
        InForce { revision: None, properties: old.to_owned(), brokers: [(1, Vec::new())].into() }.losses(new)
    }

    #[test]
    fn shorter_retention_is_reported_for_the_effective_synonym() {
        let hours = |hours: i32| format!("log.retention.hours={hours}\n");
        let reported = losses(&hours(48), &hours(24));
        assert_eq!(reported.len(), 1);
        assert!(reported[0].contains("retention.ms becomes 86400000, and was 172800000"), "{reported:?}");
        assert_eq!(losses(&hours(24), &hours(48)), Vec::<String>::new());
        let both = |hours: i32| format!("log.retention.hours={hours}\nlog.retention.ms=5000\n");
        assert_eq!(losses(&both(48), &both(24)), Vec::<String>::new());
        assert_eq!(losses("", "log.retention.bytes=1000").len(), 1);
    }
}
