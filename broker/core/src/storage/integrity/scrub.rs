//! Reads all stored batches in the background, so that damage is found before a consumer reaches it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_replica::LogDir;
use millrace_store::ScrubPosition;
use rand::seq::IteratorRandom;
use tokio::time::{Instant, sleep};

use crate::Broker;

const STEP_BYTES: u64 = 1 << 20;
const FIRST_PAUSE: Duration = Duration::from_secs(5);
/// A pass is followed by this pause, plus [`PAUSE_FACTOR`] times its own duration.
const MIN_PAUSE: Duration = Duration::from_secs(30);
const PAUSE_FACTOR: u32 = 4;
/// The rate is read again at least this often.
const MAX_STEP_PAUSE: Duration = Duration::from_secs(60);

/// Scrubs one directory until it is dropped.
pub async fn scrub(broker: Arc<Broker>, dir: Arc<LogDir>) {
    sleep(FIRST_PAUSE).await;
    // A broker that restarts before a pass ends still covers all logs over time.
    let first =
        dir.store().and_then(|store| store.plogs()).ok().and_then(|logs| logs.into_iter().choose(&mut rand::rng()));
    pass(&broker, &dir, (first.unwrap_or(0), 0)).await;
    loop {
        let begin = Instant::now();
        pass(&broker, &dir, (0, 0)).await;
        sleep(MIN_PAUSE + begin.elapsed() * PAUSE_FACTOR).await;
    }
}

async fn pass(broker: &Broker, dir: &Arc<LogDir>, from: ScrubPosition) {
    let mut next = Some(from);
    while let Some(from) = next {
        let rate = broker.config.current().scrub_rate;
        let dir = dir.clone();
        if rate == 0 || dir.is_offline() {
            return;
        }
        let step = tokio::task::spawn_blocking(move || dir.files()?.scrub(from, STEP_BYTES).ok()).await;
        // The store records damage itself.
        let Ok(Some((bytes, position))) = step else { return };
        broker.storage.scrubbed_bytes.fetch_add(bytes, Ordering::Relaxed);
        next = position;
        sleep(Duration::from_secs_f64(bytes as f64 / rate as f64).min(MAX_STEP_PAUSE)).await;
    }
}
