//! Moves producers between memory and their rows. `stored_end` is the offset below which the rows reflect every batch.

use super::{NO_COORDINATOR_EPOCH, Producer, Producers};

impl Producers {
    /// Whether only its row can tell the producer's state.
    pub(crate) fn is_cold(&self, id: i64) -> bool {
        Some(id) <= self.highest_cold_id && !self.map.contains_key(&id) && !self.expired.contains_key(&id)
    }

    pub(crate) fn has_cold(&self) -> bool {
        self.highest_cold_id.is_some()
    }

    /// Notes that a producer has a row, which stays on disk.
    pub(crate) fn add_cold(&mut self, id: i64) {
        self.highest_cold_id = self.highest_cold_id.max(Some(id));
    }

    /// Takes a cold producer's row into memory.
    pub(crate) fn restore(&mut self, id: i64, mut row: Producer) {
        debug_assert!(!self.map.contains_key(&id), "a producer is either in memory or cold");
        // The producer's marker may have ended a transaction that is being verified.
        if row.coordinator_epoch != NO_COORDINATOR_EPOCH {
            row.marker_offset = self.evicted_marker.unwrap_or(-1);
        }
        self.insert(id, row);
    }

    /// Evicts the producers that have not written since the previous call, if their rows are current.
    pub(crate) fn evict_idle(&mut self, stored_end: i64, log_end: i64) {
        let below = std::mem::replace(&mut self.idle_below, log_end).min(stored_end);
        self.evict(stored_end, |producer| producer.newest_offset() < below);
    }

    /// Entries that cannot be evicted until their batches are ingested.
    pub(crate) fn unstored(&self, stored_end: i64) -> usize {
        let closed = self.map.values().filter(|producer| producer.txn_first_offset < 0);
        closed.filter(|producer| producer.newest_offset() >= stored_end).count() + self.expired.len()
    }

    /// Removes the producers that have been idle for `expiration_ms`. Those with a current row become cold, and the
    /// caller must delete the rows. Returns the number of the others.
    pub(crate) fn expire(&mut self, now_ms: i64, expiration_ms: i64, stored_end: i64) -> usize {
        self.evict(stored_end, |producer| {
            producer.is_expired(now_ms, expiration_ms) && producer.newest_offset() < stored_end
        });
        let unstored = self.map.extract_if(.., |_, producer| producer.is_expired(now_ms, expiration_ms));
        let unstored: Vec<_> = unstored.map(|(id, producer)| (id, producer.newest_offset())).collect();
        self.expired.extend(unstored.iter().copied());
        unstored.len()
    }

    fn evict(&mut self, stored_end: i64, selects: impl Fn(&Producer) -> bool) {
        for (id, producer) in self.map.extract_if(.., |_, producer| producer.txn_first_offset < 0 && selects(producer))
        {
            self.highest_cold_id = self.highest_cold_id.max(Some(id));
            debug_assert!(producer.newest_offset() < stored_end, "a cold producer has no batch in the tail");
            self.evicted_marker = self.evicted_marker.max(Some(producer.marker_offset));
        }
        for (id, _) in self.expired.extract_if(.., |_, newest_offset| *newest_offset < stored_end) {
            self.highest_cold_id = self.highest_cold_id.max(Some(id));
        }

        debug_assert!(self.open.iter().all(|(_, id)| !self.is_cold(*id)), "a cold producer has no open transaction");
    }
}
