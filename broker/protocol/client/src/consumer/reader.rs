//! Fetches partitions from their leaders, with one request in flight per leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use millrace_metadata::ErrorCode;
use millrace_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use millrace_wire::messages::fetch_response::{EpochEndOffset, PartitionData};
use millrace_wire::messages::{BrokerId, FetchRequest, FetchResponse};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::aborted::AbortedFilter;
use crate::admin::offsets::EARLIEST;
use crate::batch::{Record, decode_filtered};
use crate::broker::BrokerClient;
use crate::client::Client;
use crate::config::Event;
use crate::error::{Error, check};
use crate::position::{self, BatchEpochs};
use crate::protocol::{
    IsolationLevel, LAST_VERSION_WITH_TOPIC_NAMES, Offsets, TopicPartition, is_retriable, topic_name,
};

const FETCH_MAX_WAIT_MS: i32 = 500;
/// Limits of a response and of one partition in it. A single batch may exceed them.
const FETCH_MAX_BYTES: i32 = 16 * 1024 * 1024;
const PARTITION_MAX_BYTES: i32 = 1024 * 1024;
/// From this version of Fetch on, a leader says where its log differs from what the client has read (KIP-595).
const FIRST_VERSION_WITH_EPOCHS: i16 = 12;
/// Minimum time between metadata refreshes, because a broker may still report the previous leader.
const REFRESH_BACKOFF: Duration = Duration::from_millis(200);

/// The offsets to read from one partition.
#[derive(Debug, Clone)]
pub struct FetchRange {
    pub partition: TopicPartition,
    pub from: i64,
    /// Exclusive. `None` follows the partition indefinitely.
    pub to: Option<i64>,
}

/// Consecutive records of one partition.
#[derive(Debug)]
pub struct PartitionRecords {
    pub partition: TopicPartition,
    pub records: Vec<Record>,
    /// The next fetch offset, at most the range's end. Control batches and compaction can put it beyond the last record's
    /// successor.
    pub next_offset: i64,
    /// Whether the log lacks an offset of this range, as after compaction. Markers and aborted records are no gaps.
    pub has_gaps: bool,
}

#[derive(Default)]
struct Position {
    offset: i64,
    /// See [`position::Position::epoch`].
    epoch: Option<i32>,
    to: Option<i64>,
    /// `None` until the next metadata refresh.
    leader: Option<i32>,
    /// Since when fetches have been failing, and the latest error.
    failure: Option<(Instant, Error)>,
    out_of_range: bool,
    /// Whether the last response showed nothing more to read. One without records does not, because the leader may be
    /// loading them from the bucket.
    is_at_end: bool,
    /// Whether `to` was lowered to the start of an open transaction.
    is_blocked: bool,
    /// The response that last had records of this partition. Requests list the least recently served partition
    /// first, because a response may have room for only some.
    served: u64,
}

struct CompletedFetch {
    leader: i32,
    requested: Offsets,
    result: Result<FetchResponse, Error>,
}

/// Reads offset ranges of partitions, and follows leader changes.
pub struct PartitionReader {
    client: Client,
    isolation: IsolationLevel,
    /// The unfinished partitions.
    positions: BTreeMap<TopicPartition, Position>,
    /// Those of each partition's last response with records.
    epochs: BTreeMap<TopicPartition, BatchEpochs>,
    paused: BTreeSet<TopicPartition>,
    /// Dedicated connections, because a leader holds a Fetch until records arrive.
    leaders: BTreeMap<i32, BrokerClient>,
    busy_leaders: BTreeSet<i32>,
    in_flight: JoinSet<CompletedFetch>,
    last_refresh: Option<Instant>,
    responses: u64,
    blocked: Offsets,
    has_backlog: watch::Sender<bool>,
}

impl PartitionReader {
    pub fn new(client: &Client, ranges: Vec<FetchRange>, isolation: IsolationLevel) -> PartitionReader {
        let mut reader = PartitionReader {
            client: client.clone(),
            isolation,
            positions: BTreeMap::new(),
            epochs: BTreeMap::new(),
            paused: BTreeSet::new(),
            leaders: BTreeMap::new(),
            busy_leaders: BTreeSet::new(),
            in_flight: JoinSet::new(),
            last_refresh: None,
            responses: 0,
            blocked: Offsets::new(),
            has_backlog: watch::Sender::new(false),
        };

        reader.add(ranges);
        reader
    }

