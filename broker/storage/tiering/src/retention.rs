//! Applies `retention.ms` and `retention.bytes` to the records that are only in the bucket, batch by batch.

use millrace_replica::Partition;

use crate::cursor::Cursor;
use crate::error::TieringError;
use crate::format::BLOCK;
use crate::objects::Objects;

/// The prefix of a partition that may be deleted, as far as it is known.
struct Scan {
    new_start: i64,
    /// Bytes above `retention.bytes`, with those below the log start offset. Negative without that limit.
    excess_bytes: i64,
    expired_before_ms: i64,
}

impl Scan {
    /// False if some of the batches must stay, and therefore everything after them.
    fn try_delete(&mut self, end: i64, bytes: u64, newest_ms: i64) -> bool {
        let excess_bytes = self.excess_bytes.saturating_sub_unsigned(bytes);
        if end > self.new_start && excess_bytes < 0 && newest_ms >= self.expired_before_ms {
            return false;
        }

        self.excess_bytes = excess_bytes;
        self.new_start = self.new_start.max(end);
        true
    }

    async fn run(&mut self, objects: &Objects, mut cursor: Cursor) -> Result<(), TieringError> {
        while let Some(entry) = cursor.next_entry(i64::MIN) {
            if self.try_delete(entry.end, entry.bytes, entry.newest_ms) {
                continue;
            }
            if entry.start >= self.new_start && entry.first_ms >= self.expired_before_ms && self.excess_bytes <= 0 {
                break;
            }
            if entry.level != BLOCK {
                cursor.open(objects, entry).await?;
                continue;
            }

            for batch in objects.block(entry.location).await?.batches() {
                let time_ms = if batch.max_timestamp() >= 0 { batch.max_timestamp() } else { entry.newest_ms };
                if !self.try_delete(batch.last_offset() + 1, batch.bytes().len() as u64, time_ms) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

/// Whether this broker leads the partition, and needs the bucket for its retention.
pub fn needs_bucket(partition: &Partition) -> bool {
    partition.is_leader()
        && partition.log_start_offset() < partition.local_start_offset()
        && !partition.retention().is_unlimited()
}

/// After an error, it still deletes what it has found. `now_ms` is wall-clock time. Blocks on disk.
pub async fn apply(objects: &Objects, partition: &Partition, now_ms: i64) -> Result<(), TieringError> {
    let Some(head) = partition.log().remote_head() else { return Ok(()) };
    let retention = partition.retention();
    let root = objects.root(head.root).await?;

    let mut excess_bytes = -1;
    if retention.bytes >= 0 {
        let uploaded: u64 = root.entries.iter().map(|entry| entry.bytes).sum();
        let pending = partition.log().bytes_between(head.end, partition.log_end_offset())?;
        excess_bytes = (uploaded + pending).cast_signed() - retention.bytes;
    }
    let expired_before_ms = if retention.ms >= 0 { now_ms.saturating_sub(retention.ms) } else { i64::MIN };

    let mut scan = Scan { new_start: head.start, excess_bytes, expired_before_ms };
    let scanned = scan.run(objects, Cursor::new(&root.entries)).await;
    // The settings may have changed while the bucket was slow.
    if scan.new_start > head.start && partition.is_leader() && partition.retention() == retention {
        partition.advance_start(scan.new_start)?;
    }
    scanned
}
