//! Long-running operations that the cluster executes itself. Apache Kafka has none.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use millrace_client::{Broker, Client};
use millrace_metadata::operation::AUTO_REBALANCE;
use millrace_wire::extensions::{
    AlterOperationsRequest, DescribeOperationsRequest, DescribeOperationsResponse, OperationDescription, OperationStep,
    PartitionPlacement, operation_action,
};
use serde::Serialize;

use crate::error::{Error, Exit, check};
use crate::placement::Placement;
use crate::text::duration;
use crate::timestamp::now_ms;

/// The kind of operation that rolls out a configuration.
const APPLY: &str = "apply";
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, Clone, Serialize)]
pub struct Operation {
    pub id: i64,
    /// apply, drain or rebalance.
    pub kind: String,
    /// A revision (production:3), a broker (3), a directory (3:/data) or a partition count. Null for no configuration.
    pub target: Option<String>,
    /// planned, running, paused, cancelling, rolling back, done, cancelled or failed.
    pub state: String,
    /// The completed share of its brokers or partitions.
    pub percent: i8,
    /// Bytes left to copy. Null if nothing is copied, and in lists.
    pub left_bytes: Option<u64>,
    /// The estimated end. Null if unknown, and in lists for operations that copy replicas.
    pub expected_end_ms: Option<i64>,
    /// Why the operation is stalled.
    pub waits_for: Option<String>,
    /// Why it failed.
    pub reason: Option<String>,
    pub requester: String,
    pub created_ms: i64,
    pub begun_ms: Option<i64>,
    pub ended_ms: Option<i64>,
    pub steps: Vec<Step>,
    /// Partitions still to move between brokers. Filled only when describing a single operation.
    #[serde(skip)]
    pub left: Vec<Placement>,
}

/// One broker's part in an operation.
#[derive(Debug, Clone, Serialize)]
pub struct Step {
    pub broker: i32,
    pub state: String,
    pub since_ms: i64,
}

impl From<OperationDescription> for Operation {
    fn from(reported: OperationDescription) -> Operation {
        let placed = |p: PartitionPlacement| Placement { topic: p.topic, partition: p.partition, replicas: p.replicas };
        let step = |s: OperationStep| Step { broker: s.broker, state: s.state, since_ms: s.since_ms };
        Operation {
            expected_end_ms: expected_end(&reported, now_ms()),
            id: reported.id,
            kind: reported.kind,
            target: reported.target,
            state: reported.state,
            percent: reported.percent,
            left_bytes: None,
            waits_for: reported.waits_for,
            reason: reported.reason,
            requester: reported.requester,
            created_ms: reported.created_ms,
            begun_ms: Some(reported.begun_ms).filter(|ms| *ms > 0),
            ended_ms: Some(reported.ended_ms).filter(|ms| *ms > 0),
            steps: reported.steps.into_iter().map(step).collect(),
            left: reported.left.into_iter().map(placed).collect(),
        }
    }
}

/// The replica count is a poor basis for estimating copy time.
fn expected_end(reported: &OperationDescription, now_ms: i64) -> Option<i64> {
    let took = now_ms - reported.begun_ms;
    let percent = i64::from(reported.percent);
    let known = reported.kind == APPLY
        && reported.state == "running"
        && reported.waits_for.is_none()
        && percent > 0
        && took > 0;
    known.then(|| reported.begun_ms + took * 100 / percent)
}

impl Operation {
    /// A human-readable description.
    pub fn what(&self) -> String {
        match (&*self.kind, self.target.as_deref()) {
            ("drain", Some(holder)) => format!("drain broker {holder}"),
            ("rebalance", Some(partitions)) if self.requester == AUTO_REBALANCE => {
                format!("rebalance {partitions} partition(s) automatically")
            }
            ("rebalance", Some(partitions)) => format!("rebalance {partitions} partition(s)"),
            (kind, target) => format!("{kind} {}", target.unwrap_or("no configuration")),
        }
    }

    /// Whether the operation copies replicas, so that progress is measured in bytes.
    pub fn copies(&self) -> bool {
        self.kind != APPLY
    }

    /// The broker and directory being drained.
    pub fn directory(&self) -> Option<(i32, &str)> {
        let (broker, path) = self.target.as_deref().filter(|_| self.kind == "drain")?.split_once(':')?;
        Some((broker.parse().ok()?, path))
    }

    pub fn is_over(&self) -> bool {
        self.ended_ms.is_some()
    }

    /// The estimated remaining time.
    pub fn remaining(&self) -> Option<String> {
        Some(duration(self.expected_end_ms? - now_ms()))
    }
}

