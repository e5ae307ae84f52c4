//! Why a connection closed, for logs and metrics.

use std::io;

#[derive(Debug)]
pub enum CloseReason {
    /// The client closed it.
    Eof,
    /// The broker is shutting down.
    Shutdown,
    /// The client should connect to another node.
    Redirected,
    /// The idle timeout expired.
    Idle,
    /// The socket failed.
    Io(io::Error),
    /// The client violated the protocol, or a handler requested the close.
    Refused(String),
    /// A handler panicked.
    Panic(&'static str),
}
