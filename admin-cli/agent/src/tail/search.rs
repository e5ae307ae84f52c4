//! Finds a followed file that was rotated to a name which the listing does not recognize.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::content::Content;
use super::file::{Presence, Tail};
use super::listed::Listed;
use super::names::{adds_number, generation_scheme, live_names, possible_live_names};
use super::position::{Identity, Position, Stamp, WINDOW};

const MAX_CANDIDATES: usize = 100_000;

/// The unlisted entries of a directory and of its direct subdirectories.
pub fn candidates(directory: &Path, listed: &[Listed]) -> Vec<PathBuf> {
    let entries = |directory: &Path| fs::read_dir(directory).into_iter().flatten().map_while(Result::ok);
    let subdirectories = entries(directory).filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    let all = entries(directory).chain(subdirectories.flat_map(|entry| entries(&entry.path())));

    let listed: HashSet<&PathBuf> = listed.iter().map(|file| &file.path).collect();
    all.map(|entry| entry.path()).filter(|path| !listed.contains(path)).take(MAX_CANDIDATES).collect()
}

/// The candidate that has the file's content, and a number added to its name or directory. Or the file itself, renamed to a
/// later generation.
pub fn find<'a>(tail: &Tail, candidates: &'a [PathBuf]) -> Option<&'a PathBuf> {
    candidates.iter().find(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if path.parent() == tail.path.parent() && generation_scheme(&name, |live| live == tail.name()).is_some() {
            return fs::metadata(path).is_ok_and(|metadata| Identity::of(&metadata) == tail.position.identity);
        }

        // Logback compresses from a temporary file.
        let is_plausible = adds_number(&tail.path, path) && !name.ends_with(".tmp");
        is_plausible && has_content(path, name.ends_with(".gz"), tail).unwrap_or(false)
    })
}

/// The candidate that has a rotated form of the name `live`, and may continue `position`. Its name and time are the
/// evidence here, so the equal content can be short or empty.
pub fn find_in_olddir<'a>(live: &str, position: &Position, candidates: &'a [PathBuf]) -> Option<&'a PathBuf> {
    candidates.iter().find(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let gzip = name.ends_with(".gz");
        let is_rotated = live_names(&name).any(|base| base == live);
        // A directory with a live file of that name belongs to another program.
        is_rotated && !path.with_file_name(live).exists() && may_continue(path, gzip, position).unwrap_or(false)
    })
}

/// A candidate that is newer than `position` and is named like a copy of the file `live`. Nothing tells it from another
/// program's log.
pub fn find_possible_copy<'a>(
    live: &Path,
    position: &Position,
    candidates: &'a [PathBuf],
    listed: &[Listed],
) -> Option<&'a PathBuf> {
    let live_name = live.file_name()?.to_string_lossy();
    let is_new = |metadata: fs::Metadata| {
        let identity = Identity::of(&metadata);
        let has_new_content = metadata.is_file() && metadata.len() > 0 && identity.created_ns >= position.written_ns();
        // A link's target is listed under the link's name.
        has_new_content && listed.iter().all(|file| file.identity != identity)
    };

    candidates.iter().find(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let beside = path.with_file_name(&*live_name);
        let is_rotated = possible_live_names(&name).any(|base| base == live_name);
        let is_recognized = || live_names(&name).any(|base| base == live_name);
        let is_plausible = || if beside == live { !is_recognized() } else { !beside.exists() };
        is_rotated && is_plausible() && fs::metadata(path).is_ok_and(is_new)
    })
}

fn may_continue(path: &Path, gzip: bool, position: &Position) -> io::Result<bool> {
    let metadata = fs::metadata(path)?;
    if !metadata.is_file() || Stamp::of(&metadata).modified_ns < position.written_ns() {
        return Ok(false);
    }

    let mut content = Content::open(path, Identity::of(&metadata), gzip)?;
    let head = content.head()?;
    Ok(content.reaches(&head, &position.cursor)? == Some(true))
}

fn has_content(path: &Path, gzip: bool, tail: &Tail) -> io::Result<bool> {
    let metadata = fs::metadata(path)?;
    let identity = Identity::of(&metadata);
    if identity == tail.position.identity {
        return Ok(true);
    }
    // The live logs of two processes often start alike.
    let is_distinctive =
        gzip || tail.position.cursor.offset >= WINDOW || may_be_from_copytruncate(path, identity, tail);
    if !metadata.is_file() || !is_distinctive {
        return Ok(false);
    }

    let mut content = Content::open(path, identity, gzip)?;
    let head = content.head()?;
    Ok(tail.cursor_in(&mut content, &head)?.is_some())
}

/// Whether the file was truncated, and `path` was created since it was read and is no rotated form of another log.
fn may_be_from_copytruncate(path: &Path, identity: Identity, tail: &Tail) -> bool {
    let is_truncated = tail.presence == Presence::Lost { truncated: true };
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_foreign = live_names(&name).any(|live| path.with_file_name(live).exists());
    is_truncated && identity.created_ns >= tail.position.written_ns() && !is_foreign
}
