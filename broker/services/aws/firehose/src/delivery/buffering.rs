//! Cuts a sequence of records into buffers. Only offsets are kept, because the log holds the records.

use std::borrow::Borrow;
use std::collections::{HashMap, HashSet};
use std::time::Duration;

use crate::config::pipeline::{Pipeline, Target};
use crate::documents::{Buffer, Range};
use crate::memory::{Memory, Pool};
use crate::record::{Processed, Record};

/// A delivery holds a buffer's records, their encoding and its compressed form.
pub const COPIES: usize = 3;

/// Dynamic partitions per buffer: AWS's default quota of active partitions.
pub const MAX_PARTITIONS: usize = 500;

/// A buffer is full once it reaches either.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    pub data_bytes: usize,
    pub weight: usize,
    /// What each record gains before its delivery.
    pub added_bytes: usize,
}

impl Limits {
    pub fn of(pipeline: &Pipeline, memory: &Memory) -> Limits {
        Limits {
            data_bytes: pipeline.buffer_bytes,
            weight: memory.limit(pool(pipeline)) / COPIES,
            added_bytes: pipeline.processors.added_bytes(),
        }
    }
}

pub fn pool(pipeline: &Pipeline) -> Pool {
    if matches!(pipeline.target, Target::Endpoint(_)) { Pool::External } else { Pool::Local }
}

#[derive(Default)]
pub struct Cutter {
    pub full: Vec<Buffer>,
    pub open: Buffer,
    data_bytes: usize,
    /// The index of each partition's last range in `open`.
    last: HashMap<i32, usize>,
}

impl Cutter {
    /// Adds offsets that hold `records`, which stay in one buffer.
    pub fn add(&mut self, range: Range, records: impl IntoIterator<Item = impl Borrow<Record>>, limits: Limits) {
        if range.from >= range.to {
            return;
        }

        let open = &mut self.open;
        match self.last.get(&range.partition).map(|index| &mut open.ranges[*index]) {
            Some(last) if last.to == range.from && last.epoch == range.epoch => last.to = range.to,
            _ => {
                self.last.insert(range.partition, open.ranges.len());
                open.ranges.push(range);
            }
        }

        for record in records {
            let record = record.borrow();
            self.data_bytes += record.data.len() + limits.added_bytes;
            open.weight += record.weight() + limits.added_bytes;
            open.oldest = Some(record.origin.arrival.min(open.oldest.unwrap_or(i64::MAX)));
        }

        if self.data_bytes >= limits.data_bytes || open.weight >= limits.weight {
            self.close();
        }
    }

    /// Puts all later offsets behind those that were added so far, whatever their partition.
    pub fn fix_order(&mut self) {
        self.last.clear();
    }

    /// Makes the open buffer a full one, unless it is empty.
    pub fn close(&mut self) {
        if !self.open.ranges.is_empty() {
            self.full.push(std::mem::take(&mut self.open));
            self.data_bytes = 0;
            self.last.clear();
        }
    }
}

/// The dynamic partitions of a [`Cutter`]'s open buffer.
pub struct Partitions {
    /// Records that arrive within this time share a buffer even without a backlog. `None` if there certainly is one.
    interval: Option<Duration>,
    keys: HashSet<Vec<String>>,
    /// The first and the last arrival, in ms since 1970.
    arrivals: Option<(i64, i64)>,
    /// The number of full buffers before this one.
    buffer: usize,
}

impl Partitions {
    /// `sources` is the number of source buffers.
    pub fn new(sources: usize, interval: Duration) -> Partitions {
        Partitions { interval: (sources == 1).then_some(interval), keys: HashSet::new(), arrivals: None, buffer: 0 }
    }

    pub fn keys_of(processed: &Processed) -> Option<Vec<String>> {
        match processed {
            Processed::Ok(_, keys) if !keys.is_empty() => Some(keys.clone()),
            _ => None,
        }
    }

    /// In a backlog, closes the buffer before a record that would exceed the limit.
    pub fn add(&mut self, keys: Vec<String>, arrival: i64, cutter: &mut Cutter) {
        let (first, last) = self.arrivals.unwrap_or((arrival, arrival));
        let mut arrivals = (first.min(arrival), last.max(arrival));
        let span = Duration::from_millis(arrivals.1.abs_diff(arrivals.0));

        let is_full = self.buffer == cutter.full.len() && self.keys.len() == MAX_PARTITIONS;
        if is_full && !self.keys.contains(&keys) && self.interval.is_none_or(|interval| span > interval) {
            cutter.close();
        }

        if self.buffer != cutter.full.len() {
            self.buffer = cutter.full.len();
            self.keys.clear();
            arrivals = (arrival, arrival);
        }

        self.arrivals = Some(arrivals);
        if self.keys.len() < MAX_PARTITIONS {
            self.keys.insert(keys);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_offsets_merge_and_a_full_buffer_closes() {
        let (mut cutter, record) = (Cutter::default(), Record { data: vec![0; 10].into(), ..Record::default() });
        for (partition, offset) in [(0, 0), (1, 7), (0, 1), (0, 5), (0, 6)] {
            let range = Range { partition, from: offset, to: offset + 1, epoch: None };
            cutter.add(range, [&record], Limits { data_bytes: 40, weight: usize::MAX, added_bytes: 0 });
        }
        let ranges = |buffer: &Buffer| buffer.ranges.iter().map(|r| (r.partition, r.from, r.to)).collect::<Vec<_>>();
        assert_eq!(cutter.full.iter().map(ranges).collect::<Vec<_>>(), [[(0, 0, 2), (1, 7, 8), (0, 5, 6)]]);
        assert_eq!(ranges(&cutter.open), [(0, 6, 7)]);
    }
}
