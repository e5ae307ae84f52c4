//! Opens the stores of all data directories, and replaces or takes offline the damaged ones.

use std::sync::Arc;
use std::time::Duration;

use millrace_config::{self, BrokerConfig};
use millrace_controller::ControllerLink;
use millrace_core::storage::layout::{self, STORE};
use millrace_log::LogDerive;
use millrace_metadata::{DirId, Image};
use millrace_replica::{DirSetup, keep_overtaken_logs, rank_returned_logs, unreported_moves};
use millrace_store::{
    CappedIo, DiskIo, Expect, FlushPolicy, LogStore, RocksLogStore, StoreError, StoreOptions, open_log_store,
};

use super::identity::{DataDir, DataDirs};
use super::rebuild::Rebuild;
use super::stale_store::{self, Older, Recorder};
use super::{StartError, damaged_store};

/// Data that is durable in the journal but not yet ingested may use `memory.limit` divided by this.
const TAIL_MEMORY_DIVISOR: u64 = 2;
/// Journal segments per directory. Their count and size bound that memory.
const SEGMENTS: u64 = 4;
/// Smallest and largest journal segment, in bytes.
const SEGMENT_BYTES: (u64, u64) = (4 << 20, 32 << 20);
/// Largest write-once segment, in bytes. 16 TB are then 120,000 files.
const MAX_WRITE_ONCE_BYTES: u64 = 128 << 20;

const ACCEPT_STALE: &str = " --accept-stale";
const REPORT_BACKOFF: Duration = Duration::from_secs(1);

/// The result of opening one directory's store.
pub type Attempt = Result<Arc<RocksLogStore>, StoreError>;

/// The directories with their stores.
pub struct Opened {
    pub dirs: Vec<DirSetup>,
    /// No acknowledged record can be missing: every store was closed cleanly, or every write was synced.
    pub clean: bool,
    pub recorder: Recorder,
    pub rebuild: Arc<Rebuild>,
}

/// Opens all stores in parallel. Blocks on the disks.
pub fn open(data: &[DataDir], config: &BrokerConfig) -> Vec<Attempt> {
    let open_one = |dir: &DataDir| {
        let expect = if dir.cluster_id.is_none() { Expect::IntactOrNew } else { Expect::Intact };
        open_store(dir, StoreOptions { expect, ..options(config, dir, data.len()) })
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = data.iter().map(|dir| scope.spawn(|| open_one(dir))).collect();
        threads.into_iter().map(|t| t.join().unwrap_or(Err(StoreError::Closed))).collect()
    })
}

fn open_store(dir: &DataDir, options: StoreOptions) -> Attempt {
    let opened = open_log_store(dir.config_dir.path.join(STORE), options, Arc::new(LogDerive));
    opened.inspect(|_| layout::mark_broker_dir(&dir.config_dir.path))
}

/// Fails if the store of a directory without an identity did not open.
pub fn check_new(data: &[DataDir], attempts: &[Attempt]) -> Result<(), StartError> {
    let mut new = data.iter().zip(attempts).filter(|(dir, _)| dir.cluster_id.is_none());
    new.try_for_each(|(dir, attempt)| {
        attempt.as_ref().map(drop).map_err(|e| StartError::path(&dir.config_dir.path, describe(e)))
    })
}

