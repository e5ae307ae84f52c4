//! The I/O between transaction coordinators and partition leaders. A broker calls itself without the network.

pub mod marker_sender;
pub mod markers;
pub mod producer_id_blocks;
pub mod verification;
