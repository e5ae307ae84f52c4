//! How far a restore from the bucket would reach.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use millrace_client::{Broker, Client};
use millrace_wire::extensions::{DescribeRestoreRequest, DescribeRestoreResponse};
use millrace_wire::messages::MetadataResponse;

use crate::deadline::Deadline;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Empty unless the broker that writes the snapshots has responded.
#[derive(Debug, Default)]
pub struct Restorable {
    /// The time of the snapshot that a restore would read, in ms since 1970.
    pub snapshot_ms: Option<i64>,
    ends: BTreeMap<(String, i32), i64>,
}

impl Restorable {
    /// Sends nothing without `topics`.
    pub async fn fetch(client: &Client, metadata: &MetadataResponse, topics: Vec<String>) -> Restorable {
        if topics.is_empty() {
            return Restorable::default();
        }

        let request = DescribeRestoreRequest { topics };
        let mut queries: FuturesUnordered<_> =
            metadata.brokers.iter().map(|broker| query(client, broker.into(), &request)).collect();

        while let Some(response) = queries.next().await {
            if let Some(response) = response.filter(|response| response.snapshot_ms >= 0) {
                let ends = response.partitions.into_iter().map(|it| ((it.topic, it.partition), it.end_offset));
                return Restorable { snapshot_ms: Some(response.snapshot_ms), ends: ends.collect() };
            }
        }
        Restorable::default()
    }

    /// One past the last restored offset.
    pub fn end(&self, topic: &str, partition: i32) -> Option<i64> {
        self.ends.get(&(topic.to_owned(), partition)).copied()
    }
}

async fn query(client: &Client, broker: Broker, request: &DescribeRestoreRequest) -> Option<DescribeRestoreResponse> {
    Deadline::after(TIMEOUT).run(client.broker(&broker).send(request)).await.ok()
}
