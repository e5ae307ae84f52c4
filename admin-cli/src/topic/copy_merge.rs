//! Reads the source of a copy in timestamp order, and assigns each record to a partition of the copy.

use std::collections::{BTreeMap, VecDeque};

use millrace_client::admin::offsets::EARLIEST;
use millrace_client::consumer::{FetchRange, PartitionReader};
use millrace_client::producer::partition_for_key;
use millrace_client::{Client, IsolationLevel, Offsets, Record, TopicPartition};

use crate::error::Error;

/// The maximum buffered records per partition before reading pauses.
const MAX_BUFFERED_RECORDS: usize = 20_000;

pub struct Routed {
    pub source_partition: i32,
    pub copy_partition: i32,
    pub record: Record,
}

pub struct Merge {
    client: Client,
    reader: PartitionReader,
    queues: BTreeMap<TopicPartition, VecDeque<Record>>,
    /// The next fetch offsets, and those at which reading ends.
    fetched: Offsets,
    ends: Offsets,
    copy_partitions: i32,
    /// Whether compaction has removed a record of the ranges that were read so far.
    pub has_gaps: bool,
}

impl Merge {
    /// `until` names every partition of the source.
    pub fn new(
        client: &Client,
        topic: &str,
        from: &BTreeMap<i32, i64>,
        until: &BTreeMap<i32, i64>,
        copy_partitions: i32,
    ) -> Merge {
        let ends: Offsets = until.iter().map(|(partition, end)| ((topic.to_owned(), *partition), *end)).collect();
        let fetched: Offsets = ends.keys().map(|key| (key.clone(), from.get(&key.1).copied().unwrap_or(0))).collect();
        let ranges =
            ends.iter().map(|(key, end)| FetchRange { partition: key.clone(), from: fetched[key], to: Some(*end) });

        Merge {
            client: client.clone(),
            reader: PartitionReader::new(client, ranges.collect(), IsolationLevel::ReadCommitted),
            queues: ends.keys().map(|key| (key.clone(), VecDeque::new())).collect(),
            fetched,
            ends,
            copy_partitions,
            has_gaps: false,
        }
    }

    /// `None` once the source has no further record in the ranges.
    pub async fn next(&mut self) -> Result<Option<Routed>, Error> {
        while self.queues.iter().any(|(key, queue)| queue.is_empty() && self.reader.has_more(key)) {
            self.fetch().await?;
        }

        let keeps_partitions = i32::try_from(self.queues.len()) == Ok(self.copy_partitions);
        let heads = self.queues.iter_mut().filter_map(|(key, queue)| Some((queue.front()?.timestamp, key.1, queue)));
        let oldest = heads.min_by_key(|(timestamp, ..)| *timestamp);
        let Some((source_partition, record)) = oldest.and_then(|(_, index, queue)| Some((index, queue.pop_front()?)))
        else {
            self.check_complete().await?;
            return Ok(None);
        };

        let copy_partition = match &record.key {
            Some(key) if !keeps_partitions => partition_for_key(key, self.copy_partitions),
            _ => source_partition % self.copy_partitions.max(1),
        };
        Ok(Some(Routed { source_partition, copy_partition, record }))
    }

    async fn fetch(&mut self) -> Result<(), Error> {
        let full = self.queues.iter().filter(|(_, queue)| queue.len() > MAX_BUFFERED_RECORDS);
        self.reader.set_paused(full.map(|(key, _)| key.clone()).collect());

        for portion in self.reader.poll().await?.unwrap_or_default() {
            let from = self.fetched.insert(portion.partition.clone(), portion.next_offset).unwrap_or(0);
            // After a truncation, the reader returns to the log start offset.
            if portion.records.first().map_or(portion.next_offset, |first| first.offset) < from {
                return Err(shrunk(&portion.partition, from));
            }
            self.has_gaps |= portion.has_gaps;
            self.queues.entry(portion.partition).or_default().extend(portion.records);
        }
        Ok(())
    }

    /// A range may end early only because its records were deleted, and not at a new leader's lower stable offset.
    async fn check_complete(&self) -> Result<(), Error> {
        for (key, end) in self.ends.iter().filter(|(key, end)| self.fetched[*key] < **end) {
            let metadata = self.client.topics(std::slice::from_ref(&key.0)).await?;
            let starts = self.client.list_offsets(&metadata, |_, index| index == key.1, EARLIEST).await?;
            if starts.get(key).is_none_or(|start| start < end) {
                return Err(shrunk(key, *end));
            }
        }
        Ok(())
    }
}

/// The error for a partition that has lost its newest records.
pub fn shrunk(partition: &TopicPartition, offset: i64) -> Error {
    Error::failed(
        format!("partition {}-{} no longer reaches offset {offset}", partition.0, partition.1),
        "Repeat the command. If the partition was truncated or restored, copy to a new topic.",
    )
}
