//! The interface between connections and request handlers.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;

use crate::connection_state::{Conn, Outcome};
use crate::request_timing::RequestTiming;
use crate::response_memory::ResponseMemory;

/// A running handler.
pub type Pending = std::pin::Pin<Box<dyn Future<Output = Outcome> + Send>>;

/// The immediate result of dispatching a frame.
pub enum Dispatched {
    Done(Outcome),
    Running(Pending),
}

/// Limits for the frames of one API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameRule {
    /// Maximum frame size in bytes.
    pub max_frame: usize,
    /// Whether the request may run concurrently with earlier requests that also allow it. Its future is polled only once
    /// they have their responses, or while it holds the connection.
    pub overlaps: bool,
}

/// Routes frames to their handlers.
pub trait Service: Send + Sync + 'static {
    /// The counter of unsent response bytes.
    fn answer_memory(&self) -> &ResponseMemory;

    fn frame_rule(&self, api_key: i16) -> FrameRule;

    /// Decides whether to accept another connection from `ip`.
    ///
    /// # Errors
    /// The delay before the rejected connection is closed.
    fn admit(&self, _ip: IpAddr) -> Result<(), Duration> {
        Ok(())
    }

    /// Called when the last byte of a response is written.
    fn served(&self, _conn: &Conn, _spent: &RequestTiming) {}

    /// Starts the handler of a frame (without its size field).
    fn dispatch(self: &Arc<Self>, conn: &Arc<Conn>, frame: BytesMut) -> Dispatched;
}
