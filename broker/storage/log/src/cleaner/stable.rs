//! Up to where transactions allow cleaning. A truncation can reopen a transaction whose marker is not replicated. If that
//! is then aborted, the values that it replaced must still exist.

use millrace_store::StoreError;

use crate::location::{LogVersion, TransactionScan};
use crate::partition_log::PartitionLog;
use crate::producer::Producers;
use crate::state::for_each_batch;

impl PartitionLog {
    /// The offset below which every transaction from `from` on has its marker below `high_watermark`. `None` if a
    /// truncation has unloaded the state. Blocks on disk.
    pub(super) fn stable_end(
        &self,
        version: LogVersion,
        from: i64,
        high_watermark: i64,
    ) -> Result<Option<i64>, StoreError> {
        self.load()?;
        let is_early = self.try_state(|state, _| state.transactions.may_be_stable_early(high_watermark));
        let Some((is_early, stable)) = is_early.zip(self.last_stable_offset(high_watermark)) else { return Ok(None) };

        let location = self.location();
        let mut stored = location.transaction_scan.lock();
        stored.take_if(|scan| !is_early || scan.version != version || scan.from != from || scan.end > high_watermark);
        if !is_early {
            return Ok(Some(stable));
        }

        // A restart has forgotten where those transactions begin. An open transaction or an outage of the bucket can keep
        // the high watermark below their markers for long, so each call reads only the new batches.
        let empty = || Box::new(TransactionScan { version, from, end: from, producers: Producers::default() });
        let scan = stored.get_or_insert_with(empty);
        for_each_batch(&*location.plog, scan.end, high_watermark, &mut |batch| {
            if batch.is_transactional() {
                scan.producers.apply(batch);
            }
            scan.end = batch.last_offset() + 1;
            Ok(())
        })?;

        Ok(Some(scan.producers.first_open_txn().map_or(stable, |open| open.min(stable))))
    }
}
