//! Selects the batches of a read from consecutive blocks.

use millrace_metadata::tiering::Location;
use millrace_replica::RemoteBatches;
use millrace_store::ReadSpec;

use crate::cursor::Cursor;
use crate::error::TieringError;
use crate::format::Block;
use crate::objects::Objects;

pub(super) struct Selection {
    spec: ReadSpec,
    bytes: usize,
    /// The offset that follows the selected batches.
    pub next: i64,
    pub found: RemoteBatches,
}

impl Selection {
    pub fn new(spec: ReadSpec) -> Selection {
        Selection { spec, bytes: 0, next: spec.from, found: RemoteBatches::default() }
    }

    /// Returns whether the read has taken the block's last batch.
    pub fn add(&mut self, block: &Block) -> bool {
        let from = self.next;
        let mut is_consumed = true;

        for batch in block.batches_from(from) {
            let size = batch.bytes().len();
            let fits = self.bytes + size <= self.spec.max_bytes || (self.spec.at_least_one && self.bytes == 0);
            if !fits || batch.last_offset() >= self.spec.until {
                is_consumed = false;
                break;
            }
            self.bytes += size;
            self.next = batch.last_offset() + 1;
            self.found.batches.push(block.share(batch));
        }

        let aborted = &mut self.found.aborted;
        let continued = aborted.len();
        for txn in block.aborted.iter().filter(|txn| txn.marker_offset >= from && txn.first_offset < self.next) {
            // A transaction that spans blocks is listed in each.
            let earlier = &mut aborted[..if txn.first_offset < from { continued } else { 0 }];
            match earlier.iter_mut().find(|it| it.first_offset == txn.first_offset && it.producer_id == txn.producer_id)
            {
                Some(earlier) => earlier.marker_offset = txn.marker_offset,
                None if self.next > from => aborted.push(*txn),
                None => {}
            }
        }
        is_consumed
    }

    pub fn is_complete(&self) -> bool {
        self.next >= self.spec.until || (self.bytes > 0 && self.bytes >= self.spec.max_bytes)
    }
}

/// Reads from the manifest `root`, without a block cache.
pub async fn read_batches(
    objects: &Objects,
    root: Option<Location>,
    spec: ReadSpec,
) -> Result<RemoteBatches, TieringError> {
    let mut cursor = Cursor::at_root(objects, root).await?;
    let mut selection = Selection::new(spec);

    while !selection.is_complete()
        && let Some(entry) = cursor.next_block(objects, selection.next).await?
        && selection.add(&objects.block(entry.location).await?)
    {}
    Ok(selection.found)
}
