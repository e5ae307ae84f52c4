//! Asks the cluster about the user's rights on a topic name that exists only in ACLs, as those of delivery streams and
//! video streams do. A broker admits that there is no such topic only to a user who has the right.

use std::collections::BTreeSet;
use std::time::Duration;

use millrace_admin::error::Error;
use millrace_client::leader::{Leader, Read};
use millrace_client::{Client, name_of};
use millrace_metadata::ErrorCode;

/// Those of `names` that the user may describe.
pub async fn describable(client: &Client, names: &[String]) -> Result<BTreeSet<String>, Error> {
    let is_allowed = |code| [ErrorCode::None.code(), ErrorCode::UnknownTopicOrPartition.code()].contains(&code);
    let topics = client.metadata(Some(names)).await?.topics;
    Ok(topics.iter().filter(|topic| is_allowed(topic.error_code)).map(|topic| name_of(topic).to_owned()).collect())
}

pub async fn require_read(client: &Client, name: &str) -> Result<(), Error> {
    let connection = client.any_broker().await?;
    let leader = Leader { connection: &connection, topic: name, partition: 0, epoch: -1 };
    match leader.fetch(Read { from: 0, max_bytes: 1, wait: Duration::ZERO }).await {
        Err(error) if error.code() != Some(ErrorCode::UnknownTopicOrPartition) => Err(error.into()),
        Ok(_) | Err(_) => Ok(()),
    }
}
