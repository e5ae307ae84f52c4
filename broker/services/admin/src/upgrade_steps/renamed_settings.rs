//! Finds renamed settings in stored configurations. Release 0.2.0 ignored them, and they can now delete records.

use millrace_client::Client;
use millrace_metadata::config::broker::RENAMED;
use millrace_metadata::config::properties;
use millrace_wire::extensions::{Configuration, DescribeConfigurationsRequest};

use crate::error::Error;
use crate::finding::{Finding, Severity};

const REMEDY: &str = "Unless you want that, roll out a revision without it, and do not apply this one again.";

pub async fn find(client: &Client) -> Result<Vec<Finding>, Error> {
    let mut findings = Vec::new();
    for listed in describe(client, None).await? {
        let configurations = describe(client, Some(listed.name.clone())).await?;

        for revision in configurations.iter().flat_map(|configuration| &configuration.revisions) {
            let id = format!("{}:{}", listed.name, revision.number);
            for key in renamed_keys(revision.properties.as_deref().unwrap_or_default()) {
                let what = format!("configuration {id} sets {key}, which takes effect after release 0.2.0");
                findings.push(Finding::new(Severity::Warning, what, REMEDY));
            }
        }
    }
    Ok(findings)
}

/// Empty if the user may not describe them.
async fn describe(client: &Client, name: Option<String>) -> Result<Vec<Configuration>, Error> {
    Ok(client.send(&DescribeConfigurationsRequest { name }).await?.configurations)
}

/// Those that their successors do not override.
fn renamed_keys(text: &str) -> Vec<&'static str> {
    let entries = properties::parse(text).unwrap_or_default();
    let keys: Vec<&str> = entries.iter().map(|entry| entry.key.as_str()).collect();

    let used = RENAMED.into_iter().filter(|(old, new)| keys.contains(old) && !new.iter().all(|key| keys.contains(key)));
    used.map(|(old, _)| old).collect()
}
