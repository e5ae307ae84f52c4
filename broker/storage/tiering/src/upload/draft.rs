//! A manifest that is being written, and the appending of a log's batches to it.

use std::ops::Range;

use millrace_log::{PartitionLog, RemoteState};
use millrace_metadata::tiering::RemoteHead;
use millrace_records::BatchView;

use super::local;
use super::writer::Writer;
use crate::error::TieringError;

/// Bytes per read of the log.
const READ_BYTES: usize = 1 << 20;

pub struct Draft<'a> {
    pub writer: Writer<'a>,
    /// The state and the end after the writer's last batch.
    pub state: RemoteState,
    pub head: RemoteHead,
}

impl Draft<'_> {
    /// Appends about `max_bytes` from the start of `offsets`. `now_ms` is wall-clock time. Blocks on disk.
    pub async fn append(
        &mut self,
        log: &PartitionLog,
        offsets: Range<i64>,
        max_bytes: u64,
        now_ms: i64,
    ) -> Result<(), TieringError> {
        let read_bytes = READ_BYTES.min(self.writer.settings().block_bytes);
        let mut from = offsets.start;
        let mut bytes = 0;

        while from < offsets.end && bytes < max_bytes {
            let read = local::read(log, from..offsets.end, read_bytes)?;
            if read.batches.is_empty() {
                break;
            }

            self.writer.add_aborted(read.aborted);
            for batch_bytes in read.batches {
                let batch = BatchView::new(&batch_bytes).ok_or(TieringError::Interrupted)?;
                self.state.apply(batch);
                self.head.end = batch.last_offset() + 1;
                self.head.last_epoch = batch.leader_epoch();
                bytes += batch_bytes.len() as u64;
                self.writer.push(batch_bytes, now_ms).await?;
            }
            from = self.head.end;
        }
        Ok(())
    }
}
