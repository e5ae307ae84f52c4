//! The network layer: accepts connections, reads request frames and writes responses.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod close_reason;
mod compat;
mod connection;
mod connection_limits;
mod connection_state;
mod frame_reader;
mod handler_queue;
mod listener;
mod min_rate;
mod options;
mod request_memory;
mod request_timing;
mod response_memory;
mod send_queue;
mod sequence_gaps;
mod service;
mod shared;
mod stats;
mod throttle;
pub mod tls;

pub use connection_limits::ConnLimits;
pub use connection_state::{Conn, Hold, Outcome, Software};
pub use listener::{Adopted, BindError, BoundListener, ListenerSpec, Server};
pub use min_rate::MinRate;
pub use options::{NetOptions, Timeouts};
pub use request_timing::RequestTiming;
pub use response_memory::ResponseMemory;
pub use sequence_gaps::{BatchSequence, key as partition_key};
pub use service::{Dispatched, FrameRule, Pending, Service};
pub use stats::NetStats;

#[doc(hidden)]
pub use crate::compat::*;

#[cfg(test)]
mod tests;
