//! Starts the tasks of share sessions and share partitions. None runs while this broker has neither.

use std::sync::{Arc, Weak};
use std::time::Duration;

use millrace_metadata::ErrorCode;
use millrace_net::Conn;
use millrace_replica::Partition;
use millrace_share::{SessionKey, ShareKey};
use millrace_tasks::{critical, restarting};
use tokio::time::Instant;

use super::task;
use crate::Broker;
use crate::share::partitions::Hosted;
use crate::share::partitions::State;

/// How often closed connections and lost leadership are looked for.
const SWEEP_INTERVAL: Duration = Duration::from_millis(250);

/// Opens a share session, which lasts no longer than `conn`.
///
/// # Errors
/// `SHARE_SESSION_LIMIT_REACHED` if no session ends before `deadline`. Clients retry without a backoff.
pub async fn open_session(
    broker: &Arc<Broker>,
    key: SessionKey<'_>,
    conn: &Arc<Conn>,
    deadline: Instant,
) -> Result<(), ErrorCode> {
    loop {
        let opened = {
            let mut state = broker.fetch.share_partitions.0.lock();
            start_sweeper(broker, &mut state);
            state.open(key, conn, broker.config.current().share.max_sessions, &|group| broker.share_rules(group))
        };
        if opened.is_ok() || Instant::now() >= deadline {
            return opened;
        }
        tokio::time::sleep_until(deadline.min(Instant::now() + SWEEP_INTERVAL)).await;
    }
}

/// The share partition of `key`, whose log is `replica`. Starts to load it if necessary.
///
/// # Errors
/// `NOT_LEADER_OR_FOLLOWER`
pub fn host(broker: &Arc<Broker>, key: ShareKey, replica: Arc<Partition>) -> Result<Arc<Hosted>, ErrorCode> {
    let mut state = broker.fetch.share_partitions.0.lock();
    let led_since = replica.led_since().filter(|_| !state.is_stopped).ok_or(ErrorCode::NotLeaderOrFollower)?;
    if let Some(hosted) = state.partitions.get(&key).filter(|hosted| hosted.is_open()) {
        return Ok(hosted.clone());
    }

    let hosted = Arc::new(Hosted::new(key.clone(), replica, led_since));
    let previous = state.partitions.insert(key, hosted.clone());
    for old in previous.iter().filter(|previous| !previous.is_led()) {
        old.close(ErrorCode::NotLeaderOrFollower);
    }
    start_sweeper(broker, &mut state);
    tokio::spawn(critical("share-partition", run(broker.clone(), hosted.clone(), previous)));
    Ok(hosted)
}

async fn run(broker: Arc<Broker>, hosted: Arc<Hosted>, mut previous: Option<Arc<Hosted>>) {
    let serve = async {
        // Its last write must precede the read.
        if let Some(previous) = &previous {
            previous.closed().await;
        }
        previous = None;
        task::serve(&broker, &hosted).await
    };

    tokio::select! {
        error = serve => hosted.close(error),
        () = hosted.closed() => previous.iter().for_each(|previous| previous.close(ErrorCode::NotLeaderOrFollower)),
    }

    let partitions = &mut broker.fetch.share_partitions.0.lock().partitions;
    if partitions.get(&hosted.key).is_some_and(|current| Arc::ptr_eq(current, &hosted)) {
        partitions.remove(&hosted.key);
    }
}

fn start_sweeper(broker: &Arc<Broker>, state: &mut State) {
    if !std::mem::replace(&mut state.has_sweeper, true) {
        tokio::spawn(restarting("share-sweeper", Arc::downgrade(broker), run_sweeper));
    }
}

async fn run_sweeper(broker: Weak<Broker>) {
    tokio::time::sleep(SWEEP_INTERVAL).await;
    while broker.upgrade().is_some_and(|broker| sweep(&broker)) {
        tokio::time::sleep(SWEEP_INTERVAL).await;
    }
}

/// Returns whether anything is left to watch.
fn sweep(broker: &Broker) -> bool {
    let mut state = broker.fetch.share_partitions.0.lock();
    state.close_disconnected(&|group| broker.share_rules(group));
    for (key, hosted) in &state.partitions {
        if !hosted.is_led() {
            hosted.close(ErrorCode::NotLeaderOrFollower);
        } else if !state.sessions.has_group(&key.group) {
            hosted.retire();
        }
    }
    state.has_sweeper = !state.is_stopped && (state.sessions.count() > 0 || !state.partitions.is_empty());
    state.has_sweeper
}
