//! Delays group offsets until the copies have the records that were written before them.
//!
//! An application writes its results, and commits its input offsets with them or after them. No API tells which
//! partitions have a group's results, so the offsets wait for all.

use std::collections::BTreeMap;

/// One partition, as read after the offsets.
#[derive(Debug, Clone, Copy)]
pub struct PartitionProgress {
    /// The source's high watermark. Its last stable offset would not do, because the results may be above it.
    pub source_end: Option<i64>,
    /// The copy's last stable offset. A forced promotion aborts the transactions above it.
    pub copied_stable: Option<i64>,
}

/// Has one sample of the offsets at a time, so they are at most twice as far behind as the records.
#[derive(Debug)]
pub struct OffsetBarrier<P, S> {
    /// With the end that each partition must still reach.
    pending: Option<(S, BTreeMap<P, i64>)>,
}

impl<P, S> Default for OffsetBarrier<P, S> {
    fn default() -> Self {
        OffsetBarrier { pending: None }
    }
}

impl<P: Ord + Clone, S> OffsetBarrier<P, S> {
    /// Returns the newest sample that may be committed here. A partition that `progress` lacks delays nothing.
    pub fn advance(&mut self, sample: S, progress: &BTreeMap<P, PartitionProgress>) -> Option<S> {
        let earlier = self.release(progress);
        if self.pending.is_none() {
            self.pending = Some((sample, progress.keys().map(|partition| (partition.clone(), i64::MAX)).collect()));
        }
        self.release(progress).or(earlier)
    }

    /// The delayed sample, and the partitions that it waits for.
    pub fn pending(&self) -> Option<(&S, impl Iterator<Item = &P>)> {
        self.pending.as_ref().map(|(sample, ends)| (sample, ends.keys()))
    }

    pub(crate) fn pending_mut(&mut self) -> Option<&mut S> {
        self.pending.as_mut().map(|(sample, _)| sample)
    }

    fn release(&mut self, progress: &BTreeMap<P, PartitionProgress>) -> Option<S> {
        let (_, ends) = self.pending.as_mut()?;
        ends.retain(|partition, end| {
            let Some(now) = progress.get(partition) else { return false };

            *end = now.source_end.map_or(*end, |source_end| source_end.min(*end));
            now.copied_stable.unwrap_or(0) < *end
        });
        self.pending.take_if(|(_, ends)| ends.is_empty()).map(|(sample, _)| sample)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_waits_for_the_first_end_that_was_read_after_it() {
        // The source's end, the copy's last stable offset, and the round whose sample is released.
        let rounds = [
            (Some(0), None, Some(0)),
            (Some(10), Some(9), None),
            (Some(20), Some(9), None),
            (Some(30), Some(10), Some(1)),
            (None, Some(30), Some(3)),
            (None, Some(99), None),
            (Some(99), Some(99), Some(6)),
        ];

        let mut barrier = OffsetBarrier::default();
        for (round, (source_end, copied_stable, released)) in rounds.into_iter().enumerate() {
            let progress = BTreeMap::from([("results", PartitionProgress { source_end, copied_stable })]);
            assert_eq!(barrier.advance(round, &progress), released, "round {round}");
        }
    }
}
