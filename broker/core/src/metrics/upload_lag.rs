//! Measures how long batches wait for their upload.
//!
//! Record timestamps cannot tell, because a producer may copy old records. Instead, each sample notes up to which
//! offset a leader's batches are ready. The lag is the age of the first sample that the uploads have not reached.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use millrace_log::PartitionKey;
use millrace_replica::{Partition, ReplicaManager};
use parking_lot::Mutex;

/// Of one partition. At this number, every second one is dropped.
const MAX_SAMPLES: usize = 16;

#[derive(Debug, Clone, Copy)]
struct Sample {
    ready_end: i64,
    time_ms: i64,
}

/// Oldest first.
#[derive(Debug, Default)]
struct Samples(VecDeque<Sample>);

impl Samples {
    /// `ready` begins at the end of the uploaded batches.
    fn add(&mut self, ready: Range<i64>, time_ms: i64) {
        self.0.retain(|sample| sample.ready_end > ready.start);
        if self.0.back().is_some_and(|last| last.ready_end >= ready.end) {
            return;
        }

        if self.0.len() == MAX_SAMPLES {
            self.0 = self.0.iter().copied().step_by(2).collect();
        }
        self.0.push_back(Sample { ready_end: ready.end, time_ms });
    }

    fn ready_since_ms(&self, offset: i64) -> Option<i64> {
        self.0.iter().find(|sample| sample.ready_end > offset).map(|sample| sample.time_ms)
    }
}

#[derive(Debug, Default)]
pub struct UploadLag {
    /// Only the leaders that had batches to upload.
    partitions: Mutex<BTreeMap<PartitionKey, Samples>>,
}

impl UploadLag {
    /// `now_ms` is wall-clock time. Blocks on disk.
    pub fn sample(&self, replicas: &ReplicaManager, now_ms: i64) {
        let leaders = replicas.partitions().into_iter().filter(|partition| partition.is_leader());
        let ready: Vec<_> = leaders.filter_map(|it| Some((it.key(), ready_offsets(&it, now_ms)?))).collect();

        let mut partitions = self.partitions.lock();
        let mut before = std::mem::take(&mut *partitions);
        for (key, offsets) in ready {
            let mut samples = before.remove(&key).unwrap_or_default();
            samples.add(offsets, now_ms);
            partitions.insert(key, samples);
        }
    }

    /// When a sample first found the batch at `offset` ready for its upload.
    pub fn ready_since_ms(&self, key: PartitionKey, offset: i64) -> Option<i64> {
        self.partitions.lock().get(&key)?.ready_since_ms(offset)
    }
}

/// `None` if there are none.
fn ready_offsets(partition: &Partition, now_ms: i64) -> Option<Range<i64>> {
    let from = partition.log().remote_head()?.end.max(partition.local_start_offset());
    let until = partition.upload_end(from, now_ms).ok()?;

    // A copy of a compacted topic can have a gap just before an open transaction.
    let bytes = partition.log().bytes_between(from, until).ok()?;
    (bytes > 0).then_some(from..until)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_follows_uploads_that_fall_behind() {
        let mut samples = Samples::default();
        samples.add(0..10, 1);
        samples.add(0..10, 2);
        samples.add(5..20, 3);
        assert_eq!([5, 10, 20].map(|offset| samples.ready_since_ms(offset)), [Some(1), Some(3), None]);
    }

    #[test]
    fn a_long_stall_keeps_its_start_in_bounded_memory() {
        let mut samples = Samples::default();
        for time_ms in 1..1_000 {
            samples.add(0..time_ms, time_ms);
        }
        assert!(samples.0.len() <= MAX_SAMPLES);
        assert_eq!(samples.ready_since_ms(0), Some(1));
    }
}
