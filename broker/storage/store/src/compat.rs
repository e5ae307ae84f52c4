//! The paths and signatures of earlier releases.

pub use millrace_kv::{KvStore, MemoryKv};
