//! The I/O between transaction coordinators and partition leaders. A broker calls itself without the network.

pub mod marker_sender;
pub mod markers;
pub mod verification;
