//! Periodic tasks: retention, producer expiration and eviction, and high watermark checkpoints.

use std::sync::Arc;
use std::time::Duration;

use millrace_store::{KvBatch, StoreError};

use crate::manager::ReplicaManager;

/// How often the memory for producer state is checked. A producer that wrote within this time is not evicted.
const EVICTION_INTERVAL_MS: u64 = 250;

/// The settings for the background work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MaintenanceOptions {
    /// `log.initial.task.delay.ms`
    pub initial_delay_ms: u64,
    /// `log.retention.check.interval.ms`
    pub retention_check_interval_ms: u64,
    /// `producer.id.expiration.check.interval.ms`
    pub producer_expiry_check_interval_ms: u64,
    /// `producer.id.expiration.ms`
    pub producer_expiration_ms: i64,
    /// Above this, idle producers are evicted from memory.
    pub producer_state_bytes: u64,
}

impl Default for MaintenanceOptions {
    /// Kafka's defaults.
    fn default() -> MaintenanceOptions {
        MaintenanceOptions {
            initial_delay_ms: 30_000,
            retention_check_interval_ms: 300_000,
            producer_expiry_check_interval_ms: 600_000,
            producer_expiration_ms: 86_400_000,
            producer_state_bytes: u64::MAX,
        }
    }
}

impl ReplicaManager {
    /// Applies retention to all partitions led here. Blocks on disk. Returns the number of logs with expired records.
    pub fn apply_retention(&self, now_ms: i64) -> usize {
        let mut shortened = 0;
        for partition in self.partitions().iter().filter(|p| p.failure().is_none()) {
            if self.is_paused_for_backup() {
                // A new log start offset would make the backup repeat its snapshots. The next check continues.
                break;
            }

            let applied = if partition.is_leader() {
                partition.apply_retention(now_ms)
            } else {
                partition.log().note_append_times(partition.high_watermark(), now_ms).map(|()| false)
            };

            match applied {
                Ok(true) => {
                    shortened += 1;
                    let topic = partition.topic();
                    let index = partition.index();
                    tracing::debug!(%topic, partition = index, "retention found expired records");
                }
                Ok(false) => {}
                Err(StoreError::Closed) => {}
                Err(error) => {
                    tracing::warn!(topic = %partition.topic(), partition = partition.index(), %error, "retention failed");
                }
            }
        }

        if shortened > 0 {
            tracing::info!(partitions = shortened, "retention found expired records");
        }
        shortened
    }

    /// Removes producers that have been idle for `expiration_ms`. Blocks on disk. Returns their number.
    pub fn expire_producers(&self, now_ms: i64, expiration_ms: i64) -> usize {
        let mut removed = 0;
        for partition in self.partitions().iter().filter(|p| p.failure().is_none()) {
            match partition.log().expire_producers(now_ms, expiration_ms) {
                Ok(n) => removed += n,
                Err(StoreError::Closed) => {}
                Err(error) => {
                    tracing::warn!(topic = %partition.topic(), partition = partition.index(), %error, "failed to expire producers");
                }
            }
        }
        removed
    }

    /// See [`millrace_log::LogManager::evict_producers`].
    pub fn evict_producers(&self, limit_bytes: u64) {
        let partitions = self.partitions();
        if let Err(error) = self.logs().evict_producers(partitions.iter().map(|p| p.log()), limit_bytes) {
            // The store reports its own failures, and the next check tries again.
            tracing::debug!(%error, "failed to ingest the batches of idle producers");
        }
    }

    /// Checkpoints the high watermarks of replicated partitions for the next start. Not synced, because an older value
    /// is also a valid lower bound. Returns the number of checkpoints.
    pub fn checkpoint_high_watermarks(&self) -> usize {
        let mut checkpointed = 0;
        for dir in self.dirs() {
            let Ok(rows) = dir.rows() else { continue };
            // A truncation on a stalled disk must not delay other directories, so this never waits.
            let Some(_no_truncation) = dir.checkpointing().try_lock() else { continue };

            let mut batch = KvBatch::default();
            for partition in self.partitions().iter().filter(|p| Arc::ptr_eq(&p.log_dir(), dir)) {
                checkpointed += usize::from(partition.checkpoint_high_watermark(dir, &mut batch));
            }

            if !batch.is_empty()
                && let Err(error) = rows.write(batch, false)
            {
                tracing::warn!(dir = %dir.path().display(), %error, "failed to checkpoint high watermarks");
            }
        }

        checkpointed
    }

    /// Runs the periodic tasks until the future is dropped. `now_ms` is wall-clock time. `options` is read before each
    /// wait, so changed settings apply from the next interval.
    pub async fn maintain(self: Arc<Self>, now_ms: impl Fn() -> i64, options: impl Fn() -> MaintenanceOptions) {
        let eviction = async {
            loop {
                sleep_ms(EVICTION_INTERVAL_MS).await;
                let manager = self.clone();
                let limit_bytes = options().producer_state_bytes;
                if self.logs().producer_bytes() > limit_bytes {
                    run_blocking(move || manager.evict_producers(limit_bytes)).await;
                }
            }
        };

        let retention = async {
            sleep_ms(options().initial_delay_ms).await;
            loop {
                let manager = self.clone();
                let now = now_ms();
                run_blocking(move || manager.apply_retention(now)).await;
                sleep_ms(options().retention_check_interval_ms).await;
            }
        };

        let expiry = async {
            sleep_ms(options().initial_delay_ms.min(options().producer_expiry_check_interval_ms)).await;
            loop {
                let manager = self.clone();
                let now = now_ms();
                let expiration_ms = options().producer_expiration_ms;
                run_blocking(move || manager.expire_producers(now, expiration_ms)).await;
                sleep_ms(options().producer_expiry_check_interval_ms).await;
            }
        };

        let checkpoints = async {
            loop {
                sleep_ms(self.replication().checkpoint_interval_ms).await;
                let manager = self.clone();
                run_blocking(move || manager.checkpoint_high_watermarks()).await;
            }
        };

        futures::join!(eviction, checkpoints, retention, expiry);
    }
}

async fn sleep_ms(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms.max(1))).await;
}

async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) {
    // Fails if the runtime is shutting down, or after a panic, which has been logged.
    let _ = tokio::task::spawn_blocking(work).await;
}
