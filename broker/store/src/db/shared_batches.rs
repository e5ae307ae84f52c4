//! Lets the responses that return the same very large batch share its memory.
//!
//! A fetch returns its first batch even when the response memory is full, so each stalled consumer would hold a copy.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::api::ReadChunk;
use crate::schema::{ExtentRow, FileId};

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
