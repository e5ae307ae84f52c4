//! The task that drives one replica fetcher over one connection to the leader. It sends the next request only when all
//! records of the last response are durable, because the leader takes the fetch offset as an acknowledgement.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use millrace_metadata::{ErrorCode, Image, NodeId, TopicId};
use millrace_replica::{EpochEnd, Fetcher, ReplicaFetch, ReplicaFetched, ReplicaFetchedPartition};
use millrace_wire::follower_fetch::{FetchedPartition, FollowedPartition, FollowerFetchRequest, FollowerFetchResponse};
use tokio::time::sleep;

use super::Replication;
use super::fetch_session::FetchSession;
use super::leader_connection::{Address, ConnectionError, LeaderConnection, SocketOptions};
use crate::replication::throttle::{self, FOLLOWER_REPLICAS};

/// Topic and partition.
type Key = (TopicId, i32);

/// Delay after a fetch is cancelled for new partitions, so that partitions added together share one request.
const BATCH_DELAY: Duration = Duration::from_millis(5);

/// Longest pause of a throttled partition before the rate is checked again.
const THROTTLE_RECHECK_MS: i64 = 1000;

#[derive(Debug, thiserror::Error)]
enum FetchError {
    #[error("the leader has no endpoint for listener {0}")]
    NoEndpoint(String),
    #[error("{0}")]
    Connection(#[from] ConnectionError),
    #[error("the leader returned {0:?}")]
    ErrorResponse(ErrorCode),
}

enum FetchOutcome {
    Response(FollowerFetchResponse),
    /// Partitions were added while the leader was still holding the fetch.
    Cancelled,
}

/// Fetches until the future is dropped.
pub async fn run(replication: Replication, fetcher: Arc<Fetcher>) {
    let session = FetchSession::default();
    let mut task =
        FetchTask { replication, fetcher, session, connection: None, failing: false, throttled: BTreeSet::new() };
    loop {
        task.fetcher.synced().await;
        task.pause_throttled();
        task.check_address();
        // The next request includes all assignments so far, so their wakeup must not cancel it.
        let _ = task.fetcher.woken().now_or_never();
        let now = task.replication.clock.monotonic_ms();
        match task.fetcher.request(now, task.session.is_new()) {
            None => task.wait_for_work().await,
            Some(fetch) => task.fetch_once(&fetch).await,
        }
    }
}

struct FetchTask {
    replication: Replication,
    fetcher: Arc<Fetcher>,
    session: FetchSession,
    connection: Option<(Address, LeaderConnection)>,
    /// Whether the last fetch failed. Only the first failure in a row is logged at INFO.
    failing: bool,
    /// Partitions that are paused while the follower rate is exceeded (KIP-73).
    throttled: BTreeSet<Key>,
}

impl FetchTask {
    /// Waits until there may be something to fetch.
    async fn wait_for_work(&self) {
        if !self.fetcher.is_synced() || self.fetcher.has_due() {
            // A new partition's log end was not durable yet, and its wakeup is consumed. The caller waits for that sync.
            return;
        }

        let now = self.replication.clock.monotonic_ms();
        let backoff = async {
            match self.fetcher.wake_at() {
                Some(at) => sleep(Duration::from_millis(u64::try_from(at - now).unwrap_or(0).max(1))).await,
                None => std::future::pending().await,
            }
        };

        tokio::select! {
            () = backoff => {}
            () = self.fetcher.woken() => {}
        }
    }

    async fn fetch_once(&mut self, fetch: &ReplicaFetch) {
        match self.fetch(fetch).await {
            Ok(FetchOutcome::Response(response)) => self.handle_response(response).await,
            Ok(FetchOutcome::Cancelled) => {
                self.disconnect();
                self.fetcher.cancel_request();
                sleep(BATCH_DELAY).await;
            }
            Err(failure) => self.fail(&failure),
        }
    }

    fn disconnect(&mut self) {
        self.connection = None;
        self.session.reset();
    }

    fn fail(&mut self, failure: &FetchError) {
        self.disconnect();
        let leader = self.fetcher.leader();
        if matches!(failure, FetchError::Connection(ConnectionError::Io(_))) {
            self.replication.suspects.suspect(leader);
        }

        if self.failing {
            tracing::debug!(leader, %failure, "fetch from the leader failed again");
        } else {
            tracing::info!(leader, %failure, "fetch from the leader failed; retrying");
        }

        self.failing = true;
        self.fetcher.failed(self.replication.clock.monotonic_ms());
    }

