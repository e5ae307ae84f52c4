//! Kinesis Video Streams. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod api;
mod clip;
mod decoder;
#[cfg(fuzzing)]
pub mod fuzzing;
mod hls;
mod index;
mod ingest;
mod keys;
pub mod matroska;
mod mp4;
mod mpeg_ts;
mod operations;
mod rotation;
mod search;
mod service;
mod storage;
mod stream;
mod time_ranges;
mod writer;

pub use api::API;
pub use ingest::SPARSE_TRACKS_HEADER;
pub use rotation::rotate_keys;
pub use service::{Media, Settings, StreamSummary, Video};
