//! Describes the records that a change of settings would delete. Every front end confirms these first.

use std::collections::BTreeSet;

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
                let policies = added_on_brokers(client, of, changes).await?;
                losses.extend(inherited_losses(client, policies).await?);
            }
            _ => losses.extend(loss(key, before, after(key).as_deref())),
        }
    }
    Ok(losses)
}

/// Asks each broker, because the cluster's settings do not show what `server.properties` has.
async fn added_on_brokers(client: &Client, of: &ConfigResource, changes: &Changes) -> Result<BTreeSet<Policy>, Error> {
    let own = Source::of(of.kind, &of.name);
    let mut policies = BTreeSet::new();
    for broker in client.brokers().await? {
        let broker = ConfigResource::new(ResourceKind::Broker, broker.id.to_string());
        if !of.name.is_empty() && of.name != broker.name {
            continue;
        }
        for setting in settings(client, &broker, &[BROKER_KEY.to_owned()]).await? {
            let is_overridden = of.name.is_empty() && setting.source == Source::DynamicBrokerConfig;
            if !is_overridden {
                let after = value_after(changes, BROKER_KEY, Some(&setting), of.kind, own);
                policies.extend(added(setting.value.as_deref(), after.as_deref()));
            }
        }
    }

    Ok(policies)
}

/// The effective value once `changes` are applied at the level `own`.
fn value_after(
    changes: &Changes,
    key: &str,
    setting: Option<&Setting>,
    kind: ResourceKind,
    own: Source,
) -> Option<String> {
    if let Some((_, value)) = changes.set.iter().find(|(name, _)| name == key) {
        return Some(value.clone());
    }
    if changes.unset.iter().any(|name| name == key) { setting?.without(kind, own) } else { setting?.value.clone() }
}
