//! Reads the pages of some offsets, and the last needed part of each of their objects. It uses no cache.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use futures::{StreamExt, stream};
use millrace_log::PartitionKey;
use millrace_metadata::tiering::{Location, ObjectId};

use crate::cursor::Cursor;
use crate::error::TieringError;
use crate::format::{CHUNK, Entry, Page, byte_range};
use crate::objects::{Objects, decode_verified};

const CONCURRENT_READS: usize = 16;
/// So that one partition's backlog does not delay the others.
const MAX_ENTRIES: usize = 32;
/// One GET reads the roots that begin in the same part of this size, so quiet partitions cost no request each.
const ROOT_SPAN_BYTES: u32 = 256 << 10;
/// After this many requests without a response, each further one would wait for the same timeout.
const MAX_FAILED_REQUESTS: usize = 2 * CONCURRENT_READS;

pub struct Probe {
    pub key: PartitionKey,
    pub root: Location,
    pub offsets: Range<i64>,
}

pub struct Found {
    /// The bucket has the probe's records below this offset.
    pub end: i64,
    /// Why the next ones cannot be read.
    pub error: Option<TieringError>,
    /// The chunks and shared blocks to read.
    entries: Vec<Entry>,
}

/// The reads of one pass over some partitions.
pub struct Prober<'a> {
    objects: &'a Objects,
    failed_requests: Cell<usize>,
}

impl Prober<'_> {
    pub fn new(objects: &Objects) -> Prober<'_> {
        Prober { objects, failed_requests: Cell::new(0) }
    }

    /// Returns one result for each of `probes`, which are sorted by their roots.
    pub async fn run(&self, probes: &[Probe]) -> Vec<Found> {
        let spans = probes.chunk_by(|a, b| span_of(a.root) == span_of(b.root));
        let roots = stream::iter(spans).map(|span| self.read_roots(span)).buffered(CONCURRENT_READS).concat().await;

        let walks = stream::iter(probes.iter().zip(roots)).map(|(probe, root)| self.list_entries(probe, root));
        let results: Vec<Found> = walks.buffered(CONCURRENT_READS).collect().await;

        let unreadable = self.unreadable_objects(&results).await;
        stream::iter(results)
            .map(|found| self.end_before(found, &unreadable))
            .buffered(CONCURRENT_READS)
            .collect()
            .await
    }

    async fn end_before(&self, found: Found, unreadable: &BTreeMap<ObjectId, TieringError>) -> Found {
        for entry in &found.entries {
            let error = match unreadable.get(&entry.location.object) {
                // That may have been the block of another partition.
                Some(TieringError::Damaged(_)) => self.read(entry.location, Some).await.err(),
                error => error.cloned(),
            };
            if error.is_some() {
                return Found { end: entry.start, error, ..found };
            }
        }
        found
    }

    async fn read_roots(&self, span: &[Probe]) -> Vec<Result<Page, TieringError>> {
        let Some((first, last)) = span.first().zip(span.last()) else { return Vec::new() };
        let read = self.get(first.root.object, byte_range(first.root).start..byte_range(last.root).end).await;

        let pages = span.iter().map(|probe| {
            let bytes = read.clone()?;
            let start = bytes.len().min((probe.root.offset - first.root.offset) as usize);
            let end = bytes.len().min(start + probe.root.len as usize);
            decode_verified(probe.root, bytes.slice(start..end), |bytes| Page::decode(&bytes))
        });
        pages.collect()
    }

    async fn list_entries(&self, probe: &Probe, root: Result<Page, TieringError>) -> Found {
        let mut found = Found { end: probe.offsets.start, error: None, entries: Vec::new() };
        found.error = match root {
            Ok(root) => self.walk(Cursor::new(&root.entries), &probe.offsets, &mut found).await.err(),
            Err(error) => Some(error),
        };
        found
    }

    async fn walk(&self, mut cursor: Cursor, offsets: &Range<i64>, found: &mut Found) -> Result<(), TieringError> {
        while let Some(entry) = cursor.next_entry(offsets.start).filter(|entry| entry.start < offsets.end) {
            if found.entries.len() == MAX_ENTRIES {
                return Ok(());
            }

            if entry.level > CHUNK {
                found.end = found.end.max(entry.start);
                cursor.push(&self.read(entry.location, |bytes| Page::decode(&bytes)).await?.entries);
            } else {
                found.entries.push(entry);
                found.end = entry.end;
            }
        }

        // Compaction has removed the other offsets.
        found.end = found.end.max(offsets.end);
        Ok(())
    }

    /// A chunk's page follows its blocks, so reading it also shows that they are not truncated.
    async fn unreadable_objects(&self, results: &[Found]) -> BTreeMap<ObjectId, TieringError> {
        let mut last_parts = BTreeMap::new();
        for entry in results.iter().flat_map(|found| &found.entries) {
            let last = last_parts.entry(entry.location.object).or_insert(entry.location);
            *last = entry.location.max(*last);
        }

        stream::iter(last_parts)
            .map(async |(object, location)| Some((object, self.read(location, Some).await.err()?)))
            .buffer_unordered(CONCURRENT_READS)
            .flat_map(stream::iter)
            .collect()
            .await
    }

    async fn read<T>(&self, location: Location, decode: impl FnOnce(Bytes) -> Option<T>) -> Result<T, TieringError> {
        decode_verified(location, self.get(location.object, byte_range(location)).await?, decode)
    }

    async fn get(&self, object: ObjectId, range: Range<u64>) -> Result<Bytes, TieringError> {
        if self.failed_requests.get() >= MAX_FAILED_REQUESTS {
            return Err(TieringError::Interrupted);
        }

        let read = self.objects.get(object, range).await;
        if matches!(read, Err(TieringError::Bucket(_))) {
            self.failed_requests.update(|count| count + 1);
        }
        read
    }
}

fn span_of(root: Location) -> (ObjectId, u32) {
    (root.object, root.offset / ROOT_SPAN_BYTES)
}
