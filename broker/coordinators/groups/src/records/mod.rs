//! The records of `__consumer_offsets` in Kafka's binary format
//! (`group-coordinator/src/main/resources/common/message/{OffsetCommit,GroupMetadata}{Key,Value}.json`).
//!
//! ```text
//! key    version i16 = 0, 1 │ group string │ topic string │ partition i32        an offset
//!        version i16 = 2    │ group string                                       a group
//!        version i16 ≥ 3    │ …               the modules of the other group protocols
//! value  version i16 │ …                      null: a tombstone
//! ```
//! Like Kafka 4.3, this module writes offsets at version 4 (version 1 if they have an expiry time) and groups at
//! version 3.

pub mod consumer_group;
mod group_metadata;
mod offset_commit;
pub mod streams_group;

pub use group_metadata::{GroupMetadata, MemberMetadata};
pub use millrace_coordinator::codec::{DecodeError, Reader};
pub use offset_commit::OffsetValue;

use bytes::{BufMut, Bytes};
use millrace_coordinator::codec::put_string;
use millrace_schema::RecordKey;
use millrace_schema::records::{GroupMetadataKey, OffsetCommitKey};

use crate::share::records::ShareKey;
use consumer_group::ConsumerKey;
use streams_group::StreamsKey;

/// Has the same fields as `OffsetCommitKey`.
const LEGACY_OFFSET_KEY_TYPE: i16 = 0;

/// A decoded record key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Key {
    Offset {
        group: String,
        topic: String,
        partition: i32,
    },
    Group {
        group: String,
    },
    Share {
        group: String,
        key: ShareKey<String>,
    },
    Consumer {
        group: String,
        key: ConsumerKey<String>,
    },
    Streams {
        group: String,
        key: StreamsKey<String>,
    },
    /// A record of an unknown group protocol. It stays in the log and is not interpreted.
    Unknown {
        version: i16,
    },
}

impl Key {
    pub fn decode(bytes: Bytes) -> Result<Key, DecodeError> {
        let mut reader = Reader::new(bytes);
        match reader.i16()? {
            LEGACY_OFFSET_KEY_TYPE | OffsetCommitKey::TYPE => {
                let OffsetCommitKey { group, topic, partition } = OffsetCommitKey::read(&mut reader)?;
                Ok(Key::Offset { group, topic, partition })
            }
            GroupMetadataKey::TYPE => Ok(Key::Group { group: GroupMetadataKey::read(&mut reader)?.group }),
            version if ShareKey::VERSIONS.contains(&version) => {
                Ok(Key::Share { group: reader.string(false)?, key: ShareKey::decode(version, &mut reader)? })
            }
            version if ConsumerKey::TYPES.contains(&version) => {
                Ok(Key::Consumer { group: reader.string(false)?, key: ConsumerKey::decode(version, &mut reader)? })
            }
            version if StreamsKey::TYPES.contains(&version) => {
                Ok(Key::Streams { group: reader.string(false)?, key: StreamsKey::decode(version, &mut reader)? })
            }
            version => Ok(Key::Unknown { version }),
        }
    }
}

/// Runs for each partition of each commit, so it avoids the allocations of an `OffsetCommitKey`.
pub fn put_offset_key(out: &mut impl BufMut, group: &str, topic: &str, partition: i32) {
    out.put_i16(OffsetCommitKey::TYPE);
    put_string(out, group);
    put_string(out, topic);
    out.put_i32(partition);
}

pub fn put_group_key(out: &mut Vec<u8>, group: &str) {
    GroupMetadataKey { group: group.to_owned() }.encode(out);
}

#[cfg(test)]
mod tests;
