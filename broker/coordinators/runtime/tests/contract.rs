//! The runtime's contract, tested with a state machine that has nothing to do with groups: named counters.
#![allow(clippy::unwrap_used)]

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_coordinator::memory::MemoryLog;
use millrace_coordinator::*;
use millrace_metadata::ErrorCode::{self, CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
use millrace_records::{BatchBuilder, BatchHeader, HEADER_LEN};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
const EXPIRATION_INTERVAL_MS: i64 = 3_600_000;

thread_local! {
    /// The events of the test that runs on this thread.
    static EVENTS: RefCell<Vec<String>> = RefCell::default();
}

#[derive(PartialEq)]
struct Config {
    step: u8,
    max_batch_bytes: usize,
}

const CONFIG: Config = Config { step: 1, max_batch_bytes: 1 << 20 };

type Waiter = oneshot::Sender<Result<u8, ErrorCode>>;
struct Response(Waiter, Result<u8, ErrorCode>);

impl DeferredResponse for Response {
    fn send(self, result: Result<(), ErrorCode>) {
        let _ = self.0.send(result.and(self.1));
    }
}

/// A record's key is the name of a counter, and its value is one byte.
struct Counters {
    config: Arc<Config>,
    values: BTreeMap<Bytes, u8>,
    /// Parked requests to increment a counter later.
    delayed: Timers<(&'static str, Waiter)>,
    /// The writes of open transactions, by producer id.
    open: BTreeMap<i64, BTreeMap<Bytes, u8>>,
    loaded: bool,
}

impl Counters {
    fn increment(&mut self, name: &'static str, out: &mut Effects<Response>) -> u8 {
        let value = self.values.entry(name.into()).or_default();
        *value += self.config.step;
        out.records.put(|key| key.extend(name.bytes()), |bytes| bytes.push(*value));
        *value
    }
}

impl StateMachine for Counters {
    type Config = Config;
    type Response = Response;
    type ReplayError = &'static str;

    const LINGER: Duration = Duration::from_millis(4);

    fn runtime_config(&Config { max_batch_bytes, .. }: &Config) -> RuntimeConfig {
        RuntimeConfig {
            commit_timeout: COMMIT_TIMEOUT,
            max_batch_bytes,
            expiration_interval_ms: EXPIRATION_INTERVAL_MS,
        }
    }

    fn configure(&mut self, config: Arc<Config>) {
        self.config = config;
    }

    fn replay(&mut self, record: ReplayRecord, _: Now) -> Result<(), &'static str> {
        assert!(!self.loaded);
        let name = record.key.ok_or("no key")?;
        let values = record.transactional_producer.map_or(&mut self.values, |(id, _)| self.open.entry(id).or_default());
        match record.value.as_deref() {
            Some(&[value]) => values.insert(name, value),
            Some(_) => return Err("bad value"),
            None => values.remove(&name),
        };
        Ok(())
    }

    fn replay_marker(&mut self, marker: Marker) {
        let writes = self.open.remove(&marker.producer_id).filter(|_| marker.committed);
        self.values.extend(writes.unwrap_or_default());
    }

    fn on_loaded(&mut self, _: Now, _: &mut Effects<Response>) {
        assert!(!std::mem::replace(&mut self.loaded, true));
    }

    fn tick(&mut self, now: Now, out: &mut Effects<Response>) {
        while let Some((_, (name, waiter))) = self.delayed.pop(now.monotonic_ms) {
            let value = self.increment(name, out);
            out.responses.push((Response(waiter, Ok(value)), Release::Committed));
        }
    }

    fn next_deadline(&self) -> Option<i64> {
        self.delayed.next_deadline()
    }

    fn expire(&mut self, _: Now, out: &mut Effects<Response>) {
        for name in std::mem::take(&mut self.values).into_keys() {
            out.records.delete(|key| key.extend(name));
        }
    }

    fn on_unload(&mut self, out: &mut Effects<Response>) {
        while let Some((_, (_, waiter))) = self.delayed.pop(i64::MAX) {
            out.responses.push((Response(waiter, Err(NotCoordinator)), Release::Now));
        }
    }

    fn log_event(_: i32, event: Event<'_, Self>) {
        if let Event::RecordSkipped { offset, error } = event {
            EVENTS.with_borrow_mut(|events| events.push(format!("{offset}: {error}")));
        }
    }
}

/// A runtime on an in-memory log. Requests go to partition 0.
struct Fixture {
    log: Arc<MemoryLog>,
    runtime: Runtime<Counters>,
}

impl Fixture {
    async fn start(config: Config) -> Fixture {
        let (log, start) = (Arc::new(MemoryLog::default()), Instant::now());
        let clock =
            Arc::new(move || Now { wall_ms: 1_700_000_000_000, monotonic_ms: start.elapsed().as_millis() as i64 });
        let new_state = |config| Counters {
            config,
            values: BTreeMap::new(),
            delayed: Timers::default(),
            open: BTreeMap::new(),
            loaded: false,
        };
        let fixture = Fixture {
            runtime: Runtime::start(Arc::new(config), log.clone(), clock, move |config, _| new_state(config)),
            log,
        };
        fixture.reload(0).await;
        fixture
    }

    async fn reload(&self, epoch: i32) {
        self.runtime.unload(0);
        self.runtime.load(0, epoch);
        self.runtime.loaded().await;
    }

    fn partition(&self) -> PartitionHandle<'_, Counters> {
        self.runtime.partition(0).unwrap()
    }

    fn increment(&self, name: &'static str) -> impl Future<Output = Result<u8, ErrorCode>> + use<> {
        let result = self.partition().writable().and_then(|p| p.run_committed(|s, _, out| Ok(s.increment(name, out))));
        async { result?.wait().await }
    }

    fn increment_after(&self, name: &'static str, delay_ms: i64) -> oneshot::Receiver<Result<u8, ErrorCode>> {
        let (waiter, response) = oneshot::channel();
        self.partition().run(|state, now, _| state.delayed.set(now.monotonic_ms + delay_ms, (name, waiter))).unwrap();
        response
    }

    async fn get(&self, name: &str) -> Result<Option<u8>, ErrorCode> {
        let partition = self.runtime.partition(0)?;
        partition.run_committed(|state, _, _| Ok(state.values.get(name.as_bytes()).copied()))?.wait().await
    }
}

