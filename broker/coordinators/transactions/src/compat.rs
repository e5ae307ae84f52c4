//! The paths and signatures of earlier releases.

use millrace_metadata::ErrorCode;

use crate::{EndRequest, ProducerEpoch, TransactionCoordinator};

type Result<T> = std::result::Result<T, ErrorCode>;

#[doc(hidden)]
impl TransactionCoordinator {
    pub async fn end<F: Future<Output = Result<i64>>>(
        &self,
        id: &str,
        producer: ProducerEpoch,
        (commit, epoch_per_txn): (bool, bool),
        new_id: impl Fn() -> F,
    ) -> Result<ProducerEpoch> {
        self.end_transaction(id, EndRequest { producer, commit, epoch_per_txn }, new_id).await
    }
}
