//! Asks a transaction's coordinator before its first write to a partition (KIP-890; `AddPartitionsToTxnManager.java`).
//! Without this, a late write would begin a transaction that no marker ever ends.

use std::collections::BTreeMap;

use millrace_client::Error;
use millrace_client::inter_broker::{TxnWriter, add_partitions_to_txn};
use millrace_metadata::ErrorCode;
use millrace_transactions::{Partitions, ProducerEpoch};

use crate::Broker;
use crate::peers::Lane;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The client has added the partitions itself.
    Verify,
    /// The write adds them, as in transaction version 2.
    Add,
}

/// The partitions that may not be written, each with its cause.
pub type Refused = BTreeMap<(String, i32), ErrorCode>;

/// Asks this broker's coordinator.
///
/// # Errors
/// The whole request was refused.
pub async fn ask_local(
    broker: &Broker,
    id: &str,
    producer: ProducerEpoch,
    partitions: &Partitions,
    mode: Mode,
) -> Result<Refused, ErrorCode> {
    Ok(match mode {
        Mode::Add => {
            broker.coordinators.transactions.add(id, producer, partitions, true).await.map(|()| Refused::new())?
        }
        Mode::Verify => {
            let missing = broker.coordinators.transactions.verify(id, producer, partitions).await?;
            missing.into_iter().map(|partition| (partition, ErrorCode::TransactionAbortable)).collect()
        }
    })
}

/// Asks the coordinator, wherever it is.
///
/// # Errors
/// The whole request was refused. `COORDINATOR_NOT_AVAILABLE` if there was no response.
pub async fn ask(
    broker: &Broker,
    id: &str,
    producer: ProducerEpoch,
    partitions: &Partitions,
    mode: Mode,
) -> Result<Refused, ErrorCode> {
    if mode == Mode::Verify && !broker.config.current().transactions.verify_partitions {
        return Ok(Refused::new());
    }

    let coordinator = broker
        .coordinators
        .transactions
        .verifier(id, producer.id, &broker.image())
        .ok_or(ErrorCode::CoordinatorNotAvailable)?;
    if coordinator == broker.node_id {
        return ask_local(broker, id, producer, partitions, mode).await;
    }

    let sent = broker.send_to_peer(coordinator, Lane::Verification, |peer| async move {
        let writer = TxnWriter { transactional_id: id, producer_id: producer.id, producer_epoch: producer.epoch };
        match add_partitions_to_txn(&peer, writer, partitions, &broker.image(), mode == Mode::Verify).await {
            Err(Error::Api { code: ErrorCode::ClusterAuthorizationFailed, .. }) => Ok(None),
            other => other.map(Some),
        }
    });

    let response =
        sent.await.inspect_err(|error| tracing::debug!(coordinator, %error, "failed to verify a transaction"));
    let Some(codes) = response.map_err(|_| ErrorCode::CoordinatorNotAvailable)? else {
        tracing::warn!(coordinator, "failed to verify a transaction: this broker's principal needs ClusterAction");
        return Err(ErrorCode::ClusterAuthorizationFailed);
    };

    let asked = partitions.iter().flat_map(|(topic, indexes)| indexes.iter().map(|index| (topic.clone(), *index)));
    let refused = asked.filter_map(|partition| match codes.get(&partition) {
        Some(ErrorCode::None) => None,
        // The coordinator's metadata differs from this broker's.
        None | Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::OperationNotAttempted) => {
            Some((partition, ErrorCode::CoordinatorNotAvailable))
        }
        Some(error) => Some((partition, *error)),
    });

    Ok(refused.collect())
}