async fn is_pending(future: &mut (impl Future + Unpin)) -> bool {
    timeout(Duration::from_millis(10), future).await.is_err()
}

#[tokio::test(start_paused = true)]
async fn a_record_without_a_waiter_shares_the_next_append() {
    let f = Fixture::start(CONFIG).await;
    let write_without_waiter = async || {
        f.partition().run(|state, _, out| state.increment("a", out)).unwrap();
        sleep(Counters::LINGER / 2).await;
        Instant::now()
    };

    let waited_from = write_without_waiter().await;
    assert_eq!(f.increment("a").await, Ok(2));
    assert_eq!((f.log.batches(0), waited_from.elapsed()), (1, Duration::ZERO));

    // A read waits for it too.
    let waited_from = write_without_waiter().await;
    assert_eq!(f.get("a").await, Ok(Some(3)));
    assert_eq!((f.log.batches(0), waited_from.elapsed()), (2, Duration::ZERO));

    write_without_waiter().await;
    assert_eq!(f.log.batches(0), 2);
    sleep(Counters::LINGER).await;
    assert_eq!(f.log.batches(0), 3);
}

#[tokio::test(start_paused = true)]
async fn reload_restores_each_partition_separately() {
    let f = Fixture::start(CONFIG).await;
    assert_eq!((f.increment("a").await, f.increment("a").await), (Ok(1), Ok(2)));
    f.runtime.load(1, 7);
    f.reload(1).await;
    assert_eq!(f.runtime.leader_epochs(), [(0, 1), (1, 7)]);
    let states: Vec<_> =
        f.runtime.partitions().map(|p| p.run(|state, _, _| (state.loaded, state.values.len()))).collect();
    assert_eq!(states, [Ok((true, 1)), Ok((true, 0))]);
    assert_eq!(f.get("a").await, Ok(Some(2)));
}

