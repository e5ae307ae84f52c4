//! Tells a header from data after a truncation. After `copytruncate`, most programs continue without a header.

use std::io;
use std::path::PathBuf;

use crc_fast::crc32_iscsi;
use memchr::memchr;

use super::content::Content;
use super::file::{Presence, Tail};
use super::links::is_rotated_form;
use super::listed::Listed;
use super::names::possible_live_names;
use super::position::{Change, Position, WINDOW};

/// The checksum of the first line of `start`, or of its first [`WINDOW`] bytes. `None` while that is incomplete.
pub fn first_line(start: &[u8]) -> Option<u32> {
    let window = start.get(..WINDOW as usize);
    let line = memchr(b'\n', window.unwrap_or(start)).map(|end| start[..end].trim_ascii_end());
    line.or(window).map(crc32_iscsi)
}

/// The files that a scan found truncated, and those whose truncation leaves no trace: unread ones, and those that are gone.
pub struct Truncations(Vec<Truncation>);

struct Truncation {
    id: u64,
    path: PathBuf,
    position: Position,
    is_gone: bool,
    /// Rotation deletes such files, so only a name that extends this one can have the file's content.
    has_rotated_name: bool,
}

impl Truncation {
    fn may_have_copy(&self, file: &Listed) -> bool {
        let name = file.path.file_name().unwrap_or_default().to_string_lossy();
        let is_numbered = possible_live_names(&name).any(|live| file.path.with_file_name(live) == self.path);
        let is_compressed = file.path == self.path.with_added_extension("gz");
        let is_rotated = file.rotated
            && !(self.is_gone && self.has_rotated_name)
            && is_rotated_form(&file.path, &self.path, self.position.target.as_ref());

        (is_numbered || is_compressed || is_rotated) && file.stamp.modified_ns >= self.position.written_ns()
    }
}

impl Truncations {
    pub fn of(files: &[Tail]) -> Truncations {
        let mut truncations = Vec::new();

        for tail in files {
            let is_truncated = tail.presence == Presence::Lost { truncated: true };
            let is_gone = !is_truncated && tail.presence != Presence::Listed;
            if is_truncated || is_gone || is_unread(tail) {
                truncations.push(Truncation {
                    id: tail.id,
                    path: tail.path.clone(),
                    position: tail.position.clone(),
                    is_gone,
                    has_rotated_name: tail.has_rotated_name(),
                });
            }
        }
        Truncations(truncations)
    }

    /// A file that is gone has a copy with the content that was read, so it was not truncated before that.
    pub fn on_copy(&mut self, id: u64) {
        self.0.retain(|it| it.id != id || !it.is_gone);
    }

    /// The first line before the truncation, if `file` is a truncated file or its copy.
    pub fn line_before(&mut self, file: &Listed, content: &mut Content) -> io::Result<Option<u32>> {
        let Some(index) = self.index_of(file) else { return Ok(None) };
        let source = &mut self.0[index];

        let line = source.position.first_line;
        if line.is_none() && source.position.identity != file.identity {
            // This is the first copy, so it has the header.
            source.position.first_line = first_line(&content.head()?);
        }
        Ok(line)
    }

    /// Whether `file` follows a truncation of lines that were read without storing the first one.
    pub fn lacks_line_before(&self, file: &Listed) -> bool {
        let position = self.index_of(file).map(|index| &self.0[index].position);
        position.is_some_and(lacks_first_line)
    }

    fn index_of(&self, file: &Listed) -> Option<usize> {
        let own = self.0.iter().rposition(|it| it.position.identity == file.identity);
        own.or_else(|| self.0.iter().rposition(|it| it.may_have_copy(file)))
    }

    /// Gives unread files the first line of their first copy.
    pub fn update_unread(self, files: &mut [Tail]) -> Vec<Change> {
        let mut changes = Vec::new();
        for Truncation { id, position, .. } in self.0.into_iter().filter(|it| it.position.first_line.is_some()) {
            let is_uninformed =
                |tail: &&mut Tail| tail.id == id && is_unread(tail) && tail.position.first_line.is_none();
            if let Some(tail) = files.iter_mut().find(is_uninformed) {
                tail.position.first_line = position.first_line;
                changes.push((id, Some(tail.position.clone())));
            }
        }
        changes
    }
}

/// Stores the first line of the files that were not read from their start, or by a flow or release that stored none.
///
/// The next scan tries again after an error.
pub fn store_first_lines(files: &mut [Tail]) -> Vec<Change> {
    let mut changes = Vec::new();

    for tail in files.iter_mut().filter(|tail| tail.presence == Presence::Listed && !tail.gzip) {
        let position = &mut tail.position;
        if !lacks_first_line(position) {
            continue;
        }

        let head = Content::open(&tail.path, position.identity, false).and_then(|mut content| content.head());
        position.first_line = head.ok().filter(|head| position.cursor.has_head(head)).and_then(|it| first_line(&it));
        if position.first_line.is_some() {
            changes.push((tail.id, Some(position.clone())));
        }
    }
    changes
}

fn lacks_first_line(position: &Position) -> bool {
    position.cursor.offset > 0 && position.first_line.is_none()
}

fn is_unread(tail: &Tail) -> bool {
    tail.presence == Presence::Listed && tail.position.cursor.offset == 0
}