    /// Replaces the range of a partition that has one.
    pub fn add(&mut self, ranges: Vec<FetchRange>) {
        for FetchRange { partition, from, to } in ranges {
            self.positions.insert(partition, Position { offset: from, to, ..Position::default() });
        }

        self.remove_finished();
        self.update_backlog();
    }

    /// Sets the leader epoch that was committed with the start of a range, so that a truncation since then is found.
    pub fn set_epoch(&mut self, partition: &TopicPartition, epoch: Option<i32>) {
        if let Some(position) = self.positions.get_mut(partition) {
            position.epoch = epoch;
        }
    }

    /// What to commit for an offset of the last [`PartitionReader::poll`].
    pub fn position(&self, partition: &TopicPartition, offset: i64) -> position::Position {
        let epoch = self.epochs.get(partition).and_then(|epochs| epochs.position(offset).epoch);
        position::Position { offset, epoch: epoch.filter(|epoch| *epoch >= 0) }
    }

    /// Whether the partition has not reached the end of its range.
    pub fn has_more(&self, partition: &TopicPartition) -> bool {
        self.positions.contains_key(partition)
    }

    /// The finished ranges that ended early, with the offset at which an open transaction begins.
    pub fn blocked(&self) -> &Offsets {
        &self.blocked
    }

    /// Whether a partition may have unread records. It changes during [`PartitionReader::poll`].
    pub fn has_backlog(&self) -> watch::Receiver<bool> {
        self.has_backlog.subscribe()
    }

    /// Replaces the set of paused partitions. At least one unfinished partition must stay unpaused.
    pub fn set_paused(&mut self, partitions: BTreeSet<TopicPartition>) {
        self.paused = partitions;
    }

    /// The next records of any partitions, or `None` once all ranges are read. Cancel safe.
    ///
    /// # Errors
    /// A partition is not authorized, or has been failing for longer than the request timeout.
    pub async fn poll(&mut self) -> Result<Option<Vec<PartitionRecords>>, Error> {
        while !self.positions.is_empty() {
            self.find_leaders().await?;
            self.reset_out_of_range().await?;
            self.send_fetches();

            let Some(fetch) = self.in_flight.join_next().await else {
                tokio::time::sleep(REFRESH_BACKOFF).await;
                continue;
            };

            let fetch = fetch.map_err(|error| millrace_wire::ClientError::Io(error.into()))?;
            let fetched = self.complete(fetch)?;
            self.update_backlog();
            // Prefetch while the caller processes these records.
            self.send_fetches();
            if !fetched.is_empty() {
                return Ok(Some(fetched));
            }
        }

        Ok(None)
    }

    fn update_backlog(&self) {
        self.has_backlog.send_replace(self.positions.values().any(|position| !position.is_at_end));
    }

    fn remove_finished(&mut self) {
        self.positions.retain(|partition, position| {
            let Some(to) = position.to.filter(|to| position.offset >= *to) else { return true };
            if position.is_blocked {
                self.blocked.insert(partition.clone(), to);
            }
            false
        });
    }

    /// The distinct topics of the partitions whose position passes the filter.
    fn topics(&self, filter: fn(&Position) -> bool) -> Vec<String> {
        let matching = self.positions.iter().filter(|(_, position)| filter(position));
        matching.map(|((topic, _), _)| topic).collect::<BTreeSet<_>>().into_iter().cloned().collect()
    }

    async fn find_leaders(&mut self) -> Result<(), Error> {
        while let Some(((topic, partition), position)) = self.positions.iter().find(|(_, at)| at.leader.is_none()) {
            if let Some((since, cause)) = &position.failure
                && since.elapsed() > self.client.config().request_timeout
            {
                let cause = Box::new(cause.clone());
                return Err(Error::FetchTimeout { topic: topic.clone(), partition: *partition, cause });
            }

            self.update_backlog();
            if let Some(last) = self.last_refresh {
                tokio::time::sleep(REFRESH_BACKOFF.saturating_sub(last.elapsed())).await;
            }
            self.last_refresh = Some(Instant::now());
            match self.client.refresh_leaders(&self.topics(|_| true)).await {
                Ok(_) => {}
                Err(error) if error.is_connection_failure() || error.code() == Some(ErrorCode::LeaderNotAvailable) => {
                    for position in self.positions.values_mut().filter(|position| position.leader.is_none()) {
                        position.fail(error.clone());
                    }
                    continue;
                }
                Err(error) => return Err(error),
            }

            for ((topic, partition), position) in &mut self.positions {
                let Some(leader) = self.client.leader(topic, *partition) else {
                    position.fail(Error::NoLeader { topic: topic.clone(), partitions: vec![*partition] });
                    continue;
                };
                position.leader = Some(leader.id);
                if self.leaders.get(&leader.id).is_none_or(|known| *known.broker() != leader) {
                    self.leaders.insert(leader.id, self.client.dedicated(&leader));
                }
            }
        }

        Ok(())
    }