#[tokio::test(start_paused = true)]
async fn writes_reads_and_deferred_responses_wait_for_the_commit() {
    let f = Fixture::start(CONFIG).await;
    f.log.pause();
    let (mut write, mut deferred, mut read) = (pin!(f.increment("a")), f.increment_after("b", 1), pin!(f.get("a")));
    assert!(is_pending(&mut write).await && is_pending(&mut deferred).await && is_pending(&mut read).await);
    let (waiter, mut immediate) = oneshot::channel();
    f.partition().run(|_, _, out| out.responses.push((Response(waiter, Ok(9)), Release::Now))).unwrap();
    assert_eq!(immediate.try_recv(), Ok(Ok(9)));
    f.log.resume();
    assert_eq!((write.await, deferred.await, read.await), (Ok(1), Ok(Ok(1)), Ok(Some(1))));
}

#[tokio::test(start_paused = true)]
async fn a_write_that_times_out_may_still_commit() {
    let f = Fixture::start(CONFIG).await;
    f.log.pause();
    let start = Instant::now();
    assert_eq!((f.increment("a").await, start.elapsed()), (Err(CoordinatorNotAvailable), COMMIT_TIMEOUT));
    f.log.resume();
    f.reload(1).await;
    assert_eq!(f.get("a").await, Ok(Some(1)));
}

