//! Copies every readable batch into a new store, and sets the damaged one aside.

use std::fs;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use millrace_core::storage::layout::{self, STORE};
use millrace_log::manager::NoopObserver;
use millrace_log::salvage::TxnRepairs;
use millrace_log::{LogDerive, rows};
use millrace_store::{
    Batch, BatchMeta, KvBatch, LogStore, OfflineStore, Plog, Salvaged, StoreError, StoreOptions, StoredLog,
    open_log_store,
};

use super::Failure;
use super::losses::Losses;
use super::survey::Survey;
use crate::run::identity::Stopped;

/// Appends are queued in memory until a sync.
const SYNC_BYTES: usize = 16 << 20;

/// Returns where the damaged store is kept. An interrupted run can be repeated.
pub fn rebuild(dir: &Path, claimed: &Stopped) -> Result<Option<PathBuf>, Failure> {
    let store = dir.join(STORE);
    let partial = store.with_extension("repairing");
    let complete = store.with_extension("repaired");
    if store.exists() || !complete.exists() {
        [&partial, &complete].into_iter().filter(|path| path.exists()).try_for_each(fs::remove_dir_all)?;
        copy(&Survey::open(dir)?, &partial).inspect_err(|_| drop(fs::remove_dir_all(&partial)))?;
        fs::rename(&partial, &complete)?;
    }

    claimed.replace_id()?;
    let kept = layout::set_store_aside(dir)?;
    millrace_files::rename(&complete, &store)?;
    Ok(kept)
}

fn copy(survey: &Survey, target: &Path) -> Result<(), StoreError> {
    let store = open_log_store(target, StoreOptions::default(), Arc::new(LogDerive))?;
    let mut out = KvBatch::default();
    let mut unsynced = 0;
    for (id, assignment) in &survey.assignments {
        let Some(log) = survey.store.logs.get(id) else { continue };
        let plog = store.open(*id, log.class, Arc::new(NoopObserver))?;
        if let Some(first_gap) = copy_log(&survey.store, log, &*store, &*plog, &mut unsynced)? {
            rows::put_first_gap(&mut out, *id, first_gap);
        }
        rows::put_assignment(&mut out, *id, assignment);
        rows::put_next_plog(&mut out, id + 1);

        // Without the index, the log may have dead batches again, so the cleaner must start over.
        if let Ok(Some(checkpoint @ [clean_end, ..])) = rows::get_cleaner(&survey.store, *id)
            && survey.store.has_whole_index()
            && clean_end <= plog.bounds().end
        {
            rows::put_cleaner(&mut out, *id, checkpoint);
        }
    }

    store.rows().write(out, true)?;
    store.close()
}

/// Returns the offset of the first gap or recreated marker, from which the copy may differ from other replicas.
fn copy_log(
    source: &OfflineStore,
    log: &StoredLog,
    store: &dyn LogStore,
    plog: &dyn Plog,
    unsynced: &mut usize,
) -> Result<Option<i64>, StoreError> {
    let TxnRepairs { markers, dropped } = Losses::of(source, plog.id(), log)?.transactions;
    let mut first_gap = None;

    for (index, batch) in log.batches.iter().enumerate() {
        let BatchMeta { base_offset, last_offset, leader_epoch, max_timestamp, .. } = batch.meta;
        if !dropped.contains_key(&base_offset)
            && let Salvaged::Intact(bytes) | Salvaged::Recovered { bytes, .. } | Salvaged::Corrected { bytes, .. } =
                source.salvage(plog.id(), batch)?
        {
            let end = plog.bounds().end.max(log.start);
            first_gap = first_gap.or((base_offset > end).then_some(end));
            plog.append(Batch { base_offset, last_offset, leader_epoch, max_timestamp, bytes })?;
        }

        let next_offset = log.batches.get(index + 1).map_or(i64::MAX, |next| next.meta.base_offset);
        for (offset, marker) in markers.range(base_offset..next_offset) {
            first_gap.get_or_insert(plog.bounds().end);
            plog.append(marker.batch(*offset, batch.meta))?;
        }

        *unsynced += batch.meta.size as usize;
        if *unsynced >= SYNC_BYTES {
            *unsynced = 0;
            store.sync()?;
        }
    }

    plog.set_log_start(log.start)?;
    Ok(first_gap)
}

/// Gives `path` and everything in it the owner of `dir`, because a repair is often run as root.
pub fn keep_owner(dir: &Path, path: &Path) -> std::io::Result<()> {
    let owner = dir.metadata()?;
    let found = path.symlink_metadata()?;
    if found.uid() != owner.uid() && found.uid() == 0 {
        lchown(path, Some(owner.uid()), Some(owner.gid()))?;
    }
    if found.is_dir() {
        for entry in fs::read_dir(path)? {
            keep_owner(dir, &entry?.path())?;
        }
    }
    Ok(())
}
