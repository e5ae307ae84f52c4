//! Listeners and connections: from accepted sockets to frames, and from answers
//! back to sockets.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod close_reason;
mod connection;
mod connection_limits;
mod connection_state;
mod frame_reader;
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
pub use listener::{BindError, BoundListener, ListenerSpec, Server};
pub use min_rate::Pace;
pub use options::{NetOptions, Times};
pub use request_timing::Spent;
pub use response_memory::AnswerMemory;
pub use sequence_gaps::{Place, key as partition_key};
pub use service::{Dispatched, FrameRule, Pending, Service};
pub use stats::NetStats;

#[cfg(test)]
mod tests;
