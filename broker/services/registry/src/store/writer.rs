//! Appends a change on the condition that the log has not grown since the state that decided it.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::future::BoxFuture;
use millrace_client::leader::Read;
use millrace_frontend::cluster::ClusterError;
use millrace_records::BatchBuilder;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout_at};

use super::follower::{Follower, Snapshot};
use super::issued_ids;
use super::topic::{self, Leadership};
use crate::error::{Code, RegistryError, Result};
use crate::state::{IdTotals, Record};

/// Clients time out after 30 s or more.
const WRITE_TIMEOUT: Duration = Duration::from_secs(25);
/// How long a committed change waits for this broker's copy, which stands still only while the topic has no leader.
const APPLY_WAIT: Duration = Duration::from_secs(2);
/// The longest pause before another attempt. A new record ends it.
const RETRY_WAIT: Duration = Duration::from_millis(100);
/// The broker nearest to the leader would win every race, so it pauses after this many writes in a row.
const WRITES_PER_PAUSE: u32 = 4;

/// The outcome of a request on one snapshot.
pub struct Decision {
    pub snapshot: Arc<Snapshot>,
    /// Empty if nothing changes.
    pub records: Vec<Record>,
    /// After these records, if they issue an id.
    pub id_totals: Option<IdTotals>,
    pub response: Vec<u8>,
}

pub struct Writer {
    follower: Arc<Follower>,
    min_replicas: i16,
    /// One write of this broker is in flight at a time.
    turn: Mutex<Streak>,
}

/// The writes that have followed each other without a pause.
#[derive(Default)]
struct Streak {
    writes: u32,
    /// How long the last one took, and when it ended.
    last: Option<(Duration, Instant)>,
}

impl Writer {
    pub fn new(follower: Arc<Follower>, min_replicas: i16) -> Writer {
        Writer { follower, min_replicas, turn: Mutex::default() }
    }

