//! Where the history of a log may have branched. A second unclean election can bring back the records that the first
//! one lost, and the end of an epoch in that log does not show where they begin.

/// A leader epoch of a log, and its first offset.
pub type EpochStart = (i32, i64);

/// The epochs of one log, up to the one that began with its last unclean election.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EpochStarts([Option<EpochStart>; EpochStarts::MAX_EPOCHS]);

impl EpochStarts {
    /// One is not enough: a leader that restarts before a follower has joined it counts as another unclean election.
    const MAX_EPOCHS: usize = 8;

    /// Keeps the newest. Ignores negative numbers, and those without a partner in the other list.
    pub fn new(epochs: &[i32], offsets: &[i64]) -> EpochStarts {
        EpochStarts::from_iter(epochs.iter().copied().zip(offsets.iter().copied()))
    }

    /// `log` is ascending. Later epochs are omitted, because each of their leaders had all committed records.
    pub fn of_log(log: &[EpochStart], unclean_epoch: i32) -> EpochStarts {
        if unclean_epoch <= 0 {
            return EpochStarts::default();
        }

        let earlier = log.partition_point(|(epoch, _)| *epoch < unclean_epoch);
        log.iter().take(earlier + 1).copied().collect()
    }

    pub fn epochs(&self) -> Vec<i32> {
        self.iter().map(|(epoch, _)| epoch).collect()
    }

    pub fn offsets(&self) -> Vec<i64> {
        self.iter().map(|(_, offset)| offset).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// An offset below which the other `log` has the same records as this one up to `last_epoch`.
    pub(crate) fn common_end(&self, last_epoch: i32, log: &[EpochStart]) -> i64 {
        let mut own_epoch = last_epoch;
        let mut end = i64::MAX;

        loop {
            let (earlier, later) = log.split_at(log.partition_point(|(epoch, _)| *epoch <= own_epoch));
            end = later.first().map_or(end, |(_, start)| end.min(*start));
            let Some(&(found, _)) = earlier.last().filter(|(epoch, _)| *epoch < own_epoch) else { return end };

            // From the last listed epoch on, the history has not branched.
            let Some((_, next_start)) = self.iter().find(|(epoch, _)| *epoch > found) else { return end };
            end = end.min(next_start);

            match self.iter().take_while(|(epoch, _)| *epoch <= found).last() {
                Some((epoch, _)) => own_epoch = epoch,
                // The logs may have branched in any epoch that did not fit. Repeating records is better than skipping.
                None if self.iter().count() == EpochStarts::MAX_EPOCHS => return 0,
                None => return end,
            }
        }
    }

    fn iter(&self) -> impl Iterator<Item = EpochStart> {
        self.0.iter().flatten().copied()
    }
}

impl FromIterator<EpochStart> for EpochStarts {
    fn from_iter<I: IntoIterator<Item = EpochStart>>(entries: I) -> EpochStarts {
        let mut starts = EpochStarts::default();
        for entry in entries.into_iter().filter(|(epoch, offset)| *epoch >= 0 && *offset >= 0) {
            // The first is the oldest, or a free place.
            starts.0[0] = starts.0[0].max(Some(entry));
            starts.0.sort_unstable();
        }
        starts
    }
}

#[cfg(test)]
mod tests {
    use rand::prelude::*;

    use super::*;

    #[test]
    fn the_newest_epochs_stay_in_any_order() {
        let starts = EpochStarts::new(&[9, 2, -1, 7, 1, 4], &[90, 20, 5, -1, 10]);
        assert_eq!((starts.epochs(), starts.offsets()), (vec![1, 2, 9], vec![10, 20, 90]));

        let starts = EpochStarts::from_iter([9, 0, 1, 2, 3, 8, 4, 5, 6, 7].map(|epoch| (epoch, i64::from(epoch))));
        assert_eq!(starts.offsets(), [2, 3, 4, 5, 6, 7, 8, 9]);
    }

    /// `records` has the epoch of each offset.
    fn epochs_of(records: &[i32], leader_epoch: i32) -> Vec<EpochStart> {
        let mut starts = Vec::from_iter(records.iter().copied().chain([leader_epoch]).zip(0..));
        starts.dedup_by_key(|(epoch, _)| *epoch);
        starts
    }

    /// Three replicas are elected, write, copy the leader and lose their disks. A group reads at some leaders.
    #[test]
    fn the_common_end_is_exact_or_lower_after_any_elections() {
        let mut exact = 0;

        for seed in 0..2_000 {
            let mut rng = StdRng::seed_from_u64(seed);
            let mut logs = [const { Vec::<i32>::new() }; 3];
            let mut leader = 0;
            let mut unclean_epoch = 0;
            let mut read = Vec::new();
            let mut stored = EpochStarts::default();

            for epoch in 0..30 {
                let committed = logs[leader].clone();
                if rng.random_bool(0.05) {
                    logs[rng.random_range(0..3)].clear();
                }
                if rng.random_bool(0.4) {
                    leader = rng.random_range(0..3);
                }
                if logs[leader] != committed || rng.random_bool(0.2) {
                    unclean_epoch = epoch;
                }

                let log = epochs_of(&logs[leader], epoch);
                let common = read.iter().zip(&logs[leader]).take_while(|(a, b)| a == b).count() as i64;
                if let Some(last_epoch) = read.last() {
                    let found = stored.common_end(*last_epoch, &log).min(read.len() as i64);
                    let may_be_lower = stored.epochs().len() == EpochStarts::MAX_EPOCHS && common < read.len() as i64;
                    assert!(found == common || (found == 0 && may_be_lower), "seed {seed}: {found} for {common}");
                    exact += usize::from(found == common && common < read.len() as i64);
                }

                logs[leader].extend(std::iter::repeat_n(epoch, rng.random_range(0..3)));
                if rng.random_bool(0.5) {
                    read = logs[leader].clone();
                    stored = EpochStarts::of_log(&log, unclean_epoch);
                }
                if rng.random_bool(0.2) {
                    logs[rng.random_range(0..3)] = logs[leader].clone();
                }
            }
        }
        assert!(exact > 5_000, "{exact}");
    }
}
