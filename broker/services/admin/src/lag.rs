//! The definition of consumer lag, for the command, the console and the metrics.
//!
//! Lag starts at the first record that a consumer would receive: deleted offsets, transaction markers and aborted
//! records before it do not count. It ends at the high watermark. Lag in time is that record's age.

use millrace_wire::extensions::UnreadRange;

/// The lag in time above which `doctor` names a group, as in the alert `MillraceGroupFallsBehind`.
pub const BEHIND_MS: i64 = 600_000;

/// The lag in one partition, or the total of several.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lag {
    pub records: i64,
    /// The timestamp of the oldest unread record. `None` if there is no such record, or if it is unknown.
    pub since_ms: Option<i64>,
    /// Whether a partition of the total has unread records of unknown age.
    is_lower_bound: bool,
}

impl Lag {
    pub fn new(records: i64, since_ms: Option<i64>) -> Lag {
        Lag { records, since_ms, is_lower_bound: records > 0 && since_ms.is_none() }
    }

    /// `range` may have been looked up for an earlier value of `committed`.
    pub fn of(committed: i64, range: &UnreadRange) -> Lag {
        let records = range.high_watermark.saturating_sub(committed.max(range.first_offset)).max(0);
        Lag::new(records, (records > 0 && range.timestamp >= 0).then_some(range.timestamp))
    }

    /// For a consumer that has at most `records` left: a share group that finished later records, or a closed shard.
    #[must_use]
    pub fn at_most(self, records: i64) -> Lag {
        if records > 0 { Lag { records: self.records.min(records), ..self } } else { Lag::default() }
    }

    /// The lag in time: 0 without unread records, however long the topic has been idle. `None` if it is unknown. A
    /// lower bound is reported only if it proves that the consumer is behind.
    pub fn age_ms(self, now_ms: i64) -> Option<i64> {
        if self.records == 0 {
            return Some(0);
        }

        let age_ms = now_ms.saturating_sub(self.since_ms?).max(0);
        (!self.is_lower_bound || age_ms > BEHIND_MS).then_some(age_ms)
    }

    /// The sum of the records, and the oldest timestamp. `None` without partitions, or if the lag of one is unknown.
    pub fn total(partitions: impl IntoIterator<Item = Option<Lag>>) -> Option<Lag> {
        let add = |a: Lag, b: Lag| Lag {
            records: a.records.saturating_add(b.records),
            since_ms: a.since_ms.into_iter().chain(b.since_ms).min(),
            is_lower_bound: a.is_lower_bound || b.is_lower_bound,
        };
        partitions.into_iter().reduce(|a, b| Some(add(a?, b?)))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(first_offset: i64, timestamp: i64) -> UnreadRange {
        UnreadRange { high_watermark: 10, first_offset, timestamp, ..UnreadRange::default() }
    }

    #[test]
    fn lag_starts_at_the_first_record_that_is_delivered() {
        let measure = |committed, range| {
            let lag = Lag::of(committed, &range);
            (lag.records, lag.age_ms(5_000))
        };
        assert_eq!(measure(2, range(6, 1_000)), (4, Some(4_000)));
        assert_eq!(measure(9, range(10, -1)), (0, Some(0)), "only a marker follows");
        assert_eq!(measure(12, range(6, 1_000)), (0, Some(0)), "the group has caught up since the lookup");
        assert_eq!(measure(6, range(6, -1)), (4, None), "no timestamp");
        assert_eq!(measure(6, range(6, 9_000)), (4, Some(0)), "a timestamp in the future");
    }

    #[test]
    fn one_unknown_partition_makes_the_total_unknown() {
        let old = Some(Lag::new(1, Some(1)));
        let new = Some(Lag::new(2, Some(2)));
        assert_eq!(Lag::total([new, Some(Lag::default()), old]), Some(Lag::new(3, Some(1))));
        assert_eq!((Lag::total([old, None]), Lag::total([])), (None, None));

        let partial = Lag::total([old, Some(Lag::new(5, None))]).unwrap();
        assert_eq!((partial.age_ms(100), partial.age_ms(BEHIND_MS + 2)), (None, Some(BEHIND_MS + 1)));
    }
}
