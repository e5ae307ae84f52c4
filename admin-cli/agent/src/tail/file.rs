//! One tracked file: its position, and the recent cursors that recognize a copy of it.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crc_fast::crc32_iscsi;
use memchr::{memchr_iter, memmem, memrchr};

use super::content::Content;
use super::listed::{Listed, Naming};
use super::names::before_rotation;
use super::padding::{MIN_HOLE, Padding, end_of_data};
use super::position::{Cursor, Position, Stamp, State, Target, WINDOW};
use crate::split::Following;

/// copytruncate's copy lacks the lines that were written while it was synced, and those may have been read.
const MAX_HISTORY: usize = 64;
/// How far `END_OF_FILE` looks back for the start of the last line.
const LOOK_BACK_BYTES: u64 = 64 << 10;
/// An unchanged file is closed after this time. A process may write to a renamed or deleted file until then.
pub const CLOSE_AFTER: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    Listed,
    /// Deleted, or renamed to a name outside the pattern. It is still open.
    Unlisted,
    /// The content is gone from this file. A copy may still appear.
    Lost {
        truncated: bool,
    },
}

pub struct Tail {
    pub id: u64,
    pub position: Position,
    pub path: PathBuf,
    pub presence: Presence,
    pub gzip: bool,
    /// Another file has taken its place, so a last line without a line end will not be completed.
    pub replaced: bool,
    /// The latest stamp, and when it was first seen. `None` until the content has been compared with the position.
    pub seen: Option<(Stamp, Instant)>,
    /// The last read ended before an incomplete record. Another is useless until one of these changes.
    pub waiting: Option<(Stamp, Following)>,
    pub content: Option<Content>,
    /// Its directory has been searched for it under another name.
    pub searched: bool,
    /// The same for its content, since it was last listed.
    pub scheme_searched: bool,
    /// The position before a change that may hide a truncation, because too little had been read to notice one.
    pub before_change: Option<Position>,
    padding: Option<Padding>,
    /// When the start of the padding last moved. A write through `mmap` need not change the stamp.
    padding_moved: Option<Instant>,
    /// Earlier cursors, oldest first.
    history: VecDeque<Cursor>,
}

impl Tail {
    pub fn new(id: u64, position: Position) -> Tail {
        Tail {
            id,
            path: PathBuf::from(&position.path),
            position,
            presence: Presence::Lost { truncated: false },
            gzip: false,
            replaced: false,
            seen: None,
            waiting: None,
            content: None,
            searched: false,
            scheme_searched: false,
            before_change: None,
            padding: None,
            padding_moved: None,
            history: VecDeque::new(),
        }
    }

    /// Takes the name and identity of the file that has this content now.
    pub fn attach(&mut self, file: &Listed) {
        if self.path != file.path {
            self.path.clone_from(&file.path);
            self.position.path = file.path.to_string_lossy().into_owned();
        }
        self.position.identity = file.identity;
        self.presence = Presence::Listed;
        self.position.learned = file.naming == Naming::Learned;
        self.position.target = file.target.clone().filter(Target::is_utf8);
        self.position.disappeared = false;
        self.position.lost_ns = None;
        self.scheme_searched = false;
        self.gzip = file.gzip;
        self.replaced = file.gzip || file.replaced || self.position.learned;
        self.observe(file.stamp);
    }

    pub fn has_rotated_name(&self) -> bool {
        let name = self.name();
        self.position.learned || name.ends_with(".gz") || before_rotation(&name).is_some()
    }

    pub fn observe(&mut self, stamp: Stamp) {
        if self.position.cursor.offset < WINDOW && self.stamp().or(self.position.finished) != Some(stamp) {
            self.before_change.get_or_insert_with(|| self.position.clone());
        }
        if self.stamp() != Some(stamp) {
            self.seen = Some((stamp, Instant::now()));
        }
    }

    /// Updates the padding of a plain file, and returns the size without it.
    pub fn measure(&mut self, stamp: Stamp) -> io::Result<u64> {
        let offset = self.position.cursor.offset;
        let known = self.padding;
        self.padding = Padding::find(self.open()?, offset, stamp, known)?;

        let size = self.padding.map_or(stamp.size, |padding| padding.start);
        if known.is_some_and(|known| known.start != size) {
            self.padding_moved = Some(Instant::now());
        }
        Ok(size)
    }

    pub fn is_padded(&self) -> bool {
        self.padding.is_some()
    }

