//! Describes the records that a change of settings would delete. Every front end confirms these first.

use millrace_client::Client;
use millrace_metadata::config::parse_bool;
use millrace_metadata::tiering::REMOTE_STORAGE_ENABLE;
use millrace_metadata::{ConfigResource, ResourceKind};

use crate::cleanup_policy::{
    self, BROKER_KEY, Policy, RETENTION_KEYS, TOPIC_KEY, added, inherited_losses, is_unlimited,
};
use crate::config_sources::{Setting, Source, loss, settings};
use crate::configs::Changes;
use crate::error::Error;
use crate::topic_defaults::{dynamic_key, of_brokers};

/// One sentence for each loss. A change of `cleanup.policy` may read the affected topics.
pub async fn losses(client: &Client, of: &ConfigResource, changes: &Changes) -> Result<Vec<String>, Error> {
    if changes.is_empty() {
        return Ok(Vec::new());
    }
    let current = settings(client, of, &[]).await?;
    let find = |key: &str| current.iter().find(|setting| setting.key == key);
    let own = Source::of(of.kind, &of.name);
    let after = |key: &str| value_after(changes, key, find(key), of.kind, own);

    let keys: Vec<&String> = changes.set.iter().map(|(key, _)| key).chain(&changes.unset).collect();
    let mut losses = Vec::new();
    for key in keys {
        let before = find(key).and_then(|setting| setting.value.as_deref());
        match (of.kind, key.as_str()) {
            (ResourceKind::Topic, TOPIC_KEY) => {
                let mut policies = added(before, after(key).as_deref());
                if RETENTION_KEYS.iter().all(|key| after(key).is_some_and(|limit| is_unlimited(&limit))) {
                    policies.remove(&Policy::Delete);
                }
                for policy in policies {
                    losses.extend(cleanup_policy::loss(client, policy, std::slice::from_ref(&of.name)).await);
                }
            }
            (ResourceKind::Topic, REMOTE_STORAGE_ENABLE) => {
                let is_on = |value: Option<&str>| value.and_then(parse_bool) == Some(true);
                if is_on(before) && !is_on(after(key).as_deref()) {
                    losses.push(format!(
                        "This deletes the records of {} that are only in the bucket, or beyond the local retention.",
                        of.name
                    ));
                }
            }
            (ResourceKind::Broker, BROKER_KEY) => {
                let values = values_on_brokers(client, of, TOPIC_KEY, set_value(changes, key)).await?;
                let policies = values.iter().flat_map(|(before, after)| added(before.as_deref(), after.as_deref()));
                losses.extend(inherited_losses(client, policies.collect()).await?);
            }
            (ResourceKind::Broker, _) => {
                if let Some(topic_key) = RETENTION_KEYS.into_iter().find(|it| dynamic_key(it) == Some(key)) {
                    let values = values_on_brokers(client, of, topic_key, set_value(changes, key)).await?;
                    losses.extend(values.iter().find_map(|(before, now)| loss(key, before.as_deref(), now.as_deref())));
                }
            }
            (ResourceKind::Topic, _) if RETENTION_KEYS.contains(&key.as_str()) => {
                let old = before.filter(|_| find(key).is_some_and(|setting| setting.source == own));
                let reported = loss(key, before, after(key).as_deref());
                losses.extend(loss_on_brokers(client, key, old, set_value(changes, key)).await?.or(reported));
            }
            _ => {}
        }
    }
    Ok(losses)
}

/// The default of a topic setting on each broker that `of` covers, before and after `of` gets `new`.
async fn values_on_brokers(
    client: &Client,
    of: &ConfigResource,
    topic_key: &str,
    new: Option<&str>,
) -> Result<Vec<(Option<String>, Option<String>)>, Error> {
    let mut values = Vec::new();

    for (id, mut default) in of_brokers(client, topic_key).await? {
        let before = default.value().map(str::to_owned);
        if of.name.is_empty() {
            default.cluster = new.map(str::to_owned);
        } else if of.name == id.to_string() {
            default.broker = new.map(str::to_owned);
        }
        values.push((before, default.value().map(str::to_owned)));
    }
    Ok(values)
}

/// What any broker would delete if a topic's own retention changes from `old` to `new`.
async fn loss_on_brokers(
    client: &Client,
    key: &str,
    old: Option<&str>,
    new: Option<&str>,
) -> Result<Option<String>, Error> {
    if old.is_some() && new.is_some() {
        return Ok(None);
    }

    match of_brokers(client, key).await {
        Ok(defaults) => Ok(defaults.iter().find_map(|(_, it)| loss(key, old.or(it.value()), new.or(it.value())))),
        // The user may be allowed to describe topics but not brokers.
        Err(Error::Refused { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

fn set_value<'a>(changes: &'a Changes, key: &str) -> Option<&'a str> {
    changes.set.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
}

/// The effective value once `changes` are applied at the level `own`.
fn value_after(
    changes: &Changes,
    key: &str,
    setting: Option<&Setting>,
    kind: ResourceKind,
    own: Source,
) -> Option<String> {
    if let Some(value) = set_value(changes, key) {
        return Some(value.to_owned());
    }
    if changes.unset.iter().any(|name| name == key) { setting?.without(kind, own) } else { setting?.value.clone() }
}
