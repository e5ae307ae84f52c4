//! Matroska (RFC 9559) as PutMedia and GetMedia use it: a header, then tags and clusters. A cluster is a fragment.

mod blocks;
mod ebml;
mod error;
mod frames;
mod header;
mod parser;
mod tags;

pub use self::blocks::{BlockElement, write_cluster};
pub use self::error::{ErrorId, MediaError};
pub use self::frames::{Cluster, ClusterCollector, Frame};
pub use self::header::{Header, Track};
pub use self::parser::{Block, Event, Parser, check_tag_bytes};
pub use self::tags::{AWS_TAG_PREFIX, read_tags, write_tags};

#[cfg(any(test, fuzzing))]
pub mod sample;
#[cfg(test)]
mod tests;
