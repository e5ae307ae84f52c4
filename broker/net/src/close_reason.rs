//! The end of a connection, for the log and the counters.

use std::io;

/// Why a connection ended.
#[derive(Debug)]
pub enum End {
    /// The client closed it.
    Eof,
    /// The broker stops.
    Shutdown,
    /// See [`crate::Conn::part`].
    Parted,
    /// Nothing happened for too long.
    Idle,
    /// The socket failed.
    Io(io::Error),
    /// The client broke the protocol, or a handler asked for it.
    Refused(String),
    /// A handler panicked.
    Panic(&'static str),
}
