//! Finds event source mappings whose function fails, or that no broker runs, and KCL applications whose table is full.

use millrace_client::Client;
use millrace_client::admin::status_text::{INVOCATION_ABANDONED, MEMORY_EXHAUSTED, MappingCode};

use crate::finding::{Finding, Severity};
use crate::groups::aws::{Consumer, describe};
use crate::text::visible;
use crate::timestamp::second;

/// Other checks report a broker that does not respond.
pub async fn list(client: &Client) -> Vec<Consumer> {
    let mut consumers = describe(client, None).await.unwrap_or_default().found;
    consumers.retain(|consumer| consumer.listing.state != "Disabled");
    consumers
}

pub fn findings(mappings: &[Consumer]) -> Vec<Finding> {
    mappings.iter().filter_map(finding).collect()
}

fn finding(mapping: &Consumer) -> Option<Finding> {
    let uuid = &mapping.listing.name;
    if mapping.function.is_none() {
        let what = format!("the KCL application {uuid} cannot lease a new shard: {}", mapping.error.as_deref()?);
        let remedy = "Delete items or tables of its creator. `aws dynamodb describe-table` shows their sizes.";
        return Some(Finding::new(Severity::Problem, visible(what), remedy));
    }

    let subject = format!("the event source mapping {uuid} of function {}", mapping.function.as_deref()?);
    if mapping.coordinator < 0 {
        let remedy = "Unless a broker has just failed, set aws.listeners and aws.lambda.endpoint on a running broker.";
        return Some(Finding::new(Severity::Warning, visible(format!("no broker runs {subject}")), remedy));
    }

    let error = mapping.error.as_deref()?;
    let what = format!("{subject} has been failing since {}: {error}", second(mapping.error_since_ms?));
    let code = MappingCode::decode(error);
    let remedy = format!("{} `millrace group describe {uuid}` shows its source and lag.", remedy(code));
    Some(Finding::new(Severity::Problem, visible(what), remedy))
}

fn remedy(code: MappingCode<'_>) -> &'static str {
    match code {
        MappingCode::FunctionError | MappingCode::BatchItemFailure | MappingCode::InvalidResponse => {
            "Repair the function. To get past a record that always fails, set the mapping's MaximumRetryAttempts and a \
             failure destination."
        }
        MappingCode::RetryAttemptsExhausted
        | MappingCode::RecordAgeExceeded
        | MappingCode::MaximumPayloadSizeExceeded => {
            "Look at the discarded records. The mapping has continued, and this clears after its next success."
        }
        MappingCode::Invoke(_) => {
            "Check that aws.lambda.endpoint serves the function. AWS's emulator serves only the name `function`."
        }
        MappingCode::Destination(_) | MappingCode::S3(_) => {
            "Restore the failure destination, or give the mapping another. The shard waits until then."
        }
        MappingCode::Other(MEMORY_EXHAUSTED) => {
            "Raise aws.lambda.memory.bytes, or lower the BatchSize of slow functions."
        }
        MappingCode::Other(INVOCATION_ABANDONED) => {
            "Wait, or once the invocation has ended, run `aws lambda update-event-source-mapping --enabled`."
        }
        MappingCode::Other(_) => "Check that the source exists, has leaders, and keeps its records long enough.",
    }
}
