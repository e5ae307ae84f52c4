//! Copies the live batches of data files into a new one, so that the old files can be removed.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use millrace_kv::{StoreError, corrupt};

use crate::api::{PlogId, ReadChunk};
use crate::core::Core;
use crate::data_file::pacing::Pacing;
use crate::data_file::writer::{SstFile, remove_leftover};
use crate::db::catalogue::Catalogue;
use crate::db::changes::Changes;
use crate::db::engine::Engine;
use crate::db::{index, read};
use crate::options::DEFAULT_DELETE_DELAY;
use crate::rows::{ExtentRow, FileId, Place, data_key};

/// Extents by log and last offset, which is the order of their keys.
type Extents = BTreeMap<(PlogId, i64), ExtentRow>;

pub(super) enum MergeError {
    /// This source is damaged, or cannot be opened for now.
    Unreadable(FileId, StoreError),
    Store(StoreError),
}

impl From<StoreError> for MergeError {
    fn from(error: StoreError) -> MergeError {
        MergeError::Store(error)
    }
}

/// `sources` are of one class. Takes at least `step` per MiB. The caller holds the catalogue lock.
pub(super) fn merge(
    core: &Core,
    engine: &Arc<Engine>,
    catalogue: &mut Catalogue,
    sources: &[FileId],
    step: Duration,
) -> Result<(), MergeError> {
    let Some(class) = sources.first().map(|(bucket, _)| bucket.class) else { return Ok(()) };
    let mut extents = Extents::new();
    for source in sources {
        extents
            .extend(live_extents(engine, catalogue, *source).map_err(|error| MergeError::Unreadable(*source, error))?);
    }

    let bytes: u64 = extents.values().map(ExtentRow::bytes).sum();
    let _hold = core.pool.files.hold_space(bytes);
    let needed = core.options.unmergeable_bytes() + bytes;
    if core.free() < needed {
        return Err(core.full(needed).into());
    }

    let number = catalogue.next_file();
    let path = core.path.join("ingest").join(format!("{number:x}.sst"));
    let mut changes = Changes::default();
    let ingested = copy(engine, Pacing::per_mib(&core.pool, step), &extents, number, &path).and_then(|places| {
        let bucket = changes.active_bucket(engine, catalogue, class, core.options.bucket_bytes)?;
        engine.files.ingest(&engine.db, (bucket, number), &path)?;
        Ok((bucket, places))
    });
    remove_leftover(&path)?;
    let (bucket, places) = ingested?;

    let mut moved = Vec::with_capacity(extents.len());
    for (((log, _), row), places) in extents.into_iter().zip(places) {
        changes.release(catalogue, &row, DEFAULT_DELETE_DELAY);
        moved.push((log, ExtentRow { bucket, file: number, batches: row.batches, places: core.places(places, None) }));
    }

    changes.put_contents(engine, (bucket, number), &moved)?;
    changes.bucket(catalogue, bucket).add(number, bytes);
    changes.commit(engine, catalogue, true)?;
    core.stats.merge(bytes);
    Ok(())
}

fn live_extents(engine: &Engine, catalogue: &Catalogue, file: FileId) -> Result<Extents, StoreError> {
    let mut extents = Extents::new();
    index::extents_of_file(engine, file, |log, extent| extents.extend(extent.map(|(last, row)| ((log, last), row))))?;

    let bytes: u64 = extents.values().map(ExtentRow::bytes).sum();
    let known = catalogue.size_of(file).unwrap_or_default().live;
    if bytes != known {
        return Err(corrupt(&engine.path_of(file), format!("the file holds {bytes} live bytes instead of {known}")));
    }
    Ok(extents)
}

/// Writes the batches of `extents` to a new file, and returns their places by extent.
fn copy(
    engine: &Arc<Engine>,
    pacing: Pacing<'_>,
    extents: &Extents,
    number: u64,
    path: &Path,
) -> Result<Vec<Vec<Place>>, MergeError> {
    remove_leftover(path)?;
    read::prefetch(engine, extents.values());

    SstFile::with(path, pacing, |file| {
        let mut places = Vec::with_capacity(extents.len());
        for (&(log, _), row) in extents {
            let mut chunk = ReadChunk::default();
            read::read_extent(engine, log, row, &mut chunk)
                .map_err(|error| MergeError::Unreadable(row.file_id(), error))?;

            let batches = row.batches.iter().zip(&chunk.batches);
            let copied = batches.map(|(batch, bytes)| file.put(data_key(number, log, batch.last_offset), bytes, false));
            places.push(copied.collect::<Result<_, _>>()?);
        }
        Ok(places)
    })
}
