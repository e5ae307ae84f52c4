//! What a connection needs to know about the broker behind it.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;

use crate::connection_state::{Conn, Outcome};
use crate::request_timing::Spent;
use crate::response_memory::AnswerMemory;

/// A request whose handler runs.
pub type Pending = std::pin::Pin<Box<dyn Future<Output = Outcome> + Send>>;

/// What came of a frame at once.
pub enum Dispatched {
    /// It is answered already.
    Done(Outcome),
    /// Its handler runs.
    Running(Pending),
}

/// How frames of one API are taken in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameRule {
    /// Longest frame, in bytes.
    pub max_frame: usize,
    /// Whether it may run while earlier requests that overlap too still run.
    pub overlaps: bool,
}

/// Takes frames to their handlers.
pub trait Service: Send + Sync + 'static {
    /// Where the bytes of answers that wait for their sockets are counted.
    fn answer_memory(&self) -> &AnswerMemory;

    /// How frames of this API are taken in.
    fn frame_rule(&self, api_key: i16) -> FrameRule;

    /// Whether one more connection from the address is served.
    ///
    /// # Errors
    /// How long it is left waiting before it is closed.
    fn admit(&self, _ip: IpAddr) -> Result<(), Duration> {
        Ok(())
    }

    /// A request is answered to the last byte.
    fn served(&self, _conn: &Conn, _spent: &Spent) {}

    /// Starts the handler of a frame (without its size field).
    fn dispatch(self: &Arc<Self>, conn: &Arc<Conn>, frame: BytesMut) -> Dispatched;
}
