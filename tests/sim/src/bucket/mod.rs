//! The bucket with its faults, and the brokers' tasks that use it.

pub mod second_cluster;
pub mod stats;
pub mod store;
pub mod tasks;
