//! How a node uses the quorum: it sends commands and heartbeats to the active controller and follows the metadata.

pub mod active_controller;
pub mod heartbeat;
pub mod metadata_follower;
pub mod registration;
pub mod voter_change;