    async fn fetch(&mut self, fetch: &ReplicaFetch) -> Result<FetchOutcome, FetchError> {
        let config = self.replication.settings();
        let settings = &config.replication;
        let partitions = partitions(fetch);
        let forgotten = forgotten(fetch);

        // Paused partitions are not in this request, so it must return by the time they resume.
        let pause = self
            .fetcher
            .wake_at()
            .map(|at| u64::try_from(at - self.replication.clock.monotonic_ms()).unwrap_or(0).max(1));
        let wait_ms = u64::from(settings.fetch_wait_ms).min(pause.unwrap_or(u64::MAX));

        let request = FollowerFetchRequest {
            max_wait_ms: i32::try_from(wait_ms).unwrap_or(i32::MAX),
            min_bytes: settings.fetch_min_bytes,
            max_bytes: settings.response_max_bytes,
            session_id: self.session.id,
            session_epoch: self.session.epoch,
            replica_id: self.replication.node_id,
            replica_epoch: *self.replication.epoch.borrow(),
            partitions: &partitions,
            forgotten: &forgotten,
        };

        let max_wait = Duration::from_millis(settings.fetch_wait_ms.into());
        let fetcher = self.fetcher.clone();
        let connection = self.connect().await?;
        connection.send(&request).await?;

        let early = tokio::select! {
            biased;
            response = connection.receive(max_wait) => Some(response?),
            () = fetcher.woken() => None,
        };
        match early {
            Some(response) => Ok(FetchOutcome::Response(response)),
            None if connection.is_receiving() => Ok(FetchOutcome::Response(connection.receive(max_wait).await?)),
            None => Ok(FetchOutcome::Cancelled),
        }
    }

    /// Disconnects if the leader has a new address or has restarted. The old connection is dead, and its failure must
    /// not make the running leader a suspect.
    fn check_address(&mut self) {
        if let Some((connected, _)) = &self.connection
            && self.address().ok().as_ref() != Some(connected)
        {
            self.disconnect();
        }
    }

