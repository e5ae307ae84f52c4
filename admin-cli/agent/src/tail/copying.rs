//! Recognizes a copy whose original has not been truncated or deleted yet. Sent now, it would repeat the original.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};

use super::content::Content;
use super::listed::Listed;
use super::names::adds_number;
use super::position::{Identity, WINDOW};

/// How long after its last change a copy waits for its original to be truncated.
const COPY_GRACE: Duration = Duration::from_secs(10);
/// How long after its creation a file with a live name can be a copy. Two logs may get the same lines indefinitely.
const MAX_COPY_TIME: Duration = Duration::from_secs(60);

/// Whether rotation may be writing `file`: it changed recently, and repeats its original. If its name does not say
/// which file that is, it is one of the `live` files.
pub fn is_recent_copy(file: &Listed, live: &[PathBuf]) -> io::Result<bool> {
    let changed = UNIX_EPOCH + Duration::from_secs(fs::metadata(&file.path)?.ctime().max(0) as u64);
    if changed.elapsed().unwrap_or_else(|future| future.duration()) > COPY_GRACE {
        return Ok(false);
    }
    if let Some(original) = &file.original {
        return repeats(file, original);
    }

    let is_young = file.identity.age() < MAX_COPY_TIME;
    Ok(live.iter().any(|original| {
        let is_plausible = file.rotated || is_young && original.parent() == file.path.parent();
        is_plausible && adds_number(original, &file.path) && repeats(file, original).unwrap_or(false)
    }))
}

/// Compares the end of a plain file, and the start of a compressed one.
fn repeats(file: &Listed, original: &Path) -> io::Result<bool> {
    let size = file.stamp.size;
    let (offset, len) = if file.gzip { (0, WINDOW) } else { (size.saturating_sub(WINDOW), size.min(WINDOW)) };
    let bytes = match Content::open(&file.path, file.identity, file.gzip)?.read(offset, len as usize) {
        // The compressor has not written that much yet.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(true),
        read => read?,
    };

    let mut original = Content::open(original, Identity::of(&fs::metadata(original)?), false)?;
    Ok(bytes == original.read(offset, bytes.len())?)
}
