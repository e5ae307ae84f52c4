//! Opens the stores of all data directories, and decides what becomes of damaged ones.

use std::sync::Arc;

use millrace_controller::ControllerLink;
use millrace_log::LogDerive;
use millrace_replica::DirSetup;
use millrace_store::{Expect, FlushPolicy, LogStore, RocksLogStore, StoreError, StoreOptions, open_log_store};

use super::StartError;
use super::damage::{self, STORE};
use super::identity::{DataDir, DataDirs};
use crate::config::{self, BrokerConfig};

/// Share of `memory.limit` for data that is durable in the journal and not yet moved into the store.
const TAIL_SHARE: u64 = 2;
/// Journal segments of each directory; with their size the bound of that memory.
const SEGMENTS: u64 = 4;
/// Smallest and largest journal segment, in bytes.
const SEGMENT_BYTES: (u64, u64) = (4 << 20, 32 << 20);

/// The result of opening one directory's store.
pub type Attempt = Result<Arc<RocksLogStore>, StoreError>;

/// The directories with their stores.
pub struct Opened {
    pub dirs: Vec<DirSetup>,
    /// Nothing that was acknowledged can be missing: all were closed in good order, or every write was synced first.
    pub clean: bool,
}

/// Opens all stores in parallel. Blocks on the disks.
pub fn open(data: &[DataDir], config: &BrokerConfig) -> Vec<Attempt> {
    let open_one = |dir: &DataDir| {
        let expect = match dir.cluster_id {
            None => Expect::IntactOrNew,
            Some(_) if damage::loss_is_accepted(dir) => Expect::Loss,
            Some(_) => Expect::Intact,
        };
        open_store(dir, StoreOptions { expect, ..options(config, data.len()) })
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = data.iter().map(|dir| scope.spawn(|| open_one(dir))).collect();
        threads.into_iter().map(|t| t.join().unwrap_or(Err(StoreError::Closed))).collect()
    })
}

fn open_store(dir: &DataDir, options: StoreOptions) -> Attempt {
    open_log_store(dir.place.path.join(STORE), options, Arc::new(LogDerive))
}

/// Fails if the store of a directory without an identity did not open.
pub fn check_new(data: &[DataDir], attempts: &[Attempt]) -> Result<(), StartError> {
    let mut new = data.iter().zip(attempts).filter(|(dir, _)| dir.cluster_id.is_none());
    new.try_for_each(|(dir, attempt)| {
        attempt.as_ref().map(drop).map_err(|e| StartError::path(&dir.place.path, describe(e)))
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
    let synced = config.flush_policy == config::FlushPolicy::Sync;
    let is_clean = |(dir, attempt): (&DataDir, &Attempt)| {
        let closed = |store: &Arc<RocksLogStore>| synced || dir.cluster_id.is_none() || store.was_clean();
        attempt.as_ref().is_ok_and(closed) && !damage::loss_is_accepted(dir)
    };
    let clean = data.dirs.iter().zip(&attempts).all(is_clean);
    if attempts.iter().any(|attempt| matches!(attempt, Err(StoreError::Corrupt { .. }))) {
        let intact = data.dirs.iter().zip(&attempts).filter(|(_, attempt)| attempt.is_ok()).map(|(dir, _)| dir.id);
        let intact: Vec<_> = intact.collect();
        let at_risk = damage::partitions_at_risk(&*damage::current_image(controller).await, config.node_id, &intact);
        let options = options(config, attempts.len());
        for (dir, attempt) in data.dirs.iter_mut().zip(&mut attempts) {
            let Err(StoreError::Corrupt { path, what }) = attempt else { continue };
            if !at_risk.is_empty() {
                *what = format!("{path}: {what}. {}", damage::remedy(dir, &at_risk));
                *path = dir.place.path.display().to_string();
                continue;
            }
            let kept = damage::set_aside(dir, &data.cluster_id, config.node_id)?;
            let cleanup = kept.map(|kept| format!(", and delete {} once the replicas are in sync", kept.display()));
            tracing::error!(
                "{path}: {what}. Each partition has another replica in its ISR or ELR, so this broker fetches them again. Check the disk{}",
                cleanup.unwrap_or_default()
            );
            *attempt = tokio::task::block_in_place(|| open_store(dir, options.clone()));
        }
    }
    for (dir, _) in
        data.dirs.iter_mut().zip(&attempts).filter(|(dir, attempt)| attempt.is_ok() && damage::loss_is_accepted(dir))
    {
        damage::replace_id(dir, &data.cluster_id, config.node_id)?;
    }
    let healthy = attempts.iter().any(Result::is_ok);
    let mut dirs = Vec::with_capacity(attempts.len());
    for (dir, attempt) in data.dirs.iter().zip(attempts) {
        let store = match attempt {
            Ok(store) => Ok(store as Arc<dyn LogStore>),
            Err(error @ (StoreError::Corrupt { .. } | StoreError::Poisoned { .. })) if healthy => {
                tracing::error!(dir = %dir.place.path.display(), %error, "the directory stays offline");
                Err(error)
            }
            Err(error) => return Err(StartError::path(&dir.place.path, describe(&error))),
        };
        dirs.push(DirSetup { path: dir.place.path.clone(), id: dir.id, store });
    }
    Ok(Opened { dirs, clean })
}

fn options(config: &BrokerConfig, dirs: usize) -> StoreOptions {
    let tail = config.memory_limit / TAIL_SHARE / (dirs.max(1) as u64);
    StoreOptions {
        flush: match config.flush_policy {
            config::FlushPolicy::Sync => FlushPolicy::Sync,
            config::FlushPolicy::Os => FlushPolicy::Os,
        },
        segment_bytes: (tail / SEGMENTS).clamp(SEGMENT_BYTES.0, SEGMENT_BYTES.1),
        segments: SEGMENTS as usize,
        ..StoreOptions::default()
    }
}

/// The store's own text, without a second mention of the directory.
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
