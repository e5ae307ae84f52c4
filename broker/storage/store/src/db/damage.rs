//! Tracks the extents in which a read has failed.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_kv::StoreError;
use parking_lot::Mutex;

use super::index::extent_at;
use super::read::read_batch;
use crate::api::{Damage, PlogId};
use crate::db::engine::Engine;

/// Further damaged extents are found again once these are repaired.
const MAX_EXTENTS: usize = 256;

/// By log and first damaged offset.
#[derive(Default)]
pub(crate) struct DamagedExtents(Mutex<BTreeMap<(PlogId, i64), Damage>>);

impl DamagedExtents {
    /// Forgets the damage of logs that no longer exist, and returns the rest.
    pub(crate) fn list(&self, exists: impl Fn(PlogId) -> bool) -> Vec<Damage> {
        let mut known = self.0.lock();
        known.retain(|(log, _), _| exists(*log));
        known.values().cloned().collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    pub(crate) fn remove(&self, damage: &Damage) {
        self.0.lock().remove(&(damage.log, *damage.offsets().start()));
    }

    /// Records the unreadable batches, from offset `from` on, of the extent that contains `offset`.
    pub(crate) fn examine(&self, engine: &Arc<Engine>, log: PlogId, offset: i64, from: i64) -> Result<(), StoreError> {
        let Some((last, row)) = extent_at(engine, log, offset)? else { return Ok(()) };
        let first = row.batches.first().map_or(last, |batch| batch.base_offset);
        {
            let known = self.0.lock();
            if known.len() >= MAX_EXTENTS || known.range((log, first)..=(log, last)).next().is_some() {
                return Ok(());
            }
        }

        let mut batches = Vec::new();
        let mut cause = None;
        for (index, batch) in row.batches.iter().enumerate().skip(row.index_of(from)) {
            if let Err(StoreError::Corrupt { what, .. }) = read_batch(engine, log, &row, index) {
                cause.get_or_insert(what);
                batches.push(*batch);
            }
        }

        // If the row has changed, its bytes were merged, erased or deleted under this reader.
        let unchanged = extent_at(engine, log, offset)?.is_some_and(|(_, now)| now == row);
        if let Some(cause) = cause.filter(|_| unchanged) {
            let damage = Damage { log, file: engine.path_of(row.file_id()), batches, cause };
            self.0.lock().insert((log, *damage.offsets().start()), damage);
        }
        Ok(())
    }
}
