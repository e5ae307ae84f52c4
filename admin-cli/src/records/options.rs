//! The flags for writing records.

use clap::ValueEnum;
use millrace_client::{Compression, producer};

/// How batches are compressed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Codec {
    // In the order of Kafka's codec ids.
    #[default]
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl From<Codec> for Compression {
    fn from(codec: Codec) -> Compression {
        Compression::ALL[codec as usize]
    }
}

/// Which replicas have a record before it counts as written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Acks {
    /// Every replica in sync.
    #[default]
    All,
    /// The leader.
    #[value(name = "1", alias = "leader")]
    Leader,
    /// Nobody says anything: what is lost is lost.
    #[value(name = "0", alias = "none")]
    None,
}

impl From<Acks> for producer::Acks {
    fn from(acks: Acks) -> producer::Acks {
        match acks {
            Acks::All => producer::Acks::All,
            Acks::Leader => producer::Acks::Leader,
            Acks::None => producer::Acks::None,
        }
    }
}
