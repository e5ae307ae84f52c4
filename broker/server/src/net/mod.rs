//! Listeners and connections: from accepted sockets to frames, and from answers
//! back to sockets.

mod answers;
mod conn;
mod connection;
mod end;
mod gaps;
mod handshake;
mod intake;
mod limits;
mod listener;
mod memory;
mod mute;
mod options;
mod outbox;
mod pace;
mod service;
mod shared;
mod spent;
mod stats;

pub use answers::AnswerMemory;
pub use conn::{Conn, Hold, Outcome, Software};
pub use gaps::{Place, key as partition_key};
pub use limits::ConnLimits;
pub use listener::{BindError, BoundListener, ListenerSpec, Server};
pub use options::{NetOptions, Times};
pub use pace::Pace;
pub use service::{Dispatched, FrameRule, Pending, Service};
pub use spent::Spent;
pub use stats::NetStats;

#[cfg(test)]
mod tests;