    /// Continues at the log start offset where retention or truncation removed the fetch offset.
    async fn reset_out_of_range(&mut self) -> Result<(), Error> {
        let topics = self.topics(|position| position.out_of_range);
        if topics.is_empty() {
            return Ok(());
        }

        let metadata = self.client.topics(&topics).await?;
        let positions = &self.positions;
        let filter = |topic: &str, index| positions.get(&(topic.to_owned(), index)).is_some_and(|at| at.out_of_range);
        let starts = self.client.list_all_offsets(&metadata, filter, EARLIEST).await?;

        for (partition, start) in starts {
            if let Some(position) = self.positions.get_mut(&partition) {
                (self.client.config().on_event)(Event::OffsetReset { partition, from: position.offset, to: start });
                position.offset = start;
                position.epoch = None;
                position.out_of_range = false;
            }
        }

        self.remove_finished();
        Ok(())
    }

    /// Sends a request to each leader that has none in flight.
    fn send_fetches(&mut self) {
        let mut by_leader: BTreeMap<i32, Vec<(TopicPartition, position::Position)>> = BTreeMap::new();
        let mut fetchable: Vec<_> =
            self.positions.iter().filter(|(key, at)| !at.out_of_range && !self.paused.contains(*key)).collect();
        fetchable.sort_by_key(|(_, position)| position.served);
        for (key, position) in fetchable {
            if let Some(leader) = position.leader.filter(|leader| !self.busy_leaders.contains(leader)) {
                let from = position::Position { offset: position.offset, epoch: position.epoch };
                by_leader.entry(leader).or_default().push((key.clone(), from));
            }
        }

        for (leader, positions) in by_leader {
            let Some(broker) = self.leaders.get(&leader).cloned() else { continue };
            let isolation = self.isolation;
            self.busy_leaders.insert(leader);
            self.in_flight.spawn(async move {
                let result = fetch(&broker, &positions, isolation).await;
                let requested = positions.into_iter().map(|(partition, from)| (partition, from.offset)).collect();
                CompletedFetch { leader, requested, result }
            });
        }
    }

    fn complete(&mut self, fetch: CompletedFetch) -> Result<Vec<PartitionRecords>, Error> {
        self.busy_leaders.remove(&fetch.leader);
        let response = match fetch.result {
            Ok(response) => response,
            Err(error @ Error::Handshake { .. }) => return Err(error),
            Err(error) => {
                let affected = self.positions.values_mut().filter(|position| position.leader == Some(fetch.leader));
                for position in affected {
                    position.fail(error.clone());
                }
                return Ok(Vec::new());
            }
        };

        check("records", response.error_code, None)?;
        self.responses += 1;
        let mut fetched = Vec::new();
        for topic in response.responses {
            for data in topic.partitions {
                let key = (topic.topic.to_string(), data.partition_index);
                let offset = fetch.requested.get(&key).copied();
                // A position that has moved since the request makes the response stale.
                let position = self.positions.get_mut(&key).filter(|position| Some(position.offset) == offset);
                let Some(position) = position else { continue };

                if data.error_code == 0 && data.diverging_epoch.end_offset >= 0 {
                    let from = position.offset;
                    let to = position.rewind(&data.diverging_epoch);
                    if to < from {
                        (self.client.config().on_event)(Event::OffsetReset { partition: key, from, to });
                    }
                    continue;
                }

                let mut epochs = BatchEpochs::default();
                if let Some(records) = position.advance(key, data, self.isolation, &mut epochs)? {
                    position.served = self.responses;
                    self.epochs.insert(records.partition.clone(), epochs);
                    fetched.push(records);
                }
            }
        }

        self.remove_finished();
        Ok(fetched)
    }
}

impl Position {
    /// Returns to where the leader's log begins to differ, as after an unclean election or a restore.
    fn rewind(&mut self, diverging: &EpochEndOffset) -> i64 {
        // An epoch that is not lower would get the same response again.
        self.epoch = Some(diverging.epoch).filter(|epoch| *epoch >= 0 && Some(*epoch) < self.epoch);
        self.offset = self.offset.min(diverging.end_offset);
        self.is_at_end = false;
        self.offset
    }

