//! Asks the leaders for the transactions that are open in their partitions.

use std::time::Duration;

use futures::future::join_all;
use millrace_client::admin::transactions::OpenTransaction;
use millrace_client::{Broker, Client, is_retriable, name_of};
use millrace_metadata::ErrorCode;
use millrace_security::BackingTopic;

use crate::deadline::Deadline;
use crate::error::Error;

/// How often the leaders are asked while a partition is changing its leader, and the pause in between.
const MAX_ATTEMPTS: usize = 5;
const RETRY_DELAY: Duration = Duration::from_millis(100);
const REMEDY: &str = "Run `millrace doctor` to find the cause.";

#[derive(Debug, Default)]
pub(super) struct InPartitions {
    pub open: Vec<OpenTransaction>,
    /// Of leaders and partitions that failed.
    pub errors: Vec<Error>,
    /// Set if the user may not read some partitions.
    pub denied: Option<Error>,
    /// Set if some partitions have no leader.
    pub offline: Option<Error>,
    is_retriable: bool,
}

impl InPartitions {
    /// For `topics`, or for all topics.
    pub async fn fetch(client: &Client, topics: Option<&[String]>, deadline: Deadline) -> Result<InPartitions, Error> {
        let mut found = InPartitions::attempt(client, topics, deadline).await?;
        for _ in 1..MAX_ATTEMPTS {
            if !found.is_retriable {
                break;
            }

            tokio::time::sleep(RETRY_DELAY).await;
            let Ok(again) = deadline.run(InPartitions::attempt(client, topics, Deadline::NONE)).await else { break };
            found = again;
        }
        Ok(found)
    }

    async fn attempt(client: &Client, topics: Option<&[String]>, deadline: Deadline) -> Result<InPartitions, Error> {
        let mut metadata = deadline.run(client.metadata(topics)).await?;
        // No client can write to these, or read them.
        metadata.topics.retain(|topic| !BackingTopic::from_name(name_of(topic)).is_some_and(|it| it.is_private));

        let leaders: Vec<Broker> = metadata.brokers.iter().map(Broker::from).collect();
        let requests = leaders.iter().map(|leader| deadline.run(client.open_transactions_at(leader, &metadata)));

        let mut found = InPartitions::default();
        let mut denied = 0;
        for (leader, result) in leaders.iter().zip(join_all(requests).await) {
            let failure = match result {
                Ok(response) => {
                    found.open.extend(response.open);
                    let mut errors = response.errors;
                    denied +=
                        errors.extract_if(.., |it| it.code() == Some(ErrorCode::TopicAuthorizationFailed)).count();
                    found.is_retriable |= errors.iter().any(|error| error.code().is_some_and(is_retriable));
                    errors.into_iter().next().map(Error::from)
                }
                Err(error) => Some(error),
            };
            found.errors.extend(failure.map(|error| missing("partitions", leader, &error)));
        }

        let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        let offline = partitions.filter(|partition| partition.leader_id.0 < 0).count();
        found.offline = unchecked(offline, "they have no leader", REMEDY);
        found.denied = unchecked(denied, "this user may not read them", "Repeat this with Read on the topics.");
        Ok(found)
    }
}

fn unchecked(count: usize, cause: &str, remedy: &str) -> Option<Error> {
    let what = format!("hanging transactions in {count} partition(s) are unknown: {cause}");
    (count > 0).then(|| Error::failed(what, remedy))
}

pub(super) fn missing(of: &str, broker: &Broker, cause: &Error) -> Error {
    let what = format!("the transactions in the {of} of broker {} are unknown: {}", broker.id, cause.what());
    Error::failed(what, REMEDY)
}