    async fn connect(&mut self) -> Result<&mut LeaderConnection, FetchError> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.open_connection().await?,
        };
        Ok(&mut self.connection.insert(connection).1)
    }

    async fn open_connection(&self) -> Result<(Address, LeaderConnection), FetchError> {
        let address = self.address()?;
        let options = SocketOptions::of(&self.replication.settings(), &self.replication.tls);
        let client_id = format!("broker-{}-fetcher-{}", self.replication.node_id, self.fetcher.id());
        let connection = LeaderConnection::connect(&address, client_id, options).await?;
        Ok((address, connection))
    }

    fn address(&self) -> Result<Address, FetchError> {
        let listener = &self.replication.settings().inter_broker_listener;
        let address = Address::of(&self.replication.images.borrow(), self.fetcher.leader(), listener);
        address.ok_or_else(|| FetchError::NoEndpoint(listener.clone()))
    }

    async fn handle_response(&mut self, response: FollowerFetchResponse) {
        match code(response.error) {
            ErrorCode::None => {}
            // The leader evicted the session or restarted. The partitions themselves have no error.
            ErrorCode::FetchSessionIdNotFound
            | ErrorCode::InvalidFetchSessionEpoch
            | ErrorCode::FetchSessionTopicIdError => {
                self.session.reset();
                return self.fetcher.cancel_request();
            }
            error => return self.fail(&FetchError::ErrorResponse(error)),
        }

        self.session.advance(response.session_id);
        self.replication.suspects.clear(self.fetcher.leader());
        if std::mem::take(&mut self.failing) {
            tracing::info!(leader = self.fetcher.leader(), "resumed fetching from the leader");
        }

        let throttle = u64::try_from(response.throttle_ms).unwrap_or(0);
        self.replication.meters.replicated_in(response.record_bytes());
        self.count_throttled(&response);

        let fetched = ReplicaFetched { partitions: response.partitions.into_iter().map(fetched).collect() };
        let high_watermarks: Vec<(Key, i64)> =
            fetched.partitions.iter().map(|p| ((p.topic_id, p.index), p.high_watermark)).collect();
        self.apply(fetched);
        self.record_lag(&high_watermarks);
        if throttle > 0 {
            sleep(Duration::from_millis(throttle)).await;
        }
    }

    fn apply(&self, fetched: ReplicaFetched) {
        let now = self.replication.clock.monotonic_ms();
        if self.fetcher.may_block(&fetched) {
            tokio::task::block_in_place(|| self.fetcher.response(now, fetched));
        } else {
            self.fetcher.response(now, fetched);
        }
    }

    /// Records the largest lag behind the high watermarks in a response.
    fn record_lag(&self, high_watermarks: &[(Key, i64)]) {
        let lags = high_watermarks.iter().filter_map(|(key, high_watermark)| self.lag(*key, *high_watermark));
        let max_lag = lags.max().unwrap_or(0).max(0);
        self.replication.meters.set_lag(self.fetcher.leader(), self.fetcher.id(), max_lag);
    }

    fn lag(&self, key: Key, high_watermark: i64) -> Option<i64> {
        let (topic, index) = key;
        let partition = self.replication.replicas.partition_by_id(&topic, index).ok()?;
        Some(high_watermark - partition.log_end_offset())
    }

    /// Charges the records of throttled replicas outside the ISR to the follower rate (KIP-73).
    fn count_throttled(&mut self, response: &FollowerFetchResponse) {
        let Some(rate) = self.replication.settings().replication.follower_rate else {
            return;
        };

        let image = self.replication.images.borrow().clone();
        let node = self.replication.node_id;

        let mut bytes = 0;
        for partition in response.partitions.iter().filter(|partition| !partition.records.is_empty()) {
            let key = (TopicId(partition.topic_id), partition.index);
            if is_throttled(&image, node, key) {
                bytes += partition.records.len();
                self.throttled.insert(key);
            }
        }
        self.replication.throttles.follower.record(bytes, rate, self.replication.clock.monotonic_ms());
    }

    /// Pauses the throttled partitions until the rate allows more, while the others keep fetching. The pause is capped
    /// because the rate and the lists of throttled replicas may change.
    fn pause_throttled(&mut self) {
        let now = self.replication.clock.monotonic_ms();
        let rate = self.replication.settings().replication.follower_rate;
        match rate.map_or(0, |rate| self.replication.throttles.follower.wait_ms(rate, now)) {
            0 => self.throttled.clear(),
            wait_ms => {
                let image = self.replication.images.borrow().clone();
                self.throttled.retain(|key| is_throttled(&image, self.replication.node_id, *key));

                let until = now + i64::try_from(wait_ms).unwrap_or(i64::MAX).min(THROTTLE_RECHECK_MS);
                self.fetcher.throttle_until(&self.throttled, until);
            }
        }
    }
}

fn is_throttled(image: &Image, node: NodeId, key: Key) -> bool {
    let (topic_id, index) = key;
    let Some(topic) = image.topic_by_id(&topic_id) else { return false };

    let in_sync = topic.partition(index).is_some_and(|partition| partition.isr.contains(&node));
    !in_sync && throttle::is_throttled_replica(image, &topic.name, FOLLOWER_REPLICAS, index, node)
}

fn code(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}

fn partitions(fetch: &ReplicaFetch) -> Vec<FollowedPartition> {
    let mut partitions: Vec<FollowedPartition> = fetch
        .partitions
        .iter()
        .map(|partition| FollowedPartition {
            topic_id: partition.topic_id.0,
            index: partition.index,
            leader_epoch: partition.leader_epoch,
            offset: partition.offset,
            last_fetched_epoch: partition.last_fetched_epoch,
            log_start: partition.log_start,
            max_bytes: i32::try_from(partition.max_bytes).unwrap_or(i32::MAX),
            high_watermark: partition.committed,
        })
        .collect();

    partitions.sort_by_key(|partition| (partition.topic_id, partition.index));
    partitions
}

fn forgotten(fetch: &ReplicaFetch) -> Vec<([u8; 16], i32)> {
    let mut forgotten: Vec<_> = fetch.forgotten.iter().map(|(topic, index)| (topic.0, *index)).collect();
    forgotten.sort_unstable();
    forgotten
}

fn fetched(partition: FetchedPartition) -> ReplicaFetchedPartition {
    ReplicaFetchedPartition {
        topic_id: TopicId(partition.topic_id),
        index: partition.index,
        error: code(partition.error),
        high_watermark: partition.high_watermark,
        last_stable_offset: partition.last_stable_offset,
        log_start: partition.log_start,
        diverging: partition.diverging.map(|end| EpochEnd { epoch: end.epoch, end: end.end_offset }),
        records: partition.records,
    }
}
