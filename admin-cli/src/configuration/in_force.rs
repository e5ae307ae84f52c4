//! The settings that brokers run with, to compare a revision with.

use std::collections::{BTreeMap, BTreeSet};

use millrace_admin::cleanup_policy::{self, Policy, TOPIC_KEY};
use millrace_admin::topic_defaults::{TopicDefault, dynamic_key};
use millrace_client::Client;
use millrace_metadata::config::revision::parts;
use millrace_metadata::named_config::replace_revision;
use millrace_metadata::{ConfigResource, ResourceKind};

use super::difference::{Difference, differences};
use super::{RevisionRef, describe, revision};
use crate::admin::config_sources::{self, Setting, Source, Synonym, loss};
use crate::error::Error;

/// How the place of a value from a revision begins.
const REVISION_PLACE: &str = "configuration ";
const OFFSETS_RETENTION: &str = "offsets.retention.minutes";

pub struct InForce {
    /// The applied revision, such as production:2, and its properties.
    pub revision: Option<String>,
    pub properties: String,
    /// The cluster's dynamic values before that revision.
    overwritten: BTreeMap<String, Option<String>>,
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

        // Brokers of release 0.3 report none.
        let mut overwritten: BTreeMap<_, _> = parts(&properties).dynamic.into_keys().map(|key| (key, None)).collect();
        overwritten.extend(reported.overwritten.into_iter().map(|setting| (setting.key, setting.value)));
        Ok(InForce { revision: reported.in_force, properties, overwritten, brokers })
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
        let defaults = self.topic_defaults(TOPIC_KEY, new);
        defaults.flat_map(|(before, after)| cleanup_policy::added(before.value(), after.value())).collect()
    }

    /// Describes the data that the retention of these properties deletes.
    pub fn losses(&self, new: &str) -> Vec<String> {
        let lost = |key| self.topic_defaults(key, new).find_map(|(old, new)| loss(key, old.value(), new.value()));
        cleanup_policy::RETENTION_KEYS.into_iter().filter_map(lost).chain(self.lost_offsets(new)).collect()
    }

    fn lost_offsets(&self, new: &str) -> Option<String> {
        let wanted = parts(new).at_start.remove(OFFSETS_RETENTION);

        self.brokers.values().find_map(|all| {
            let before = values(all, OFFSETS_RETENTION).next()?.value.as_ref()?;
            let own = values(all, OFFSETS_RETENTION).find(|value| !is_from_revision(value));
            let after = wanted.as_ref().or(own?.value.as_ref())?;

            (after.trim().parse::<i64>().ok()? < before.trim().parse().ok()?).then(|| {
                format!("{OFFSETS_RETENTION} becomes {after}, and was {before}: idle groups lose their offsets.")
            })
        })
    }

    /// The default of a topic setting on each broker, now and with these properties.
    fn topic_defaults(&self, topic_key: &str, new: &str) -> impl Iterator<Item = (TopicDefault, TopicDefault)> {
        let key = dynamic_key(topic_key).unwrap_or_default();
        let applied = parts(&self.properties).dynamic.remove(key);

        self.brokers.values().map(move |all| {
            let before = match all.as_slice() {
                [] => TopicDefault { cluster: applied.clone(), ..TopicDefault::default() },
                all => TopicDefault::of(all, topic_key),
            };

            let now = before.cluster.iter().map(|value| (key.to_owned(), value.clone())).collect();
            let (mut values, _) = replace_revision(&now, &self.properties, &self.overwritten, new);
            let after = TopicDefault { cluster: values.remove(key), ..before.clone() };
            (before, after)
        })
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
        let brokers = [(1, Vec::new())].into();
        InForce { revision: None, properties: old.to_owned(), overwritten: BTreeMap::new(), brokers }.losses(new)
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
