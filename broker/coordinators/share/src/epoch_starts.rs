//! Where the history of a log may have branched. A second unclean election can bring back the records that the first
//! one lost, and the end of an epoch in that log does not show where they begin.

/// The last epochs of a log up to its last unclean election. Each has the offset from which all records have that epoch
/// or a later one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EpochStarts([Option<(i32, i64)>; EpochStarts::MAX_EPOCHS]);

impl EpochStarts {
    /// One is not enough: a leader that restarts before a follower has joined it counts as another unclean election.
    pub const MAX_EPOCHS: usize = 8;

    /// Keeps the newest. Ignores negative numbers, and those without a partner in the other list.
    pub fn new(epochs: &[i32], offsets: &[i64]) -> EpochStarts {
        EpochStarts::from_iter(epochs.iter().copied().zip(offsets.iter().copied()))
    }

    pub fn epochs(&self) -> Vec<i32> {
        self.iter().map(|(epoch, _)| epoch).collect()
    }

    pub fn offsets(&self) -> Vec<i64> {
        self.iter().map(|(_, offset)| offset).collect()
    }

    pub(crate) fn merge(&mut self, other: &EpochStarts) {
        *self = self.iter().chain(other.iter()).collect();
    }

    /// The first offset of the epochs above `after`, up to `last`.
    pub(crate) fn first_offset_between(&self, after: i32, last: i32) -> Option<i64> {
        self.iter().filter(|(epoch, _)| after < *epoch && *epoch <= last).map(|(_, offset)| offset).min()
    }

    fn iter(&self) -> impl Iterator<Item = (i32, i64)> {
        self.0.iter().flatten().copied()
    }

    fn add(&mut self, epoch: i32, offset: i64) {
        // Two histories can disagree. The lower offset repeats records, and the higher one would skip some.
        if let Some((_, known)) = self.0.iter_mut().flatten().find(|(known, _)| *known == epoch) {
            *known = offset.min(*known);
            return;
        }

        // The first is the oldest, or a free place.
        self.0[0] = self.0[0].max(Some((epoch, offset)));
        self.0.sort_unstable();
    }
}

impl FromIterator<(i32, i64)> for EpochStarts {
    fn from_iter<I: IntoIterator<Item = (i32, i64)>>(entries: I) -> EpochStarts {
        let mut starts = EpochStarts::default();
        for (epoch, offset) in entries.into_iter().filter(|(epoch, offset)| *epoch >= 0 && *offset >= 0) {
            starts.add(epoch, offset);
        }
        starts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_epochs_stay_in_any_order() {
        let mut starts = EpochStarts::new(&[9, 2, -1, 7, 1, 4], &[90, 20, 5, -1, 10]);
        assert_eq!((starts.epochs(), starts.offsets()), (vec![1, 2, 9], vec![10, 20, 90]));

        starts.merge(&EpochStarts::new(&[2, 3, 4, 5, 6, 7, 8], &[25, 30, 40, 50, 60, 70, 80]));
        starts.merge(&EpochStarts::new(&[0, 9], &[0, 85]));
        assert_eq!(starts.offsets(), [20, 30, 40, 50, 60, 70, 80, 85]);
    }
}
