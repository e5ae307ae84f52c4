//! Applies `retention.ms` and `retention.bytes` to the records that are only in the bucket, batch by batch.

use millrace_metadata::config::Retention;
use millrace_metadata::tiering::RemoteHead;
use millrace_replica::Partition;

use crate::cursor::Cursor;
use crate::error::TieringError;
use crate::format::BLOCK;
use crate::objects::Objects;

/// The prefix of a partition that may be deleted, as far as it is known.
struct Scan {
    new_start: i64,
    kept_bytes: u64,
    /// Bytes above `retention.bytes`, with those below the log start offset. Negative without that limit.
    excess_bytes: i64,
    expired_before_ms: i64,
}

impl Scan {
    /// `bytes` is the size of the partition. `now_ms` is wall-clock time.
    fn new(start: i64, bytes: u64, retention: Retention, now_ms: i64) -> Scan {
        Scan {
            new_start: start,
            kept_bytes: bytes,
            excess_bytes: if retention.bytes >= 0 { bytes.cast_signed() - retention.bytes } else { -1 },
            expired_before_ms: if retention.ms >= 0 { now_ms.saturating_sub(retention.ms) } else { i64::MIN },
        }
    }

    /// False if some of the batches must stay, and therefore everything after them.
    fn try_delete(&mut self, end: i64, bytes: u64, newest_ms: i64) -> bool {
        let excess_bytes = self.excess_bytes.saturating_sub_unsigned(bytes);
        if end > self.new_start && excess_bytes < 0 && newest_ms >= self.expired_before_ms {
            return false;
        }

        self.excess_bytes = excess_bytes;
        self.kept_bytes = self.kept_bytes.saturating_sub(bytes);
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

            // As on a disk, a batch without a timestamp expires with the next one that has one.
            let block = objects.block(entry.location).await?;
            let mut timed = block.batches().filter(|batch| batch.max_timestamp() >= 0).peekable();
            for batch in block.batches() {
                timed.next_if(|earlier| earlier.base_offset() < batch.base_offset());
                let time_ms = timed.peek().map_or(entry.newest_ms, |timed| timed.max_timestamp());
                if !self.try_delete(batch.last_offset() + 1, batch.bytes().len() as u64, time_ms) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

/// The first uploaded offset that `retention` keeps, or an earlier one if an object cannot be read.
pub(crate) async fn retained_from(objects: &Objects, head: &RemoteHead, retention: Retention, now_ms: i64) -> i64 {
    let mut scan = Scan::new(head.start, head.bytes, retention, now_ms);
    if let Ok(cursor) = Cursor::at_root(objects, head.root).await {
        drop(scan.run(objects, cursor).await);
    }
    scan.new_start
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

    let mut bytes = root.entries.iter().map(|entry| entry.bytes).sum();
    let is_copied = partition.is_copied(head.start);
    if retention.bytes >= 0 || is_copied {
        bytes += partition.log().bytes_between(head.end, partition.log_end_offset())?;
    }

    let mut scan = Scan::new(head.start, bytes, retention, now_ms);
    let mut scanned = scan.run(objects, Cursor::new(&root.entries)).await;
    if is_copied && scan.new_start > head.start {
        for retention in partition.copied_retentions(scan.kept_bytes) {
            scan = Scan::new(head.start, bytes, retention, now_ms);
            scanned = scanned.and(scan.run(objects, Cursor::new(&root.entries)).await);
            if scan.new_start == head.start || !partition.is_copied(scan.new_start) {
                break;
            }
        }
    }
    // The settings may have changed while the bucket was slow.
    if scan.new_start > head.start && partition.is_leader() && partition.retention() == retention {
        partition.expire_below(scan.new_start)?;
    }
    scanned
}