/// Replaces damaged stores with empty ones if other brokers have all their records. Otherwise a damaged directory stays
/// unchanged and offline, and the start fails if no directory is left.
pub async fn recover(
    mut attempts: Vec<Attempt>,
    data: &mut DataDirs,
    controller: &ControllerLink,
    config: &BrokerConfig,
) -> Result<Opened, StartError> {
    let image = damaged_store::current_image(controller).await;
    let stale = reject_stale(&mut attempts, &data.dirs, &image, config)?;
    let image = reconcile_dirs(image, &attempts, &data.dirs, controller, config).await?;
    let missing = damaged_store::missing_dirs(&image, config, &data.dirs);
    let synced = config.flush_policy == millrace_config::FlushPolicy::Sync;
    let is_clean = |(dir, attempt): (&DataDir, &Attempt)| {
        attempt.as_ref().is_ok_and(|store| synced || dir.cluster_id.is_none() || store.was_clean())
    };

    // An unclean registration removes the broker from the ELRs, after which it may copy its missing replicas again.
    let lacks_replicas = damaged_store::is_eligible_in(&missing, &image, config.node_id);
    let clean = !lacks_replicas && data.dirs.iter().zip(&attempts).all(is_clean);
    if attempts.iter().any(|attempt| matches!(attempt, Err(StoreError::Corrupt { .. }))) {
        let intact = data.dirs.iter().zip(&attempts).filter(|(_, attempt)| attempt.is_ok()).map(|(dir, _)| dir.id);
        let at_risk = damaged_store::partitions_at_risk(&image, config.node_id, &intact.collect::<Vec<_>>());
        let count = attempts.len();
        for (dir, attempt) in data.dirs.iter_mut().zip(&mut attempts) {
            let Err(StoreError::Corrupt { path, what }) = attempt else { continue };
            if !at_risk.is_empty() {
                let flags = if stale.contains(&dir.id) { ACCEPT_STALE } else { "" };
                *what = format!("{path}: {what}. {}", damaged_store::remedy(dir, &at_risk, flags));
                *path = dir.config_dir.path.display().to_string();
                continue;
            }

            let kept = damaged_store::set_aside(dir, &data.cluster_id, config.node_id)?;
            let cleanup = kept.map(|kept| format!(", and delete {} once the replicas are in sync", kept.display()));
            tracing::error!(
                "{path}: {what}. Each partition has another replica in its ISR or ELR, so this broker fetches them again. Check the disk{}",
                cleanup.unwrap_or_default()
            );
            *attempt = tokio::task::block_in_place(|| open_store(dir, options(config, dir, count)));
            if attempt.is_ok() {
                layout::mark_replacement(&dir.config_dir.path)
                    .map_err(|e| StartError::path(&dir.config_dir.path, e.to_string()))?;
            }
        }
    }

    let stores = attempts.iter().flatten().cloned().collect();
    let recorder = tokio::task::block_in_place(|| Recorder::announce(stores, &image))?;
    let healthy = attempts.iter().any(Result::is_ok);
    let mut dirs = Vec::with_capacity(attempts.len());

    for (dir, attempt) in data.dirs.iter().zip(attempts) {
        let store = match attempt {
            Ok(store) => Ok(store as Arc<dyn LogStore>),
            Err(error @ (StoreError::Corrupt { .. } | StoreError::Poisoned { .. })) if healthy => {
                tracing::error!(dir = %dir.config_dir.path.display(), %error, "the directory stays offline");
                Err(error)
            }
            Err(error) => return Err(StartError::path(&dir.config_dir.path, describe(&error))),
        };
        dirs.push(DirSetup { path: dir.config_dir.path.clone(), id: dir.id, store });
    }

    dirs.extend(missing);
    let rebuild = tokio::task::block_in_place(|| Rebuild::detect(&dirs, &image, config.node_id));
    Ok(Opened { dirs, clean, recorder, rebuild })
}

/// Deals with the directories that were lost or have returned since the last run. Returns the resulting image.
async fn reconcile_dirs(
    mut image: Arc<Image>,
    attempts: &[Attempt],
    dirs: &[DataDir],
    controller: &ControllerLink,
    config: &BrokerConfig,
) -> Result<Arc<Image>, StartError> {
    let mut opened: Vec<(DirId, &dyn LogStore)> = Vec::new();
    for (dir, attempt) in dirs.iter().zip(attempts) {
        if let Ok(store) = attempt {
            opened.push((dir.id, &**store));
        }
    }

    while let Some(report) = tokio::task::block_in_place(|| unreported_moves(&image, config.node_id, &opened)) {
        if let Err(error) = controller.submit(report).await {
            tracing::warn!(%error, "failed to report the replicas of a lost directory; retrying");
            tokio::time::sleep(REPORT_BACKOFF).await;
        }
        image = damaged_store::current_image(controller).await;
    }

    let registered = image.broker(config.node_id).into_iter().flat_map(|broker| &broker.dirs);
    for id in registered.filter(|id| dirs.iter().all(|dir| dir.id != **id)) {
        tracing::info!(%id, "a directory of the last run is not in log.dirs, or was emptied; its replicas count as lost");
    }

    let ranked = tokio::task::block_in_place(|| {
        keep_overtaken_logs(&image, config.node_id, &opened, &returned_dirs(&image, dirs, config))?;
        rank_returned_logs(&image, config.node_id, &opened)
    });
    ranked.map(|()| image).map_err(|error| StartError::part("data directories", error))
}

