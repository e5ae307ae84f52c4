//! Replication settings: follower fetching, ISR lag, throttles (KIP-73) and fetching from followers (KIP-392).

use crate::reader::Reader;

/// Times in ms, sizes in bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicationConfig {
    /// Fetchers per source broker (`num.replica.fetchers`).
    pub fetchers: usize,
    /// Limit per partition in a fetch response.
    pub fetch_max_bytes: i32,
    /// Limit for a whole fetch response.
    pub response_max_bytes: i32,
    pub fetch_min_bytes: i32,
    pub fetch_wait_ms: u32,
    pub backoff_ms: u32,
    /// Interval between high watermark checkpoints.
    pub checkpoint_interval_ms: u64,
    /// A follower that has not caught up for this long leaves the ISR.
    pub lag_time_max_ms: i64,
    pub socket_timeout_ms: u32,
    /// `None` keeps the OS default.
    pub receive_buffer: Option<usize>,
    /// Directs consumers to a replica in their rack.
    pub rack_aware: bool,
    /// Leader-side replication throttle in bytes per second; `None` is unlimited.
    pub leader_rate: Option<u64>,
    /// Follower-side replication throttle in bytes per second; `None` is unlimited.
    pub follower_rate: Option<u64>,
    /// Throttle for moves between log directories in bytes per second; `None` is unlimited.
    pub move_rate: Option<u64>,
}

/// The two selectors that Kafka ships.
const LEADER_SELECTOR: &str = "org.apache.kafka.common.replica.LeaderSelector";
const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

pub(super) fn replication(read: &Reader<'_>) -> Result<ReplicationConfig, String> {
    let rate = |key: &str| Some(read.number::<u64>(key)).filter(|rate| *rate < i64::MAX as u64);
    Ok(ReplicationConfig {
        fetchers: read.number("num.replica.fetchers"),
        fetch_max_bytes: read.number("replica.fetch.max.bytes"),
        response_max_bytes: read.number("replica.fetch.response.max.bytes"),
        fetch_min_bytes: read.number("replica.fetch.min.bytes"),
        fetch_wait_ms: read.number("replica.fetch.wait.max.ms"),
        backoff_ms: read.number("replica.fetch.backoff.ms"),
        checkpoint_interval_ms: read.number("replica.high.watermark.checkpoint.interval.ms"),
        lag_time_max_ms: read.number("replica.lag.time.max.ms"),
        socket_timeout_ms: read.number("replica.socket.timeout.ms"),
        receive_buffer: usize::try_from(read.number::<i64>("replica.socket.receive.buffer.bytes")).ok(),
        rack_aware: rack_aware(read)?,
        leader_rate: rate("leader.replication.throttled.rate"),
        follower_rate: rate("follower.replication.throttled.rate"),
        move_rate: rate("replica.alter.log.dirs.io.max.bytes.per.second"),
    })
}

fn rack_aware(read: &Reader<'_>) -> Result<bool, String> {
    match read.text("replica.selector.class").as_str() {
        "" | LEADER_SELECTOR => Ok(false),
        RACK_AWARE_SELECTOR => Ok(true),
        other => Err(format!(
            "replica.selector.class={other}: classes cannot be loaded; use {RACK_AWARE_SELECTOR} or remove the setting"
        )),
    }
}
