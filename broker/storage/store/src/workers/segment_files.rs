//! Writes the data files of a sealed segment: one per retention class, of which one may be the segment itself.

use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use millrace_kv::StoreError;

use super::segment_part::Part;
use crate::api::RetentionClass;
use crate::core::Core;
use crate::data_file::in_place::InPlace;
use crate::data_file::pacing::Pacing;
use crate::data_file::writer::{SstFile, remove_leftover};
use crate::journal::segment::{FileUsage, Segment};
use crate::rows::{Place, data_key};

/// Writing a segment's files is spread over three quarters of the time it took to fill, but at most this long. A burst
/// would delay journal syncs.
const MAX_WRITE_TIME: Duration = Duration::from_secs(2);

/// A data file that is ready for ingestion.
pub(super) struct ClassFile {
    pub class: RetentionClass,
    pub path: PathBuf,
    /// The bytes of all batches in the file.
    pub bytes: u64,
    /// Set if the file is the segment itself: the slots of the batches that died before it was finished.
    pub dead_slots: Option<Vec<Range<u64>>>,
}

/// Fills in [`Part::written`]. If the segment itself becomes a file, that is the first.
pub(super) fn write(core: &Core, segment: &Segment, parts: &mut [Part]) -> Result<Vec<ClassFile>, StoreError> {
    let mut files = Vec::from_iter(keep_segment(core, segment, parts)?);
    let kept = files.first().map(|file| file.class);
    let pacing = Pacing::over(&core.pool, (core.pool.fill_time() * 3 / 4).min(MAX_WRITE_TIME), segment.position);

    for class in RetentionClass::ALL.into_iter().filter(|class| Some(*class) != kept) {
        let of_class: Vec<&mut Part> =
            parts.iter_mut().filter(|part| part.file_class == class && !part.live().is_empty()).collect();
        if of_class.is_empty() {
            continue;
        }

        let path = new_path(core, segment, class)?;
        let written = SstFile::with(&path, pacing, |file| copy(file, segment, of_class, kept.is_some()));
        if written.is_err() {
            remove_leftover(&path)?;
        }
        files.push(ClassFile { class, path, bytes: written?, dead_slots: None });
    }
    Ok(files)
}

/// Removes the files that a failed attempt has left.
pub(super) fn remove_all(core: &Core, segment: &Segment) -> Result<(), StoreError> {
    RetentionClass::ALL.into_iter().try_for_each(|class| new_path(core, segment, class).map(drop))
}

fn new_path(core: &Core, segment: &Segment, class: RetentionClass) -> Result<PathBuf, StoreError> {
    let path = core.path.join("ingest").join(format!("{}-{}.sst", segment.number, class as u8));
    remove_leftover(&path).map(|()| path)
}

/// Returns the bytes of the batches. With `is_kept`, the segment keeps a copy of them.
fn copy(file: &mut SstFile<'_>, segment: &Segment, parts: Vec<&mut Part>, is_kept: bool) -> Result<u64, StoreError> {
    let mut bytes = 0;
    for part in parts {
        let mut written = Vec::with_capacity(part.live().len());
        for (at, batch) in part.live().iter().enumerate() {
            let place =
                file.put(data_key(segment.number, part.log.id, batch.last_offset), &batch.bytes, part.copied)?;
            let journal_copy = if is_kept { Some(segment.slots[part.live_slots()[at]].slot) } else { None };
            written.push((batch.meta(), Place { journal_copy, ..place }));
            bytes += batch.bytes.len() as u64;
        }
        part.written = written;
    }
    Ok(bytes)
}

/// Makes the segment itself a data file, if most of its batches can stay where they are.
fn keep_segment(core: &Core, segment: &Segment, parts: &mut [Part]) -> Result<Option<ClassFile>, StoreError> {
    let has_slots = parts.iter().all(|part| part.live_slots().len() == part.live().len());
    if segment.source.usage != FileUsage::WriteOnce || !has_slots {
        return Ok(None);
    }

    let classes = segment.classes_in_place(core.has_places());
    let live = parts.iter().filter(|part| classes.contains(&part.file_class)).flat_map(Part::live_slots);
    let staying = live.map(|index| segment.slots[*index]).filter(|batch| batch.stays);
    let in_blocks = staying.map(|batch| u64::from(batch.size)).sum();
    let class = classes[0];
    let path = new_path(core, segment, class)?;
    if !segment.is_worth_keeping(in_blocks) || !link(core, segment, &path) {
        return Ok(None);
    }

    let mut file = InPlace::new(segment, core.options.trust_batch_crc);
    for part in parts.iter_mut().filter(|part| classes.contains(&part.file_class)) {
        let slots = part.live_slots().iter().map(|index| segment.slots[*index]);
        let live = part.live().iter().zip(slots);
        part.written =
            live.map(|(batch, slot)| (batch.meta(), file.put(part.log.id, batch, slot, part.copied))).collect();
        part.file_class = class;
    }

    let bytes = file.finish()?;
    core.stats.written_once(in_blocks);
    Ok(Some(ClassFile { class, path, bytes, dead_slots: Some(dead_slots(segment, parts)) }))
}

/// The journal needs its own link until the checkpoint has passed the segment.
fn link(core: &Core, segment: &Segment, path: &Path) -> bool {
    let linked = std::fs::hard_link(&segment.source.path, path);
    if let Err(error) = &linked
        && error.kind() != ErrorKind::StorageFull
    {
        core.pool.disable_write_once(error);
    }
    linked.is_ok()
}

fn dead_slots(segment: &Segment, parts: &[Part]) -> Vec<Range<u64>> {
    let mut is_live = vec![false; segment.slots.len()];
    for index in parts.iter().flat_map(Part::live_slots) {
        is_live[*index] = true;
    }

    let dead = segment.slots.iter().zip(is_live).filter(|(_, is_live)| !is_live);
    dead.map(|(batch, _)| batch.slot.range(batch.size)).collect()
}
