//! Replaces a damaged extent with a new file, without truncating the log.

use std::time::Duration;

use bytes::Bytes;
use millrace_kv::StoreError;

use crate::api::{BatchMeta, Damage};
use crate::core::Core;
use crate::data_file::writer::{self, Pacing, SstFile, remove_leftover};
use crate::db::catalogue::Changes;
use crate::db::damage::read_batch;
use crate::db::index::extent_at;
use crate::journal::frame::batch_meta;
use crate::maintenance::pending;
use crate::schema::{self, ExtentRow, data_key};

/// See [`crate::api::StoreFiles::repair`].
pub(crate) fn repair(core: &Core, damage: &Damage, copies: &[Bytes]) -> Result<(), StoreError> {
    core.status.check()?;
    let (engine, log) = (core.engine()?, damage.log);
    let catalogue = &mut *core.catalogue();
    pending::apply_pending(core, &engine, catalogue)?;
    let Some(start) = core.logs.read().get(&log).map(|log| {
        let state = log.state.lock();
        // Rows above these two offsets are still needed after a crash.
        state.durable_start.min(state.counted_from)
    }) else {
        return Ok(());
    };
    let Some((last, old)) = extent_at(&engine, log, *damage.offsets().start())? else { return Ok(()) };
    let (mut batches, mut replaced) = (Vec::<(BatchMeta, Bytes)>::new(), false);
    for meta in old.batches.iter().filter(|batch| batch.last_offset >= start) {
        let bytes = read_batch(&engine, log, &old, meta).map(Bytes::from).or_else(|error| {
            replaced = true;
            // Offset and leader epoch identify a batch on every replica.
            let identity = |m: BatchMeta| (m.base_offset, m.last_offset, m.leader_epoch, m.size);
            copies.iter().find(|copy| batch_meta(copy).map(identity) == Some(identity(*meta))).cloned().ok_or(error)
        })?;
        batches.push((*meta, bytes));
    }
    if !replaced {
        return Ok(());
    }
    let needed = core.options.reserve_bytes / 2 + old.bytes();
    if core.free() < needed {
        return Err(core.full(needed));
    }
    let (mut changes, file) = (Changes::default(), catalogue.next_merged);
    catalogue.next_merged += 1;
    let bucket = catalogue.active(&engine, &mut changes, old.bucket.class, core.options.bucket_bytes)?;
    let path = core.path.join("ingest").join(format!("{file:x}.sst"));
    let fill = |sst: &mut SstFile<'_>| {
        batches.iter().try_for_each(|(meta, bytes)| sst.put(&data_key(file, log, meta.last_offset), bytes, false))
    };
    let written = SstFile::with(&engine, &path, Pacing::per_mib(&core.pool, Duration::ZERO), fill)
        .and_then(|()| writer::ingest(&core.deleter, &engine, (bucket, file), &path));
    remove_leftover(&path)?;
    written?;
    let new = ExtentRow { bucket, file, batches: batches.iter().map(|(meta, _)| *meta).collect() };
    let contents: Vec<_> = new.batches.first().map(|batch| (log, batch.base_offset)).into_iter().collect();
    changes.bucket(catalogue, old.bucket).release(old.file, old.bytes());
    changes.bucket(catalogue, bucket).add(file, new.bytes());
    changes.put(&engine, &ExtentRow::key(log, last), &new.encode())?;
    changes.put(&engine, &schema::contents_key(bucket, file), &schema::encode_contents(&contents))?;
    changes.commit(&engine, catalogue, true)?;
    catalogue.unreadable.remove(&(old.bucket, old.file));
    core.pool.schedule_reclaim();
    Ok(())
}
