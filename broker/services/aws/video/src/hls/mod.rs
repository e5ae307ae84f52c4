//! HTTP Live Streaming (RFC 8216). Each fragment is one media segment.

mod playlist;
mod session;

pub use self::playlist::{master_playlist, media_playlist};
pub use self::session::{DiscontinuityMode, PlaybackMode, Session};