    /// Whether more lines may appear while the stamp stays the same.
    pub fn may_fill_padding(&self) -> bool {
        self.is_padded() && !(self.replaced && self.idle() > CLOSE_AFTER)
    }

    pub fn stamp(&self) -> Option<Stamp> {
        self.seen.map(|(stamp, _)| stamp)
    }

    /// How long the file has been unchanged.
    pub fn idle(&self) -> Duration {
        let idle = self.seen.map_or(Duration::ZERO, |(stamp, since)| stamp.age().max(since.elapsed()));
        self.padding_moved.map_or(idle, |moved| idle.min(moved.elapsed()))
    }

    pub fn is_lost(&self) -> bool {
        matches!(self.presence, Presence::Lost { .. })
    }

    /// Whether no file is known to have the content any more. A deleted file may still be open.
    pub fn is_gone(&self) -> bool {
        match self.presence {
            Presence::Listed => false,
            Presence::Unlisted => self.content.as_ref().is_some_and(Content::is_deleted),
            Presence::Lost { truncated } => !truncated,
        }
    }

    pub fn name(&self) -> Cow<'_, str> {
        self.path.file_name().unwrap_or_default().to_string_lossy()
    }

    pub fn is_finished(&self) -> bool {
        self.position.cursor.state == State::Ended || self.stamp().is_some() && self.position.finished == self.stamp()
    }

    /// Bytes that have not been read. A gzip file counts with its compressed size until it is finished.
    pub fn unread_bytes(&self) -> u64 {
        let size = self.stamp().filter(|_| !self.is_lost() && !self.is_finished()).map_or(0, |stamp| stamp.size);
        let size = self.padding.map_or(size, |padding| size.min(padding.start));
        if self.gzip { size } else { size.saturating_sub(self.position.cursor.offset) }
    }

    pub fn lose(&mut self, truncated: bool) {
        self.presence = Presence::Lost { truncated };
        self.content = None;
        self.seen = None;
        self.waiting = None;
        self.padding = None;
    }

    pub fn open(&mut self) -> io::Result<&mut Content> {
        let content = match self.content.take() {
            Some(content) => content,
            None => Content::open(&self.path, self.position.identity, self.gzip)?,
        };
        Ok(self.content.insert(content))
    }

    pub fn close(&mut self) {
        self.content = None;
        self.history = VecDeque::new();
    }

    pub fn move_to(&mut self, cursor: Cursor) {
        let earlier = std::mem::replace(&mut self.position.cursor, cursor);
        self.history.retain(|old| old.offset < cursor.offset);
        if (1..cursor.offset).contains(&earlier.offset) {
            if self.history.len() == MAX_HISTORY {
                self.history.pop_front();
            }
            self.history.push_back(earlier);
        }
    }

    /// Where to continue in `content` if it is a copy of this file.
    pub fn cursor_in(&self, content: &mut Content, head: &[u8]) -> io::Result<Option<Cursor>> {
        let mut reached = None;
        for cursor in self.history.iter().chain([&self.position.cursor]).filter(|cursor| cursor.offset > 0) {
            match content.reaches(head, cursor)? {
                Some(true) => reached = Some(*cursor),
                Some(false) => return Ok(None),
                None => break,
            }
        }
        Ok(reached)
    }
}

/// The cursor after the last complete line or hole of a plain file.
pub fn cursor_at_end(content: &mut Content, size: u64, header_lines: u32) -> io::Result<Cursor> {
    let size = end_of_data(content, 0..size)?;
    let start = size.saturating_sub(LOOK_BACK_BYTES);
    let last = content.read(start, (size - start) as usize)?;
    let after_line = memrchr(b'\n', &last).map(|at| at + 1);
    let after_hole = memmem::rfind(&last, MIN_HOLE).map(|at| at + MIN_HOLE.len());
    let (end, state) = match after_line.max(after_hole) {
        Some(end) => (end, State::Record),
        None if start == 0 => (0, State::Record),
        None => (last.len(), State::InLine),
    };
    let lines =
        if start == 0 && after_hole.is_none() { memchr_iter(b'\n', &last).count() as u32 } else { header_lines };
    let offset = start + end as u64;
    let window = offset.min(WINDOW);
    let mut checksum = |from| content.read(from, window as usize).map(|bytes| crc32_iscsi(&bytes));
    let head = checksum(0)?;
    let tail = checksum(offset - window)?;
    Ok(Cursor { offset, head, tail, header_lines: header_lines.saturating_sub(lines), state })
}