/// Those that were not part of the last run. A repair only changes a directory's id.
fn returned_dirs(image: &Image, dirs: &[DataDir], config: &BrokerConfig) -> Vec<DirId> {
    let Some(broker) = image.broker(config.node_id).filter(|broker| !broker.dirs.is_empty()) else { return Vec::new() };
    let was_present = |dir: &&DataDir| {
        let former = layout::former_ids(&dir.config_dir.path);
        broker.dirs.iter().any(|id| *id == dir.id || former.contains(&id.to_string()))
    };

    dirs.iter().filter(|dir| !was_present(dir)).map(|dir| dir.id).collect()
}

/// Treats stores that are older than the broker's last registration as damaged, and returns their directories.
///
/// # Errors
/// The metadata is older than a store.
fn reject_stale(
    attempts: &mut [Attempt],
    dirs: &[DataDir],
    image: &Image,
    config: &BrokerConfig,
) -> Result<Vec<DirId>, StartError> {
    let mut stale = Vec::new();
    for (dir, attempt) in dirs.iter().zip(attempts) {
        let Some(stored) = attempt.as_ref().ok().and_then(|store| store.registration().previous()) else { continue };
        let path = &dir.config_dir.path;
        match stale_store::compare(stored, config.node_id, dir.id, image) {
            None => {}
            Some(Older::Store) => {
                let what = "the store is an older copy: this broker has run since it was last written".to_owned();
                *attempt = Err(StoreError::Corrupt { path: path.join(STORE).display().to_string(), what });
                stale.push(dir.id);
            }
            Some(Older::Metadata) => {
                let why = format!(
                    "the cluster's metadata is an older copy: this directory has seen index {} of it. Restore the newer metadata, or run `millrace storage repair {}{ACCEPT_STALE}` to continue with the older one; see docs/recovery.md",
                    stored.index,
                    path.display()
                );
                return Err(StartError::path(path, why));
            }
        }
    }

    Ok(stale)
}

fn options(config: &BrokerConfig, dir: &DataDir, dirs: usize) -> StoreOptions {
    let tail = config.memory_limit / TAIL_MEMORY_DIVISOR / (dirs.max(1) as u64);
    StoreOptions {
        flush: match config.flush_policy {
            millrace_config::FlushPolicy::Sync => FlushPolicy::Sync,
            millrace_config::FlushPolicy::Os => FlushPolicy::Os,
        },
        segment_bytes: (tail / SEGMENTS).clamp(SEGMENT_BYTES.0, SEGMENT_BYTES.1),
        write_once_bytes: (tail / SEGMENTS).min(MAX_WRITE_ONCE_BYTES),
        segments: SEGMENTS as usize,
        io: match config.dir_max_bytes {
            Some(max_bytes) => Arc::new(CappedIo::new(dir.config_dir.path.clone(), max_bytes)),
            None => Arc::new(DiskIo),
        },
        ..StoreOptions::default()
    }
}

/// The store's error message, without repeating the directory.
fn describe(error: &StoreError) -> String {
    match error {
        StoreError::Refused { what, .. } | StoreError::Corrupt { what, .. } | StoreError::Poisoned { what, .. } => {
            what.clone()
        }
        StoreError::Full { free, needed, .. } => format!(
            "no space left ({free} bytes free, {needed} needed); free some space, or choose another directory with log.dirs"
        ),
        StoreError::Closed => "the store could not be opened".to_owned(),
    }
}
