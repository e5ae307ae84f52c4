//! Finds the producers whose open transactions block `read_committed` consumers.

use std::collections::BTreeMap;

use millrace_client::{Broker, Client};

use super::finding::{Finding, Severity};
use crate::error::Error;
use crate::text::some;
use crate::timestamp::now_ms;
use crate::transactions::OPEN_STATES;

/// A transaction gets a note, and then a warning, once it has been open this long.
const NOTE_MS: i64 = 2_000;
const WARNING_MS: i64 = 300_000;
/// Kafka's default `transaction.max.timeout.ms`. A coordinator would have ended an older transaction.
const HANGING_MS: i64 = 900_000;

pub async fn check(client: &Client, brokers: &[Broker]) -> Result<Vec<Finding>, Error> {
    // Listing before and after covers a transaction that begins or ends in between.
    let mut known = client.list_transactions(brokers, &OPEN_STATES).await?;
    let mut by_producer: BTreeMap<i64, Vec<_>> = BTreeMap::new();
    for open in client.open_transactions(None).await? {
        by_producer.entry(open.producer.producer_id.0).or_default().push(open);
    }
    if !by_producer.is_empty() {
        known.extend(client.list_transactions(brokers, &OPEN_STATES).await?);
    }

    let mut findings = Vec::new();
    for (producer, open) in by_producer {
        let blocked = some(open.iter().map(|open| {
            format!("{}-{} at offset {}", open.partition.0, open.partition.1, open.producer.current_txn_start_offset)
        }));
        let Some(txn) = known.iter().find(|txn| txn.producer_id == producer) else {
            if open.iter().all(|open| now_ms() - open.producer.last_timestamp > HANGING_MS) {
                let what =
                    format!("producer {producer} blocks {blocked} with a transaction that no coordinator reports");
                findings.push(Finding::new(
                    Severity::Problem,
                    what,
                    format!("Run `millrace txn abort --producer {producer}`."),
                ));
            }
            continue;
        };
        let Some(coordinator) = brokers.iter().find(|broker| broker.id == txn.coordinator) else { continue };

        let described = client.describe_transaction(coordinator, &txn.id).await?;
        let age_ms = now_ms() - described.transaction_start_time_ms;
        if age_ms >= NOTE_MS {
            let severity = if age_ms >= WARNING_MS { Severity::Warning } else { Severity::Note };
            let what = format!(
                "producer {producer} (transactional id {}) has blocked {blocked} for {} s",
                txn.id,
                age_ms / 1000
            );

            let remedy = match &*described.transaction_state {
                "Ongoing" => {
                    "read_committed consumers wait until it ends or times out. `millrace txn abort` ends it now."
                        .to_owned()
                }
                _ => format!(
                    "It has ended, but its markers are not written. The log of broker {} has the cause.",
                    coordinator.id
                ),
            };

            findings.push(Finding::new(severity, what, remedy));
        }
    }

    Ok(findings)
}
