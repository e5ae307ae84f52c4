//! Groups of the consumer protocol (KIP-848), whose partitions the coordinator assigns.

pub mod assignors;
mod group;
mod member;

pub use group::ConsumerGroup;
pub use member::{LEFT_STATIC, Member};
