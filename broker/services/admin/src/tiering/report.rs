//! What the brokers report about their bucket.

use std::collections::BTreeMap;

use futures::future::join_all;
use millrace_client::{Broker, Client};
use millrace_wire::extensions::{DescribeTieringResponse, TieredReplica};

use crate::deadline::Deadline;
use crate::error::Error;

#[derive(Debug, Default)]
pub struct TieringReport {
    /// By broker id. Apache Kafka and older releases report nothing.
    pub brokers: BTreeMap<i32, DescribeTieringResponse>,
    /// Of the brokers that did not respond.
    pub errors: Vec<Error>,
}

impl TieringReport {
    /// Queries the brokers concurrently. No `topics` means all that the user may describe.
    pub async fn fetch(client: &Client, brokers: &[Broker], topics: &[String], deadline: Deadline) -> TieringReport {
        let queries = brokers.iter().map(|broker| deadline.run(client.describe_tiering(broker, topics)));
        let mut report = TieringReport::default();

        for (broker, result) in brokers.iter().zip(join_all(queries).await) {
            match result {
                Ok(response) => report.brokers.extend(response.map(|response| (broker.id, response))),
                Err(error) => report.errors.push(error),
            }
        }
        report
    }

    /// Whether a broker has a bucket or a replica of a tiered topic.
    pub fn is_in_use(&self) -> bool {
        self.brokers.values().any(|broker| broker.is_enabled || !broker.replicas.is_empty())
    }

    /// Each with its broker.
    pub fn replicas(&self) -> impl Iterator<Item = (i32, &TieredReplica)> {
        self.brokers.iter().flat_map(|(id, broker)| broker.replicas.iter().map(|replica| (*id, replica)))
    }
}