#[tokio::test(start_paused = true)]
async fn queued_records_share_batches_up_to_the_size_limit() {
    for (max_batch_bytes, batches) in [(1 << 20, 1), (200, 4)] {
        let f = Fixture::start(Config { max_batch_bytes, ..CONFIG }).await;
        let writes: Vec<_> = (0..20).map(|_| f.increment("a")).collect();
        assert_eq!(futures::future::try_join_all(writes).await, Ok((1..=20).collect()));
        assert_eq!(f.log.batches(0), batches);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_append_fails_all_waiting_requests_and_reloads() {
    let f = Fixture::start(CONFIG).await;
    f.increment("a").await.unwrap();
    let parked = f.increment_after("a", 60_000);
    f.log.fail_next(LogError::Unknown("timeout".into()));
    assert_eq!(f.increment_after("a", 1).await, Ok(Err(CoordinatorNotAvailable)));
    assert_eq!(parked.await, Ok(Err(NotCoordinator)));
    assert_eq!(f.get("a").await, Err(CoordinatorLoadInProgress));
    f.runtime.loaded().await;
    assert_eq!(f.increment("a").await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn no_batch_follows_a_rejected_one() {
    for error in [LogError::TooLarge, LogError::NotEnoughReplicas, LogError::Storage("no space".into())] {
        let f = Fixture::start(Config { max_batch_bytes: 200, ..CONFIG }).await;
        f.log.fail_next(error.clone());

        let writes: Vec<_> = (0..20).map(|_| f.increment("a")).collect();
        assert_eq!(futures::future::join_all(writes).await, vec![Err(error.error_code()); 20]);

        f.runtime.loaded().await;
        assert_eq!((f.log.batches(0), f.get("a").await), (0, Ok(None)));
    }
}

#[tokio::test(start_paused = true)]
async fn unloading_fails_uncommitted_and_parked_requests() {
    let f = Fixture::start(CONFIG).await;
    let (write, parked) = (f.increment("a"), f.increment_after("a", 60_000));
    f.runtime.unload(0);
    assert_eq!((write.await, parked.await), (Err(NotCoordinator), Ok(Err(NotCoordinator))));
    assert_eq!((f.get("a").await, f.log.batches(0)), (Err(NotCoordinator), 0));
}

#[tokio::test(start_paused = true)]
async fn loading_waits_for_the_high_watermark_and_then_applies_the_current_config() {
    let f = Fixture::start(CONFIG).await;
    f.log.set_committing(false);
    assert!(is_pending(&mut pin!(f.reload(1))).await);
    assert_eq!(f.get("a").await, Err(CoordinatorLoadInProgress));
    sleep(COMMIT_TIMEOUT).await;
    assert_eq!(f.get("a").await, Err(NotCoordinator));
    f.runtime.configure(Config { step: 5, ..CONFIG });
    f.log.set_committing(true);
    f.runtime.loaded().await;
    assert_eq!(f.increment("a").await, Ok(5));
    f.runtime.configure(CONFIG);
    assert_eq!(f.increment("a").await, Ok(6));
}

#[tokio::test(start_paused = true)]
async fn a_fenced_leader_can_neither_confirm_leadership_nor_write() {
    let f = Fixture::start(CONFIG).await;
    assert_eq!(f.partition().confirm_leadership(b"").await, Ok(()));
    f.log.set_epoch(0, 2);
    assert_eq!(f.partition().confirm_leadership(b"").await, Err(NotCoordinator));
    assert_eq!(f.get("a").await, Ok(None));
    assert_eq!((f.increment("a").await, f.log.batches(0)), (Err(NotCoordinator), 1));
}

#[tokio::test(start_paused = true)]
async fn a_small_isr_or_a_full_queue_rejects_writes_without_a_reload() {
    let f = Fixture::start(CONFIG).await;
    f.log.set_under_min_isr(true);
    assert_eq!((f.increment("a").await, f.get("a").await), (Err(CoordinatorNotAvailable), Ok(None)));
    f.log.set_under_min_isr(false);
    let large = vec![0; 1 << 19];
    f.partition().run(|_, _, out| (0..128).for_each(|_| out.records.delete(|key| key.extend(&large)))).unwrap();
    assert_eq!((f.increment("a").await, f.get("a").await), (Err(CoordinatorNotAvailable), Ok(None)));
    assert_eq!(f.increment("a").await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn an_earlier_deadline_wakes_the_timer_task() {
    let f = Fixture::start(CONFIG).await;
    let start = Instant::now();
    let mut late = f.increment_after("a", 30_000);
    assert!(is_pending(&mut late).await);
    assert_eq!((f.increment_after("a", 90).await, start.elapsed().as_millis()), (Ok(Ok(1)), 100));
    assert_eq!((late.await, start.elapsed().as_millis()), (Ok(Ok(2)), 30_000));
}

#[tokio::test(start_paused = true)]
async fn expiration_runs_periodically_and_its_tombstones_are_replayed() {
    let f = Fixture::start(CONFIG).await;
    for epoch in 1..3 {
        assert_eq!(f.increment("a").await, Ok(1));
        sleep(Duration::from_millis(EXPIRATION_INTERVAL_MS as u64 + 10)).await;
        f.reload(epoch).await;
        assert_eq!(f.get("a").await, Ok(None));
    }
}

#[tokio::test(start_paused = true)]
async fn replay_skips_invalid_records_and_records_below_the_log_start() {
    let f = Fixture::start(CONFIG).await;
    let deleted = f.increment("deleted");
    f.partition().run(|_, _, out| (0..20).for_each(|_| out.records.put(|_| (), |_| ()))).unwrap();
    assert_eq!((f.increment("kept").await, deleted.await, f.log.batches(0)), (Ok(1), Ok(1), 1));
    f.log.delete_before(0, 1);
    f.reload(1).await;
    assert_eq!((f.get("deleted").await, f.get("kept").await), (Ok(None), Ok(Some(1))));
    assert_eq!(EVENTS.take(), Vec::from_iter((1..=10).map(|offset| format!("{offset}: bad value"))));
}

#[tokio::test(start_paused = true)]
async fn transaction_markers_are_replayed_in_log_order() {
    const TRANSACTIONAL: i16 = 0x10;
    const CONTROL: i16 = 0x30;
    let f = Fixture::start(CONFIG).await;
    for (attributes, producer_id, key) in [
        (TRANSACTIONAL, 1, &b"committed"[..]),
        (TRANSACTIONAL, 2, b"aborted"),
        (TRANSACTIONAL, 3, b"open"),
        (CONTROL, 2, &[0, 0, 0, 0]),
        (CONTROL, 1, &[0, 0, 0, 1]),
        // Not a transaction marker.
        (CONTROL, 3, &[0, 0, 0, 2]),
    ] {
        let mut records = BatchBuilder::new();
        records.append(0, Some(key), Some(if attributes == CONTROL { &[0; 6] } else { &[7] }));
        let header = BatchHeader { attributes, producer_id, ..BatchHeader::new(1, 0) };
        f.log.append(0, 0, header.encode(&records.finish()[HEADER_LEN..])).await.unwrap();
    }
    f.reload(1).await;
    let state = f.partition().run(|state, _, _| (state.values.clone(), Vec::from_iter(state.open.keys().copied())));
    assert_eq!(state, Ok((BTreeMap::from([("committed".into(), 7)]), vec![3])));
}
