//! What the handlers of the transaction APIs share.

use millrace_metadata::ErrorCode;
use millrace_transactions::{Partitions, ProducerEpoch, STALE_CONNECTION, TransactionCoordinator};
use millrace_wire::messages::ProducerId;

use crate::Cx;

pub fn producer(id: ProducerId, epoch: i16) -> ProducerEpoch {
    ProducerEpoch { id: id.0, epoch }
}

pub fn one_partition(topic: &str, index: i32) -> Partitions {
    Partitions::from([(topic.to_owned(), [index].into())])
}

/// The coordinator's handle for this connection. Clients that name their software (KIP-511) retry after
/// [`reconnect_if_stale`], and so does aiokafka, which sends version 0. KafkaJS does not, so it has no late requests.
pub fn for_connection(cx: &Cx, coordinator: &TransactionCoordinator) -> TransactionCoordinator {
    let handle = coordinator.for_connection(cx.conn.accepted);
    if cx.conn.software().is_some() || cx.version() == 0 { handle } else { handle.without_retries() }
}

/// Makes a client whose connection was refused as stale retry on a new one. Other errors pass unchanged.
pub fn reconnect_if_stale(cx: &Cx, error: ErrorCode) -> ErrorCode {
    if error != STALE_CONNECTION {
        return error;
    }
    cx.conn.redirect();
    ErrorCode::CoordinatorLoadInProgress
}

/// Replaces PRODUCER_FENCED in versions below `first_with_fenced`, whose clients do not know it (KIP-588).
pub fn for_version(error: ErrorCode, version: i16, first_with_fenced: i16) -> ErrorCode {
    match error {
        ErrorCode::ProducerFenced if version < first_with_fenced => ErrorCode::InvalidProducerEpoch,
        error => error,
    }
}

/// The error for a write that the transaction coordinator did not confirm. `retriable` replaces the errors that would
/// make the client look for a coordinator. Clients before KIP-890 do not know TRANSACTION_ABORTABLE.
pub fn verification_error(error: ErrorCode, knows_abortable: bool, retriable: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::ConcurrentTransactions
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => retriable,
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if !knows_abortable => ErrorCode::InvalidTxnState,
        // The coordinator denied this broker, not the client.
        ErrorCode::ClusterAuthorizationFailed => ErrorCode::InvalidTxnState,
        error => error,
    }
}