async fn describe(client: &Client, id: Option<i64>) -> Result<DescribeOperationsResponse, Error> {
    let response = client.send(&DescribeOperationsRequest { id: id.unwrap_or_default() }).await?;
    let subject = id.map_or_else(|| "operations".to_owned(), |id| format!("operation {id}"));
    check(&subject, response.error_code, response.error_message.as_deref())?;
    Ok(response)
}

/// Fetches one operation, or all.
pub async fn operations(client: &Client, id: Option<i64>) -> Result<Vec<Operation>, Error> {
    let response = describe(client, id).await.map_err(unknown)?;
    Ok(response.operations.into_iter().map(Operation::from).collect())
}

/// Whether the cluster supports operations. An authorization error is left to the next request.
pub async fn exist(client: &Client) -> Result<bool, Error> {
    match describe(client, None).await {
        Err(error) if error.is_unsupported() => Ok(false),
        Err(error) if error.exit() != Exit::NotPermitted => Err(error),
        _ => Ok(true),
    }
}

/// Brokers that accept no new replicas. Empty on Apache Kafka, or if the user is not authorized.
pub async fn drained(client: &Client) -> Result<BTreeSet<i32>, Error> {
    match describe(client, None).await {
        Ok(response) => Ok(response.drained.into_iter().collect()),
        Err(error) if error.is_unsupported() || error.exit() == Exit::NotPermitted => Ok(BTreeSet::new()),
        Err(error) => Err(error),
    }
}

/// Adds a remedy if the broker does not support configurations and operations.
pub fn unknown(error: impl Into<Error>) -> Error {
    match error.into() {
        error @ Error::Call(_) if error.is_unsupported() => no_operations(),
        error => error,
    }
}

/// The error for a cluster without operations.
pub fn no_operations() -> Error {
    Error::failed(
        "this cluster does not support configurations and operations",
        "Apache Kafka lacks them. In Millrace, upgrade every node to a version that supports them.",
    )
}

/// Submits or changes an operation and returns its ID.
///
/// # Errors
/// [`Error::is_unsupported`] is true if the cluster has no operations.
pub async fn alter(client: &Client, request: &AlterOperationsRequest) -> Result<i64, Error> {
    let response = match &request.directory {
        None => client.mutate(request).await?,
        // Only the broker knows its own directories.
        Some(_) => client.mutate_at(running(&client.brokers().await?, request.number)?, request).await?,
    };

    let subject = match request.action {
        operation_action::APPLY => format!("configuration {}:{}", request.configuration, request.number),
        operation_action::ROLL_BACK => "configuration".to_owned(),
        operation_action::DRAIN | operation_action::UNDRAIN => format!("broker {}", request.number),
        operation_action::REBALANCE => "plan".to_owned(),
        _ => format!("operation {}", request.number),
    };

    check(&subject, response.error_code, response.error_message.as_deref())?;
    if request.directory.is_some() && request.action == operation_action::DRAIN && !request.validate_only {
        wait_until_known(client, response.id).await?;
    }
    Ok(response.id)
}

/// Waits until the client's broker knows an operation that another broker has submitted.
async fn wait_until_known(client: &Client, id: i64) -> Result<(), Error> {
    let begun = Instant::now();
    // The next request handles any error.
    while describe(client, None).await.is_ok_and(|known| known.operations.iter().all(|operation| operation.id < id)) {
        if begun.elapsed() > client.config().request_timeout {
            let what =
                format!("operation {id} was submitted, but the connected broker's metadata does not have it yet");
            return Err(Error::failed(what, format!("Run `millrace operation describe {id}` against another broker.")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Finds a broker among the running ones.
pub fn running(brokers: &[Broker], id: i64) -> Result<&Broker, Error> {
    let remedy = "Run `millrace broker list` to see the running brokers.";
    let found = brokers.iter().find(|broker| i64::from(broker.id) == id);
    found.ok_or_else(|| Error::failed(format!("broker {id} is not available"), remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expected_end_is_shown_when_predictable() {
        let reported = |state: &str, percent| OperationDescription {
            kind: APPLY.to_owned(),
            state: state.to_owned(),
            percent,
            begun_ms: 1_000,
            ..OperationDescription::default()
        };
        assert_eq!(expected_end(&reported("running", 25), 2_000), Some(5_000));
        assert_eq!(expected_end(&reported("running", 0), 2_000), None);
        assert_eq!(expected_end(&reported("paused", 25), 2_000), None);
        let waits = OperationDescription { waits_for: Some("broker 3".to_owned()), ..reported("running", 25) };
        assert_eq!(expected_end(&waits, 2_000), None);
    }
}
