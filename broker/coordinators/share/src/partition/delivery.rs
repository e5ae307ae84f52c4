//! The state of a record that has been delivered or skipped.
//!
//! ```text
//!              acquire            accept
//! Available ◀───────────▶ Acquired ────▶ Acknowledged
//!       release, lock timeout │ reject, or the delivery count limit
//!                             └─▶ Archiving (with a dead-letter topic) ─▶ Archived
//! ```

use crate::rules::Rules;
use crate::state::{DeliveryState, StateBatch, Stored};

/// The holder of locks: one per member and share session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Owner(pub u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    Available,
    Acquired { owner: Owner, deadline_ms: i64 },
    Acknowledged,
    Archiving { was_rejected: bool },
    Archived,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delivery {
    pub phase: Phase,
    pub count: i16,
    /// The first offset and the size of the range in which the record was first delivered. A range is redelivered as
    /// a whole. Zero once the record cannot be delivered again, so that ranges merge.
    pub range: (i64, i64),
}

impl Delivery {
    /// An offset that has no record to deliver.
    pub const SKIPPED: Delivery = Delivery { phase: Phase::Archived, count: 0, range: (0, 0) };

    pub fn restore(batch: &StateBatch, rules: &Rules) -> Delivery {
        let count = batch.value.delivery_count;
        let available = Delivery { phase: Phase::Available, count, range: (batch.first, batch.count()) };
        match batch.value.state {
            DeliveryState::Available => available,
            DeliveryState::Acknowledged => available.end(Phase::Acknowledged),
            // The cause is not stored.
            DeliveryState::Archiving => {
                available.end(Phase::Archiving { was_rejected: count < rules.delivery_count_limit })
            }
            DeliveryState::Archived => available.end(Phase::Archived),
        }
    }

    /// `None` while the record is locked.
    pub fn stored(self) -> Option<Stored> {
        let state = match self.phase {
            Phase::Acquired { .. } => return None,
            Phase::Available => DeliveryState::Available,
            Phase::Acknowledged => DeliveryState::Acknowledged,
            Phase::Archiving { .. } => DeliveryState::Archiving,
            Phase::Archived => DeliveryState::Archived,
        };
        Some(Stored { state, delivery_count: self.count })
    }

    pub fn is_finished(self) -> bool {
        matches!(self.phase, Phase::Acknowledged | Phase::Archived)
    }

    pub fn lock(self) -> Option<(Owner, i64)> {
        let Phase::Acquired { owner, deadline_ms } = self.phase else { return None };
        Some((owner, deadline_ms))
    }

    pub fn locked(self, owner: Owner, rules: &Rules, now_ms: i64) -> Delivery {
        Delivery { phase: Phase::Acquired { owner, deadline_ms: now_ms + i64::from(rules.lock_duration_ms) }, ..self }
    }

    pub fn released(self, rules: &Rules) -> Delivery {
        if self.count < rules.delivery_count_limit {
            Delivery { phase: Phase::Available, ..self }
        } else {
            self.failed(false, rules)
        }
    }

    pub fn failed(self, was_rejected: bool, rules: &Rules) -> Delivery {
        self.end(if rules.dead_letter_topic.is_some() { Phase::Archiving { was_rejected } } else { Phase::Archived })
    }

    pub fn end(self, phase: Phase) -> Delivery {
        Delivery { phase, count: self.count, range: (0, 0) }
    }
}