    /// Records a failure, and forces a metadata refresh.
    fn fail(&mut self, error: Error) {
        let since = self.failure.take().map_or_else(Instant::now, |(since, _)| since);
        self.leader = None;
        self.failure = Some((since, error));
    }

    fn advance(
        &mut self,
        partition: TopicPartition,
        data: PartitionData,
        isolation: IsolationLevel,
        epochs: &mut BatchEpochs,
    ) -> Result<Option<PartitionRecords>, Error> {
        if data.error_code != 0
            && let Err(error) = check(&format!("partition {}-{}", partition.0, partition.1), data.error_code, None)
        {
            match error.code() {
                Some(ErrorCode::OffsetOutOfRange) => self.out_of_range = true,
                Some(code) if is_retriable(code) => self.fail(error),
                _ => return Err(error),
            }
            return Ok(None);
        }

        // The leader is new, or has truncated its log.
        if self.offset >= data.high_watermark && self.to.is_some() {
            let resource = format!("partition {}-{}", partition.0, partition.1);
            let message = format!("it now ends at offset {}", data.high_watermark);
            self.fail(Error::Api { resource, code: ErrorCode::OffsetNotAvailable, message });
            return Ok(None);
        }

        let read_committed = isolation == IsolationLevel::ReadCommitted;
        // A bounded range ends at an open transaction instead of waiting for it. A new leader can briefly report a lower
        // high watermark than its predecessor, which must not end the range.
        if read_committed && (0..data.high_watermark).contains(&data.last_stable_offset) {
            let stable = data.last_stable_offset.max(self.offset);
            self.is_blocked |= self.to.is_some_and(|to| stable < to);
            self.to = self.to.map(|to| to.min(stable));
        }

        let from = self.offset;
        let mut aborted = AbortedFilter::new(data.aborted_transactions.filter(|_| read_committed).unwrap_or_default());
        let mut next_offset = from;
        let mut has_gaps = false;

        let mut records = decode_filtered(data.records.unwrap_or_default(), from, |batch| {
            let view = batch.view();
            let end = view.last_offset() + 1;
            has_gaps |= end - i64::from(view.count()) > next_offset;
            next_offset = next_offset.max(end);
            epochs.push(view.base_offset(), view.leader_epoch());
            !aborted.skip_if_aborted(view)
        })?;

        if next_offset > from {
            self.epoch = epochs.position(next_offset).epoch.filter(|epoch| *epoch >= 0);
        }

        self.offset = next_offset;
        self.is_at_end = next_offset >= if read_committed { data.last_stable_offset } else { data.high_watermark };
        // While a bucket keeps failing, errors alternate with the empty responses of each new attempt to read it.
        let code = self.failure.as_ref().and_then(|(_, error)| error.code());
        if self.is_at_end || next_offset > from || code != Some(ErrorCode::KafkaStorageError) {
            self.failure = None;
        }

        if let Some(to) = self.to {
            records.retain(|record| record.offset < to);
            next_offset = next_offset.min(to);
        }
        Ok((next_offset > from).then_some(PartitionRecords { partition, records, next_offset, has_gaps }))
    }
}

async fn fetch(
    broker: &BrokerClient,
    positions: &[(TopicPartition, position::Position)],
    isolation: IsolationLevel,
) -> Result<FetchResponse, Error> {
    let connection = broker.connection().await?;
    let version = connection.version::<FetchRequest>()?.min(LAST_VERSION_WITH_TOPIC_NAMES);
    connection.send_version(version, &fetch_request(positions, isolation, version)).await
}

fn fetch_request(
    positions: &[(TopicPartition, position::Position)],
    isolation: IsolationLevel,
    version: i16,
) -> FetchRequest {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for ((topic, partition), from) in positions {
        let epoch = from.epoch.filter(|_| version >= FIRST_VERSION_WITH_EPOCHS);
        let partition = FetchPartition::default()
            .with_partition(*partition)
            .with_fetch_offset(from.offset)
            .with_last_fetched_epoch(epoch.unwrap_or(-1))
            .with_partition_max_bytes(PARTITION_MAX_BYTES);
        match topics.iter_mut().find(|entry| entry.topic.as_str() == topic) {
            Some(entry) => entry.partitions.push(partition),
            None => topics.push(FetchTopic::default().with_topic(topic_name(topic)).with_partitions(vec![partition])),
        }
    }

    FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_wait_ms(FETCH_MAX_WAIT_MS)
        .with_min_bytes(1)
        .with_max_bytes(FETCH_MAX_BYTES)
        .with_isolation_level(isolation as i8)
        .with_session_epoch(-1)
        .with_topics(topics)
}