    /// Commits `first`, or what `decide` returns on a later snapshot. Returns the response.
    pub async fn write<'a>(
        &self,
        first: Decision,
        decide: impl Fn(Arc<Snapshot>) -> BoxFuture<'a, Result<Decision>>,
    ) -> Result<Vec<u8>> {
        let mut attempts = Attempts::default();
        let deadline = Instant::now() + WRITE_TIMEOUT;
        let written = timeout_at(deadline, self.write_in_turn(first, decide, &mut attempts)).await;

        let error = match written {
            Ok(Ok(decision)) => {
                self.wait_until_applied(&decision).await;
                return Ok(decision.response.clone());
            }
            Ok(Err(error)) => error,
            Err(_) => {
                ClusterError::Retriable(attempts.last_failure.unwrap_or("other changes came first".to_owned())).into()
            }
        };
        if attempts.in_doubt.is_empty() {
            return Err(error);
        }
        Err(RegistryError::new(Code::TIMEOUT, format!("The change may have been applied. {error}")))
    }

    /// Lookups by id use this broker's copy as it is, and must show what this broker has acknowledged.
    async fn wait_until_applied(&self, decision: &Decision) {
        let before = &decision.snapshot;
        if !decision.records.is_empty() {
            self.follower.wait_for(APPLY_WAIT, |now| now.end > before.end || now.leadership != before.leadership).await;
        }
    }

    async fn write_in_turn<'a>(
        &self,
        first: Decision,
        decide: impl Fn(Arc<Snapshot>) -> BoxFuture<'a, Result<Decision>>,
        attempts: &mut Attempts,
    ) -> Result<Arc<Decision>> {
        let mut streak = self.turn.lock().await;
        streak.pause_if_long().await;
        let mut decision = Arc::new(first);

        loop {
            let snapshot = self.follower.current().await?;
            if let Some(committed) = self.find_committed(&snapshot, attempts).await? {
                return Ok(committed);
            }
            if !Arc::ptr_eq(&snapshot, &decision.snapshot) {
                decision = Arc::new(decide(snapshot.clone()).await?);
            }
            if decision.records.is_empty() {
                return Ok(decision);
            }

            let started = Instant::now();
            match self.append(&decision, attempts).await {
                Ok(true) => {
                    streak.last = Some((started.elapsed(), Instant::now()));
                    return Ok(decision);
                }
                Ok(false) | Err(ClusterError::Conflict) => {}
                Err(ClusterError::Retriable(why) | ClusterError::Indeterminate(why)) => {
                    attempts.last_failure = Some(why)
                }
                Err(error) => return Err(error.into()),
            }
            self.follower
                .wait_for(RETRY_WAIT, |now| now.end != snapshot.end || now.leadership != snapshot.leadership)
                .await;
        }
    }

    /// Returns false if the decision was made for another leader, or before the topic existed.
    async fn append(
        &self,
        decision: &Arc<Decision>,
        attempts: &mut Attempts,
    ) -> std::result::Result<bool, ClusterError> {
        let cluster = &self.follower.cluster;
        let image = cluster.image();
        topic::check_writable(&image, &cluster.topic_defaults())?;
        let Some(route) = topic::route(cluster, &image) else {
            return topic::create(cluster, self.min_replicas).await.map(|()| false);
        };
        if Leadership::of(&image) != decision.snapshot.leadership {
            return Ok(false);
        }

        if let Some(totals) = decision.id_totals {
            issued_ids::store(cluster, &image, &decision.snapshot, totals).await?;
        }

        // It stays in doubt if this future is dropped.
        let timestamp = millrace_admin::timestamp::now_ms();
        attempts.in_doubt.push((decision.clone(), timestamp));
        let appended = route.append_at(decision.snapshot.end, batch(&decision.records, timestamp)).await;
        if !matches!(appended, Err(ClusterError::Indeterminate(_))) {
            attempts.in_doubt.pop();
        }
        appended.map(|_| true)
    }

    /// Settles the attempts without a response whose offset the log has passed. A repeated deletion would otherwise
    /// fail on its own result.
    async fn find_committed(&self, now: &Snapshot, attempts: &mut Attempts) -> Result<Option<Arc<Decision>>> {
        let cluster = &self.follower.cluster;
        while let Some(index) = attempts.in_doubt.iter().position(|(attempt, _)| attempt.snapshot.end < now.end) {
            let (attempt, timestamp) = attempts.in_doubt[index].clone();
            let read = Read { from: attempt.snapshot.end, max_bytes: 1, wait: Duration::ZERO };
            let fetched = cluster
                .retry(async |image: Arc<_>| {
                    topic::route(cluster, &image).ok_or(ClusterError::OutOfRange)?.read(read).await
                })
                .await?;
            let stored = fetched.records.into_iter().next();

            let (key, value) = &attempt.records[0];
            let is_own = stored.is_some_and(|it| {
                it.timestamp == timestamp && it.key.as_deref() == Some(key) && it.value.as_deref() == value.as_deref()
            });
            if is_own {
                return Ok(Some(attempt));
            }
            attempts.in_doubt.remove(index);
        }
        Ok(None)
    }
}

#[derive(Default)]
struct Attempts {
    /// The appends that got no response, each with the timestamp of its records.
    in_doubt: Vec<(Arc<Decision>, i64)>,
    last_failure: Option<String>,
}

impl Streak {
    /// Leaves the other brokers as much time as one write takes.
    async fn pause_if_long(&mut self) {
        let Some((duration, _)) = self.last.filter(|(duration, ended)| ended.elapsed() < *duration) else {
            self.writes = 0;
            return;
        };

        self.writes += 1;
        if self.writes.is_multiple_of(WRITES_PER_PAUSE) {
            sleep(duration.min(RETRY_WAIT)).await;
        }
    }
}

fn batch(records: &[Record], timestamp: i64) -> BytesMut {
    let mut builder = BatchBuilder::new();
    for (key, value) in records {
        builder.append(timestamp, Some(key), value.as_deref());
    }
    builder.finish()
}
