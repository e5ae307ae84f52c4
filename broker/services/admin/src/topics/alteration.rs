//! Adds partitions to a topic and changes its settings.

use millrace_client::{Client, SERVER_TIMEOUT_MS, topic_name};
use millrace_metadata::{ConfigResource, ResourceKind};
use millrace_wire::messages::CreatePartitionsRequest;
use millrace_wire::messages::create_partitions_request::CreatePartitionsTopic;

use crate::config_losses::losses;
use crate::configs::{self, Changes};
use crate::error::{Error, check};

pub struct Alteration<'a> {
    pub topic: &'a str,
    /// The new partition count.
    pub partitions: Option<i32>,
    pub changes: &'a Changes,
}

impl Alteration<'_> {
    /// `dry_run` only validates.
    pub async fn apply(&self, client: &Client, dry_run: bool) -> Result<(), Error> {
        let changes = self.changes;
        if let Some(count) = self.partitions {
            grow(client, self.topic, count, dry_run).await?;
        }
        if changes.is_empty() {
            Ok(())
        } else {
            configs::alter(client, ResourceKind::Topic, self.topic, changes, dry_run).await
        }
    }

    /// Describes the data that the new settings would delete.
    pub async fn losses(&self, client: &Client) -> Result<Vec<String>, Error> {
        losses(client, &ConfigResource::new(ResourceKind::Topic, self.topic), self.changes).await
    }
}

async fn grow(client: &Client, topic: &str, count: i32, dry_run: bool) -> Result<(), Error> {
    let wanted = CreatePartitionsTopic::default().with_name(topic_name(topic)).with_count(count).with_assignments(None);
    let request = CreatePartitionsRequest::default()
        .with_topics(vec![wanted])
        .with_timeout_ms(SERVER_TIMEOUT_MS)
        .with_validate_only(dry_run);
    let response = client.mutate(&request).await?;
    let mut results = response.results.iter();
    results.try_for_each(|reported| {
        check(&format!("topic {topic}"), reported.error_code, reported.error_message.as_deref())
    })
}
