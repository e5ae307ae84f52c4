//! Replays every readable journal frame, also those after a damaged one.

use std::cmp::Reverse;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use crc_fast::crc32_iscsi;
use millrace_kv::sync_mark::SyncMark;
use millrace_kv::{StoreError, refused};

use super::group::Group;
use super::stored::{Frame, Logs, Source, StoredBatch, StoredLog};
use crate::journal::frame::{self, ENTRY, Entry, GROUP_ALIGN, HEADER, Header, Kind};
use crate::journal::scan::JOURNAL_MARK;

/// The part of the journal that the data files lack.
pub(super) struct Replay {
    pub first_segment: u64,
    /// Unknown without a checkpoint.
    pub first_group: Option<u64>,
    /// Unknown unless the journal is intact.
    pub end_group: Option<u64>,
}

impl Replay {
    /// Returns whether the frames of all synced groups were found.
    pub(super) fn apply(&self, store: &Path, logs: &mut Logs) -> Result<bool, StoreError> {
        let mut groups = Vec::new();
        for entry in std::fs::read_dir(store.join("journal")).into_iter().flatten().flatten() {
            let path: Arc<Path> = entry.path().into();
            let bytes =
                std::fs::read(&path).map_err(|error| refused(&path, format!("cannot read the file: {error}")))?;
            groups.extend(find_groups(&bytes.into()).into_iter().map(|group| (group, path.clone())));
        }

        let end_group = self.end_group.unwrap_or(u64::MAX);
        groups.retain(|(group, _)| group.header.segment >= self.first_segment && group.header.group < end_group);
        groups.sort_by_key(|(group, _)| (group.header.group, Reverse(group.header.incarnation)));
        groups.dedup_by_key(|(group, _)| group.header.group);

        let mut incarnation = 0;
        let mut next_group = self.first_group;
        let mut is_consecutive = true;
        for (group, path) in groups {
            // A group with a lower incarnation followed a torn write and was never acknowledged.
            if group.header.incarnation < incarnation {
                continue;
            }
            incarnation = group.header.incarnation;

            if apply_group(&group, &path, logs) {
                is_consecutive &= next_group.is_none_or(|next| next == group.header.group);
                next_group = Some(group.header.group + 1);
            }
        }

        let synced_group = SyncMark::read(&store.join(JOURNAL_MARK)).map_or(0, |[group, ..]| group);
        Ok(is_consecutive && next_group.is_none_or(|next| next >= synced_group))
    }
}

/// The groups of the file's current use. Older groups of a recycled file have lower segment numbers.
fn find_groups(file: &Bytes) -> Vec<Group> {
    let mut groups: Vec<Group> = Vec::new();
    let mut position = 0;
    while position < file.len() {
        let group = Group::at(file, position).filter(|group| is_same_segment(group, &groups));
        let end = group.as_ref().map_or(position + HEADER, Group::end);
        position = end.next_multiple_of(GROUP_ALIGN as usize);
        groups.extend(group);
    }
    groups
}

fn is_same_segment(group: &Group, earlier: &[Group]) -> bool {
    earlier.first().is_none_or(|first| first.header.segment == group.header.segment)
}

/// Returns false if the group's directory is unreadable.
fn apply_group(group: &Group, segment: &Arc<Path>, logs: &mut Logs) -> bool {
    let Some(frames) = group.frames() else { return false };
    for (entry, range) in frames {
        let body = if range.end <= group.file.len() { group.file.slice(range) } else { Bytes::new() };
        let is_intact = frame::body_intact(&body, &entry);
        apply(entry, Frame { segment: segment.clone(), body, is_intact }, logs);
    }
    true
}

fn apply(entry: Entry, frame: Frame, logs: &mut Logs) {
    let log = logs.entry(entry.log).or_insert_with(|| StoredLog::new(entry.class, 0));
    let kept = log.batches.partition_point(|batch| batch.meta.last_offset < entry.base);
    log.class = entry.class;
    log.end = entry.end;

    match entry.kind {
        Kind::Append => {
            log.batches.truncate(kept);
            log.batches.push(StoredBatch { meta: entry.batch_meta(), source: Source::Journal(Box::new(frame)) });
        }
        Kind::Truncate => log.batches.truncate(kept),
        Kind::LogStart => log.start = log.start.max(entry.base),
        Kind::HighWatermark => {}
        Kind::Delete => drop(logs.remove(&entry.log)),
    }
}

/// For fuzzing: replays one segment.
pub(super) fn replay_bytes(segment: &Bytes) -> Logs {
    let mut logs = Logs::new();
    for group in find_groups(segment) {
        apply_group(&group, &Path::new("segment").into(), &mut logs);
    }
    logs
}

/// For fuzzing: makes a group of arbitrary bytes, with checksums that let them reach the frames.
pub(super) fn with_valid_header(bytes: &[u8]) -> Bytes {
    let directory = &bytes[..bytes.len() / 2 / ENTRY * ENTRY];
    let header = Header {
        segment: 0,
        group: 0,
        incarnation: 0,
        frames: (directory.len() / ENTRY) as u32,
        body_len: (bytes.len() - directory.len()) as u64,
        directory_crc: crc32_iscsi(directory),
    };
    [&header.encode()[..], bytes].concat().into()
}
