//! Snapshot storage: the image's records in chunks, and one row that points to the current chunks.

use std::io;
use std::sync::Arc;

use millrace_kv::{Kv, KvBatch};
use millrace_metadata::{Image, Record};
use millrace_rpc::{decode, encode, encoded_len, pb, record_from_pb, record_to_pb};
use millrace_state::snapshot_records;

use crate::raft::codec::{snapshot_meta_from_pb, snapshot_meta_to_pb, unreadable};
use crate::raft::{Snapshot, SnapshotMeta, keys};

/// Records per chunk.
const CHUNK_RECORDS: usize = 2000;
/// Encoded bytes after which a chunk takes no further record, so that it always fits in one gRPC message.
const CHUNK_BYTES: usize = 1 << 20;

/// Splits an image into chunks, for storage and for the network.
pub fn chunks(image: &Image) -> impl Iterator<Item = Vec<pb::Record>> + '_ {
    let mut records = snapshot_records(image).peekable();
    std::iter::from_fn(move || {
        records.peek()?;
        let mut chunk = Vec::new();
        let mut bytes = 0;
        while chunk.len() < CHUNK_RECORDS
            && bytes < CHUNK_BYTES
            && let Some(record) = records.next()
        {
            let record = record_to_pb(&record);
            bytes += encoded_len(&record);
            chunk.push(record);
        }

        Some(chunk)
    })
}

/// Writes the chunks, then atomically makes the snapshot current and deletes the previous one. A snapshot older than
/// the current one is ignored: the leader sent a newer one while it was being built. Calls must not overlap, because
/// each deletes all other chunks.
pub fn store(kv: &dyn Kv, snapshot: &Snapshot) -> io::Result<()> {
    let image = &snapshot.snapshot;
    if current(kv)?.is_some_and(|current| current.index > image.index) {
        return Ok(());
    }

    let name = image.index;
    let mut count = 0;
    for records in chunks(image) {
        let mut batch = KvBatch::default();
        batch.put(keys::chunk(name, count), encode(&pb::Records { records }));
        kv.write(batch, false).map_err(io::Error::other)?;
        count += 1;
    }

    let current = pb::StoredSnapshot {
        index: image.index,
        term: image.term,
        chunks: count,
        meta: Some(snapshot_meta_to_pb(&snapshot.meta)),
    };

    let mut batch = KvBatch::default();
    batch.put(keys::SNAPSHOT, encode(&current));
    let (first, end) = keys::all_chunks();
    batch.delete_range(first, keys::chunk(name, 0));
    batch.delete_range(keys::chunk(name, count), end);
    kv.write(batch, true).map_err(io::Error::other)
}

fn current(kv: &dyn Kv) -> io::Result<Option<pb::StoredSnapshot>> {
    let row = kv.get(keys::SNAPSHOT).map_err(io::Error::other)?;
    row.map(|bytes| decode(&bytes).map_err(|e| unreadable("the snapshot", &e))).transpose()
}

fn meta_of(current: &pb::StoredSnapshot) -> io::Result<SnapshotMeta> {
    let meta = current.meta.clone().ok_or(millrace_rpc::DecodeError::Unknown("snapshot meta"));
    meta.and_then(snapshot_meta_from_pb).map_err(|e| unreadable("the snapshot", &e))
}

/// The index and the description of the current snapshot, without its records.
pub fn load_meta(kv: &dyn Kv) -> io::Result<Option<(u64, SnapshotMeta)>> {
    current(kv)?.map(|current| Ok((current.index, meta_of(&current)?))).transpose()
}

/// Loads the current snapshot.
pub fn load(kv: &dyn Kv) -> io::Result<Option<Snapshot>> {
    let Some(current) = current(kv)? else { return Ok(None) };
    let meta = meta_of(&current)?;
    let mut image = Image::at(current.index, current.term);
    for number in 0..current.chunks {
        let bytes = kv.get(&keys::chunk(current.index, number)).map_err(io::Error::other)?;
        let bytes = bytes.ok_or_else(|| io::Error::other(format!("chunk {number} of the snapshot is missing")))?;
        let chunk: pb::Records = decode(&bytes).map_err(|e| unreadable("a snapshot chunk", &e))?;
        apply(&mut image, chunk.records)?;
    }
    Ok(Some(Snapshot { meta, snapshot: Arc::new(image) }))
}

/// Adds a chunk's records to an image under construction.
pub fn apply(image: &mut Image, records: Vec<pb::Record>) -> io::Result<()> {
    for record in records {
        let record: Record = record_from_pb(record).map_err(|e| unreadable("a snapshot record", &e))?;
        image.apply(&record);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use millrace_kv::MemoryKv;
    use millrace_metadata::{ConfigResource, ResourceKind};

    use super::*;

    /// A snapshot with `settings` configs of the maximum size.
    fn snapshot(index: u64, settings: usize) -> Snapshot {
        let mut image = Image::at(index, 1);
        for n in 0..settings {
            let resource = ConfigResource::new(ResourceKind::Group, format!("g{n}"));
            image.apply(&Record::config(resource, "k", Some("\u{2003}".repeat(32_000))));
        }
        Snapshot { meta: Default::default(), snapshot: Arc::new(image) }
    }

    #[test]
    fn older_snapshot_does_not_replace_a_newer_one() {
        let kv = MemoryKv::default();
        let newer = snapshot(9, 30);
        store(&kv, &newer).unwrap();
        store(&kv, &snapshot(5, 50)).unwrap();
        assert_eq!(load(&kv).unwrap().unwrap().snapshot, newer.snapshot);
        store(&kv, &snapshot(10, 1)).unwrap();
        assert_eq!(load(&kv).unwrap().unwrap().snapshot.index, 10);
    }

    #[test]
    fn chunk_size_is_bounded_with_large_configs() {
        let image = snapshot(1, 100).snapshot;
        let sizes: Vec<usize> = chunks(&image).map(|records| encoded_len(&pb::Records { records })).collect();
        assert!(sizes.len() >= 9 && sizes.iter().all(|size| *size < CHUNK_BYTES + 200_000), "{sizes:?}");
    }
}
