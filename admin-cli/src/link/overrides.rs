//! The records that a change of a link's `topic.config.NAME` settings deletes in its copies.

use millrace_admin::cleanup_policy::RETENTION_KEYS;
use millrace_admin::config_losses::losses;
use millrace_admin::configs::Changes;
use millrace_admin::links::Link;
use millrace_client::Client;
use millrace_metadata::{ConfigResource, ResourceKind};
use millrace_wire::extensions::LinkProperty;

const PREFIX: &str = "topic.config.";

/// One sentence for each loss. Names only the first copy that loses records, because a link can have thousands.
pub async fn override_losses(client: &Client, link: &Link, settings: &[LinkProperty]) -> Vec<String> {
    let copies = Vec::from_iter(link.topics.iter().filter(|topic| !topic.is_promoted()));
    if copies.is_empty() {
        return Vec::new();
    }

    let mut found = Vec::new();
    let mut changes = Changes::default();
    for LinkProperty { key, value } in settings.iter().filter(|it| link.settings.get(&it.key) != it.value.as_ref()) {
        let Some(name) = key.strip_prefix(PREFIX) else { continue };

        match value {
            Some(value) => changes.set.push((name.to_owned(), value.clone())),
            None if RETENTION_KEYS.contains(&name) => {
                found.push(format!(
                    "The copies follow the source's {name} again, which can delete their older records."
                ));
            }
            None => {}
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
