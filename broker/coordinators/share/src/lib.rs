//! Delivery to share groups (KIP-932): share partitions, share sessions and the share coordinator. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod coordinator;
pub mod dead_letter;
mod epoch_starts;
mod log_batches;
mod partition;
mod range_map;
mod rules;
mod sessions;
mod state;

#[cfg(fuzzing)]
pub use coordinator::fuzz;
pub use coordinator::{CoordinatorSettings, ShareCoordinator};
pub use epoch_starts::{EpochStart, EpochStarts};
pub use log_batches::{AbortedTxn, LogBatch, log_batches};
pub use partition::{AcknowledgementBatch, Acquired, DeadLetters, Demand, Owner, SharePartition};
pub use range_map::Span;
pub use rules::{OffsetReset, Rules};
pub use sessions::{Closed, FINAL_EPOCH, INITIAL_EPOCH, SessionKey, SessionView, Sessions, TopicPartition};
pub use state::{DeliveryState, ShareKey, ShareState, StateBatch, StateRequest, Stored, Truncation, UNKNOWN_OFFSET};
