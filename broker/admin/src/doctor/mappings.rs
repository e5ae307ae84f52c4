//! Finds event source mappings whose function fails, or that no broker runs.

use millrace_client::Client;

use super::finding::{Finding, Severity};
use crate::groups::aws::{Consumer, describe};
use crate::text::visible;
use crate::timestamp::second;

/// Other checks report a broker that does not respond.
pub async fn list(client: &Client) -> Vec<Consumer> {
    let mut consumers = describe(client, None).await.unwrap_or_default().found;
    consumers.retain(|consumer| consumer.function.is_some() && consumer.listing.state != "Disabled");
    consumers
}

pub fn findings(mappings: &[Consumer]) -> Vec<Finding> {
    mappings.iter().filter_map(finding).collect()
}

fn finding(mapping: &Consumer) -> Option<Finding> {
    let uuid = &mapping.listing.name;
    let subject = format!("the event source mapping {uuid} of function {}", mapping.function.as_deref()?);
    if mapping.coordinator < 0 {
        let remedy = "Unless a broker has just failed, set aws.listeners and aws.lambda.endpoint on a running broker.";
        return Some(Finding::new(Severity::Warning, visible(format!("no broker runs {subject}")), remedy));
    }

    let what =
        format!("{subject} has been failing since {}: {}", second(mapping.error_since_ms?), mapping.error.as_ref()?);
    let remedy = format!(
        "Check the function and aws.lambda.endpoint. `millrace group describe {uuid}` shows which shards wait. To get \
         past a record that always fails, set the mapping's MaximumRetryAttempts and a failure destination."
    );
    Some(Finding::new(Severity::Problem, visible(what), remedy))
}
