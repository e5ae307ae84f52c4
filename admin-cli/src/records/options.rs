//! The flags for writing records.

use clap::ValueEnum;
use millrace_client::{Compression, producer};

/// The compression codec.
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

/// The acknowledgements that a write requires.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Acks {
    /// All in-sync replicas.
    #[default]
    All,
    /// Only the leader.
    #[value(name = "1", alias = "leader")]
    Leader,
    /// No acknowledgement; records can be lost silently.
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
