//! Lets the responses that return the same very large batch share its memory.
//!
//! A fetch returns its first batch even when the response memory is full, so each stalled consumer would hold a copy.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::api::ReadChunk;
use crate::rows::{ExtentRow, FileId};

/// Smaller batches fit into the least that a fetch may return anyway.
const MIN_BYTES: u32 = 256 << 10;
/// At this many entries, those that no response holds are dropped. If all are held, further batches are not shared.
const MAX_ENTRIES: usize = 256;

/// By file and position. Keeps no batch alive.
#[derive(Default)]
pub(super) struct SharedBatches(Mutex<HashMap<(FileId, u64), Weak<Bytes>>>);

struct Shared(Arc<Bytes>);

impl AsRef<[u8]> for Shared {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl SharedBatches {
    /// Adds the batches of `row` to `chunk` with `read`, unless it is one very large batch that a response holds.
    pub(super) fn read<E>(
        &self,
        row: &ExtentRow,
        chunk: &mut ReadChunk,
        read: impl FnOnce(&mut ReadChunk) -> Result<(), E>,
    ) -> Result<(), E> {
        let key = match (row.batches.as_slice(), &row.places) {
            ([batch], Some(places)) if batch.size >= MIN_BYTES => (row.file_id(), places.of_batches[0].slot.position()),
            _ => return read(chunk),
        };

        let held = self.0.lock().get(&key).and_then(Weak::upgrade);
        let batch = match held {
            Some(batch) => batch,
            None => {
                let mut own = ReadChunk::default();
                read(&mut own)?;
                self.insert(key, own.batches.swap_remove(0))
            }
        };

        chunk.bytes += batch.len();
        chunk.batches.push(Bytes::from_owner(Shared(batch)));
        Ok(())
    }

    /// Returns the copy of a concurrent read instead, if there is one.
    fn insert(&self, key: (FileId, u64), batch: Bytes) -> Arc<Bytes> {
        let mut batches = self.0.lock();
        if let Some(held) = batches.get(&key).and_then(Weak::upgrade) {
            return held;
        }
        if batches.len() >= MAX_ENTRIES {
            batches.retain(|_, batch| batch.strong_count() > 0);
        }

        let batch = Arc::new(batch);
        if batches.len() < MAX_ENTRIES {
            batches.insert(key, Arc::downgrade(&batch));
        }
        batch
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{BatchMeta, RetentionClass};
    use crate::rows::{BucketId, Place, Places, Slot};

    /// Reads the batch at `position`. A read from the file returns bytes of value `fill`.
    fn read(shared: &SharedBatches, position: u64, size: u32, fill: u8) -> Bytes {
        let place = Place { slot: Slot::new(position, position), checksum: 0, journal_copy: None };
        let row = ExtentRow {
            bucket: BucketId { class: RetentionClass::Week, number: 1 },
            file: 1,
            batches: vec![BatchMeta { base_offset: 0, last_offset: 0, leader_epoch: 0, max_timestamp: 0, size }],
            places: Some(Places { of_batches: vec![place], journal_bucket: None }),
        };

        let mut chunk = ReadChunk::default();
        let from_file = |chunk: &mut ReadChunk| {
            chunk.batches.push(vec![fill; size as usize].into());
            Ok::<_, ()>(())
        };
        shared.read(&row, &mut chunk, from_file).unwrap();
        chunk.batches.remove(0)
    }

    #[test]
    fn a_very_large_batch_is_shared_only_while_a_response_holds_it() {
        let shared = SharedBatches::default();
        let held = read(&shared, 0, MIN_BYTES, 1);
        assert_eq!(read(&shared, 0, MIN_BYTES, 2).as_ptr(), held.as_ptr());
        assert_eq!(read(&shared, 1 << 20, MIN_BYTES, 3)[0], 3);

        drop(held);
        assert_eq!(read(&shared, 0, MIN_BYTES, 4)[0], 4);

        let _small = read(&shared, 2 << 20, MIN_BYTES - 1, 5);
        assert_eq!(read(&shared, 2 << 20, MIN_BYTES - 1, 6)[0], 6);
    }
}
