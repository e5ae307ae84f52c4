//! How far a file has been read, and what recognizes the file again. The checkpoint file stores these types.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crc_fast::crc32_iscsi;
use serde::{Deserialize, Serialize};

/// The bytes that each of a cursor's two checksums covers.
pub const WINDOW: u64 = 1024;

/// File systems reuse inode numbers, so the creation time is part of the identity where it is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Identity {
    /// Can change when the machine restarts.
    pub device: u64,
    pub inode: u64,
    pub created_ns: u64,
}

impl Identity {
    pub fn of(metadata: &Metadata) -> Identity {
        Identity { device: metadata.dev(), inode: metadata.ino(), created_ns: nanos(metadata.created()) }
    }

    /// The time since 1970 if the creation time is unknown.
    pub fn age(&self) -> Duration {
        elapsed_since(self.created_ns)
    }
}

/// Changes whenever the content does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    pub size: u64,
    pub modified_ns: u64,
}

impl Stamp {
    pub fn of(metadata: &Metadata) -> Stamp {
        Stamp { size: metadata.len(), modified_ns: nanos(metadata.modified()) }
    }

    /// Zero if the modification time is in the future.
    pub fn age(&self) -> Duration {
        elapsed_since(self.modified_ns)
    }
}

fn elapsed_since(time_ns: u64) -> Duration {
    (UNIX_EPOCH + Duration::from_nanos(time_ns)).elapsed().unwrap_or_default()
}

pub fn nanos(time: std::io::Result<SystemTime>) -> u64 {
    time.ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok()).map_or(0, |since| since.as_nanos() as u64)
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// A record or a header line starts here.
    #[default]
    Record,
    /// The rest of this line is skipped.
    InLine,
    /// The rest of the file is skipped.
    Ended,
}

/// A place in a file's content.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    pub offset: u64,
    /// CRC-32C of the first `WINDOW` bytes before `offset`.
    pub head: u32,
    /// CRC-32C of the last `WINDOW` bytes before `offset`.
    pub tail: u32,
    /// Header lines that are still to be skipped.
    pub header_lines: u32,
    pub state: State,
}

impl Cursor {
    /// The length of each window.
    pub fn window(&self) -> usize {
        self.offset.min(WINDOW) as usize
    }

    /// The offset of the tail window.
    pub fn window_start(&self) -> u64 {
        self.offset.saturating_sub(WINDOW)
    }

    pub fn has_head(&self, file_start: &[u8]) -> bool {
        file_start.get(..self.window()).is_some_and(|head| crc32_iscsi(head) == self.head)
    }

    /// `chunk` starts at the tail window.
    pub fn has_tail(&self, chunk: &[u8]) -> bool {
        chunk.get(..self.window()).is_some_and(|tail| crc32_iscsi(tail) == self.tail)
    }

    /// Moves over `bytes` of `chunk`, which starts at the tail window.
    pub fn advance(&mut self, chunk: &[u8], bytes: usize) {
        let end = self.window() + bytes;
        let head_is_short = self.offset < WINDOW;
        self.offset += bytes as u64;
        self.tail = crc32_iscsi(&chunk[end - self.window()..end]);
        if head_is_short {
            self.head = crc32_iscsi(&chunk[..self.window()]);
        }
    }
}

/// A link and the file that it points to, or once did.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    pub link: PathBuf,
    pub path: PathBuf,
    /// When the link began to point to the file. 0 if no scan has seen that.
    pub linked_ns: u64,
    /// A time before that at which the link still had its last known target. 0 if the agent was not running.
    pub unlinked_ns: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The file's latest name.
    pub path: String,
    pub identity: Identity,
    pub cursor: Cursor,
    /// The file has nothing more to send while it has this stamp.
    pub finished: Option<Stamp>,
    /// The pattern does not cover `path`. Files with similar names belong to the flow too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub learned: bool,
    /// The file is gone, and needs no further report.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disappeared: bool,
    /// The file's modification time when it was first listed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_modified_ns: Option<u64>,
    /// When a scan first missed the content. It is stored so that short runs forget positions too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_ns: Option<u64>,
    /// The link through which the file was found, and the name that the file had as its target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<Target>,
    /// In a flow that skips headers, the checksum of the first line. A truncation does not change it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_line: Option<u32>,
}

impl Position {
    /// A time at which the file was being written. What was last modified earlier cannot be its successor.
    pub fn written_ns(&self) -> u64 {
        let first_ns = self.identity.created_ns.max(self.first_modified_ns.unwrap_or(0));
        self.finished.map_or(first_ns, |stamp| stamp.modified_ns)
    }

    /// Whether a link no longer has this content, because the link has moved or its target was rotated.
    pub fn is_former_target(&self) -> bool {
        self.target.as_ref().is_some_and(|target| target.link != Path::new(&self.path))
    }

    pub fn mark_lost(&mut self) {
        self.lost_ns = Some(nanos(Ok(SystemTime::now())));
    }

    pub fn lost_for(&self) -> Duration {
        self.lost_ns.map_or(Duration::ZERO, elapsed_since)
    }
}

/// A file's number within its flow, and its new position. `None` forgets the file.
pub type Change = (u64, Option<Position>);
