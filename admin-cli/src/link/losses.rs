//! The records that a change of a link's settings deletes in its copies.

use millrace_admin::cleanup_policy::{RETENTION_KEYS, TOPIC_KEY};
use millrace_admin::config_losses::losses;
use millrace_admin::configs::Changes;
use millrace_admin::links::Link;
use millrace_client::Client;
use millrace_metadata::{ConfigResource, ResourceKind};
use millrace_wire::extensions::LinkProperty;

const PREFIX: &str = "topic.config.";
const SYNC_CONFIGS: &str = "sync.topic.configs.enabled";
const EXCLUDED_CONFIGS: &str = "config.properties.exclude";
const DELETE_MISSING: &str = "delete.missing.topics.after.seconds";

/// One sentence for each loss. Names only the first copy that loses records, because a link can have thousands.
pub async fn alteration_losses(client: &Client, link: &Link, settings: &[LinkProperty]) -> Vec<String> {
    let copies = Vec::from_iter(link.topics.iter().filter(|topic| !topic.is_promoted()));
    if copies.is_empty() {
        return Vec::new();
    }

    let mut found = Vec::new();
    let mut changes = Changes::default();
    for LinkProperty { key, value } in settings.iter().filter(|it| link.settings.get(&it.key) != it.value.as_ref()) {
        match key.strip_prefix(PREFIX).zip(value.as_ref()) {
            Some((name, value)) => changes.set.push((name.to_owned(), value.clone())),
            None => found.extend(loss_through_source(link, key, value.as_deref())),
        }
    }

    for copy in copies {
        let topic = ConfigResource::new(ResourceKind::Topic, copy.name.clone());
        let lost = losses(client, &topic, &changes).await;
        let lost =
            lost.unwrap_or_else(|error| vec![format!("the change may delete records; the check failed: {error}")]);

        if !lost.is_empty() {
            found.extend(lost.iter().map(|loss| format!("In {} and possibly other copies: {loss}", copy.name)));
            break;
        }
    }
    found
}

/// For a change whose effect depends on the source.
fn loss_through_source(link: &Link, key: &str, value: Option<&str>) -> Option<String> {
    let is_off = |value: &str| value.trim().eq_ignore_ascii_case("false");
    let followed = match key.strip_prefix(PREFIX) {
        Some(name) if name == TOPIC_KEY || RETENTION_KEYS.contains(&name) => name,
        None if key == SYNC_CONFIGS && is_off(link.settings.get(key)?) && !value.is_some_and(is_off) => "settings",
        None if key == EXCLUDED_CONFIGS && link.settings.contains_key(key) => "formerly excluded settings",
        None if key == DELETE_MISSING => {
            return value.map(|_| "This deletes the copies of topics that the source no longer has.".to_owned());
        }
        _ => return None,
    };
    Some(format!("The copies follow the source's {followed} again, which can delete their older records."))
}
