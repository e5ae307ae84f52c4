//! Reads the journal from the checkpoint on, and distinguishes a torn last write from damage. Changes no file.
//!
//! The journal is damaged if its readable groups end before the [`SyncMark`], or if a later group exists although every
//! group was synced before the next one was written.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use millrace_kv::sync_mark::{SyncMark, Words};
use millrace_kv::{StoreError, corrupt, refused};

use super::frame::{Entry, Header};
use super::replay::{self, Chain};
use crate::api::FlushPolicy;
use crate::disk::io::JournalFile;
use crate::options::StoreOptions;
use crate::rows::Checkpoint;

pub(crate) const JOURNAL_MARK: &str = "SYNCED_JOURNAL";

/// The words of the journal's mark: all groups before `next_group` are synced, and run `incarnation` had this policy.
pub(crate) fn mark(next_group: u64, incarnation: u64, flush: FlushPolicy) -> Words {
    [next_group, incarnation, u64::from(flush == FlushPolicy::Sync)]
}

pub(crate) struct ScannedFile {
    pub path: PathBuf,
    pub file: Arc<dyn JournalFile>,
    /// The header at its start, if it was ever written.
    pub header: Option<Header>,
    /// The frames that continue the journal.
    pub frames: Vec<(Entry, Bytes)>,
    /// Where they end; 0 if the file can be reused.
    pub position: u64,
    pub next_group: u64,
}

pub(crate) struct Scan {
    /// In the order of their segment numbers.
    pub files: Vec<ScannedFile>,
    pub next_group: u64,
    /// The groups before this one are known to be synced.
    pub synced_group: u64,
    pub next_segment: u64,
    /// The highest incarnation seen.
    pub incarnation: u64,
    pub loss: Option<StoreError>,
}

pub(crate) fn scan(store: &Path, options: &StoreOptions, checkpoint: Checkpoint) -> Result<Scan, StoreError> {
    let dir = store.join("journal");
    let unmarked = mark(0, checkpoint.incarnation, options.flush);
    let [marked_group, marked_incarnation, sync] = SyncMark::read(&store.join(JOURNAL_MARK)).unwrap_or(unmarked);

    // Only the last run's groups count as evidence: with `FlushPolicy::Os`, a power cut leaves holes.
    let last_run_synced = sync == 1 && marked_incarnation == checkpoint.incarnation;
    let mut files = open_files(&dir, options).map_err(|e| unreadable(&dir, &e))?;
    let mut chain = Chain { next_group: checkpoint.next_group, incarnation: 0 };
    let mut expected_group = marked_group;
    let mut next_segment = checkpoint.next_segment;
    let mut written_incarnation = 0;
    let mut end = None;

    for scanned in &mut files {
        let Some(header) = scanned.header else { continue };
        next_segment = next_segment.max(header.segment + 1);
        written_incarnation = written_incarnation.max(header.incarnation);
        if header.segment < checkpoint.next_segment {
            continue;
        }

        let mut later = Some(header);
        if header.group == chain.next_group {
            scanned.position = replay::replay(&scanned.file, header.segment, &mut chain, &mut |entry, body| {
                scanned.frames.push((entry, body))
            })
            .map_err(|e| unreadable(&dir, &e))?;
            scanned.next_group = chain.next_group;
            end = Some(format!("; the readable part ends at byte {} of {}", scanned.position, scanned.path.display()));
            later = replay::successor(&*scanned.file, header.segment, scanned.position, chain)
                .map_err(|e| unreadable(&dir, &e))?;
        }

        if let Some(later) = later
            && last_run_synced
            && later.incarnation == checkpoint.incarnation
        {
            expected_group = expected_group.max(later.group);
        }
    }

    written_incarnation = written_incarnation.max(chain.incarnation);
    let loss = if written_incarnation > checkpoint.incarnation {
        // A run syncs its incarnation to RocksDB before it writes a group.
        Some(corrupt(&store.join("db"), "RocksDB is older than the journal: a *.log file is damaged or missing"))
    } else if chain.next_group < expected_group {
        let first = chain.next_group;
        let last = expected_group - 1;
        let end = end.unwrap_or_default();
        Some(corrupt(&dir, format!("the journal is damaged: synced groups {first} to {last} are unreadable{end}")))
    } else {
        None
    };

    Ok(Scan {
        files,
        next_group: chain.next_group,
        synced_group: marked_group,
        next_segment,
        incarnation: checkpoint.incarnation.max(written_incarnation).max(marked_incarnation),
        loss,
    })
}

pub(crate) fn unreadable(dir: &Path, error: &io::Error) -> StoreError {
    refused(dir, format!("cannot read the journal: {error}"))
}

/// Syncs every segment of `store`, so that the mark may pass groups that were written without a sync.
pub(crate) fn sync_segments(store: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(store.join("journal"))? {
        match std::fs::File::open(entry?.path()) {
            // Ingested and removed meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            file => file?.sync_data()?,
        }
    }
    Ok(())
}

fn open_files(dir: &Path, options: &StoreOptions) -> io::Result<Vec<ScannedFile>> {
    let mut files = Vec::new();
    if !dir.exists() {
        return Ok(files);
    }

    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "seg") {
            let file: Arc<dyn JournalFile> = options.io.open(&path)?.into();
            let header = replay::header_at(&*file, 0)?;
            files.push(ScannedFile { path, file, header, frames: Vec::new(), position: 0, next_group: 0 });
        }
    }

    files.sort_unstable_by_key(|file| file.header.map(|header| header.segment));
    Ok(files)
}
