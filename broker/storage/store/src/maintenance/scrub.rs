//! Reads stored batches only to verify their checksums.

use millrace_kv::{StoreError, corrupt};

use crate::api::{ReadChunk, ScrubPosition};
use crate::core::Core;
use crate::db::engine::META;
use crate::db::read;
use crate::rows::{ExtentRow, log_key};

/// Reading an extent counts as at least this many bytes, because it costs a seek.
const MIN_EXTENT_COST: u64 = 16 << 10;

/// See [`crate::api::StoreFiles::scrub`].
pub(crate) fn scrub(
    core: &Core,
    from: ScrubPosition,
    max_bytes: u64,
) -> Result<(u64, Option<ScrubPosition>), StoreError> {
    let engine = core.engine()?;
    let mut extents = Vec::new();
    let mut bytes = 0;
    let mut next = None;

    engine.scan(META, &log_key(b'X', from.0, from.1), b"Y", &mut |key, value| {
        let (Some(([log, last], [])), Some(row)) = (key.get(1..).map(<[u8]>::as_chunks), ExtentRow::decode(value))
        else {
            return Err(corrupt(engine.path(), "malformed extent row"));
        };

        let position = (u64::from_be_bytes(*log), i64::from_be_bytes(*last));
        if bytes >= max_bytes {
            next = Some(position);
            return Ok(false);
        }

        bytes += row.bytes().max(MIN_EXTENT_COST);
        extents.push((position, row));
        Ok(true)
    })?;

    for ((log, last), row) in extents {
        let Some(start) = core.logs.read().get(&log).map(|log| log.state.lock().log_start) else { continue };
        if read::read_uncached(&engine, log, &row.starting_at(start), &mut ReadChunk::default()).is_err() {
            core.damaged.examine(&engine, log, last, start)?;
        }
    }

    if next.is_none() {
        // The pass itself has read the extent rows.
        engine.verify_index(b"X")?;
    }
    Ok((bytes, next))
}
