//! Replays every readable journal frame, also those after a damaged one.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use crc_fast::crc32_iscsi;
use millrace_kv::{StoreError, corrupt, refused};

use super::{Logs, Source, StoredBatch, StoredLog};
use crate::api::BatchMeta;
use crate::journal::frame::{self, ENTRY, Entry, GROUP_ALIGN, HEADER, Header, Kind};

struct Group {
    header: Header,
    /// From the header on; shorter than the header says if the file is truncated.
    bytes: Bytes,
    file: PathBuf,
}

/// Applies the groups of segments from `first_segment` on whose numbers are below `end_group`.
pub(super) fn replay(dir: &Path, (first_segment, end_group): (u64, u64), logs: &mut Logs) -> Result<(), StoreError> {
    let mut groups = Vec::new();
    for file in std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()) {
        let bytes = std::fs::read(&file).map_err(|error| refused(&file, format!("cannot read the file: {error}")))?;
        groups.extend(find_groups(&file, &bytes.into()));
    }
    groups.retain(|group| group.header.segment >= first_segment && group.header.group < end_group);
    groups.sort_by_key(|group| (group.header.group, Reverse(group.header.incarnation)));
    groups.dedup_by_key(|group| group.header.group);
    let mut incarnation = 0;
    for group in groups {
        // A group with a lower incarnation followed a torn write and was never acknowledged.
        if group.header.incarnation >= incarnation {
            incarnation = group.header.incarnation;
            apply_group(&group, logs);
        }
    }
    Ok(())
}

/// The groups of the file's current use. Older groups of a recycled file have lower segment numbers.
fn find_groups(file: &Path, bytes: &Bytes) -> Vec<Group> {
    let (mut groups, mut position) = (Vec::<Group>::new(), 0);
    while position < bytes.len() {
        let current = |header: &Header| groups.first().is_none_or(|first| first.header.segment == header.segment);
        let mut length = HEADER;
        if let Some(header) = Header::decode(&bytes[position..]).filter(|h| h.body_len < 1 << 40 && current(h)) {
            length = (header.group_len() as usize).min(bytes.len() - position);
            groups.push(Group { header, bytes: bytes.slice(position..position + length), file: file.to_owned() });
        }
        position += length.next_multiple_of(GROUP_ALIGN as usize);
    }
    groups
}

fn apply_group(group: &Group, logs: &mut Logs) {
    let directory = group.bytes.get(HEADER..HEADER + group.header.frames as usize * ENTRY);
    let Some(directory) = directory.filter(|bytes| crc32_iscsi(bytes) == group.header.directory_crc) else { return };
    let mut position = HEADER + directory.len();
    for entry in directory.chunks_exact(ENTRY).map_while(Entry::decode) {
        let range = entry.body_range(&mut position);
        let body = match group.bytes.get(range.clone()).is_some_and(|body| frame::body_intact(body, &entry)) {
            true => Ok(group.bytes.slice(range)),
            false => Err(corrupt(&group.file, "the batch fails its checksum")),
        };
        apply(entry, body, logs);
    }
}

fn apply(entry: Entry, body: Result<Bytes, StoreError>, logs: &mut Logs) {
    let log = logs.entry(entry.log).or_insert_with(|| StoredLog::new(entry.class, 0));
    let kept = log.batches.partition_point(|batch| batch.meta.last_offset < entry.base);
    log.end = entry.end;
    match entry.kind {
        Kind::Append => {
            let Entry { base: base_offset, last: last_offset, leader_epoch, max_timestamp, body_len: size, .. } = entry;
            let meta = BatchMeta { base_offset, last_offset, leader_epoch, max_timestamp, size };
            log.batches.truncate(kept);
            log.batches.push(StoredBatch { meta, source: Source::Journal(Box::new(body)) });
        }
        Kind::Truncate => log.batches.truncate(kept),
        Kind::LogStart => log.start = log.start.max(entry.base),
        Kind::Delete => drop(logs.remove(&entry.log)),
    }
}

/// Parses arbitrary bytes as a segment, with checksums repaired so that they reach the frames.
pub fn fuzz_segment(bytes: &[u8]) {
    let (file, mut logs) = (Path::new("segment"), Logs::new());
    find_groups(file, &Bytes::copy_from_slice(bytes)).iter().for_each(|group| apply_group(group, &mut logs));
    let directory = &bytes[..bytes.len() / 2 / ENTRY * ENTRY];
    let (frames, directory_crc) = ((directory.len() / ENTRY) as u32, crc32_iscsi(directory));
    let body_len = (bytes.len() - directory.len()) as u64;
    let header = Header { segment: 0, group: 0, incarnation: 0, frames, body_len, directory_crc };
    let segment = [&header.encode()[..], bytes].concat().into();
    find_groups(file, &segment).iter().for_each(|group| apply_group(group, &mut logs));
    std::hint::black_box((frame::batch_meta(bytes), millrace_kv::sync_mark::decode(bytes)));
}
