//! The subscriptions and assignments that classic consumers embed in their requests
//! (`ConsumerProtocolSubscription.json`, `ConsumerProtocolAssignment.json`).
//!
//! ```text
//! subscription  version i16 │ topics [string] │ user data bytes? │ 1+ owned │ 2+ generation i32 │ 3+ rack string?
//! assignment    version i16 │ partitions │ user data bytes?
//! ```
//! Owned and assigned partitions are `[topic string │ indexes [i32]]`.

use std::collections::BTreeSet;

use bytes::{BufMut, Bytes};
use millrace_coordinator::codec::put_string;
use millrace_metadata::Image;

use crate::records::{DecodeError, Reader};
use crate::types::{Assignment, Partition};

/// The newest version of both.
const MAX_VERSION: i16 = 3;

/// The protocol type of consumers.
pub const CONSUMER: &str = "consumer";

/// Adds the topics of a subscription to `topics`.
pub fn read_topics(metadata: &Bytes, topics: &mut BTreeSet<String>) -> Result<(), DecodeError> {
    read_prefix(&mut Reader::new(metadata.clone()), topics).map(drop)
}

/// Returns the version.
fn read_prefix(reader: &mut Reader, topics: &mut BTreeSet<String>) -> Result<i16, DecodeError> {
    let version = reader.i16()?;
    if version < 0 {
        return Err(DecodeError::UnknownVersion { what: "ConsumerProtocolSubscription", version });
    }
    for _ in 0..reader.array(false)? {
        topics.insert(reader.string(false)?);
    }
    Ok(version)
}

#[derive(Default)]
pub struct EmbeddedSubscription {
    pub topics: BTreeSet<String>,
    pub owned: Assignment,
    pub rack_id: Option<String>,
}

pub fn read_subscription(metadata: &Bytes, image: &Image) -> Result<EmbeddedSubscription, DecodeError> {
    let mut reader = Reader::new(metadata.clone());
    let mut found = EmbeddedSubscription::default();
    let version = read_prefix(&mut reader, &mut found.topics)?;
    if version >= 1 {
        skip_user_data(&mut reader)?;
        found.owned = read_partitions(&mut reader, image)?;
    }
    if version >= 3 {
        found.rack_id = reader.i32().and_then(|_| reader.nullable_string(false))?;
    }
    Ok(found)
}

/// `None` if the assignment has user data, which only its assignor understands.
pub fn read_assignment(bytes: &Bytes, image: &Image) -> Result<Option<Assignment>, DecodeError> {
    if bytes.is_empty() {
        return Ok(Some(Assignment::new()));
    }
    let mut reader = Reader::new(bytes.clone());
    let partitions = reader.i16().and_then(|_| read_partitions(&mut reader, image))?;
    let has_user_data = skip_user_data(&mut reader)? != 0;
    Ok(if has_user_data { None } else { Some(partitions) })
}

/// Encodes sorted partitions in the version of the member's subscription.
pub fn encode_assignment<'a>(
    partitions: impl Iterator<Item = &'a Partition>,
    metadata: &Bytes,
    image: &Image,
) -> Bytes {
    let partitions = Vec::from_iter(partitions);
    let topics =
        partitions.chunk_by(|a, b| a.0 == b.0).filter_map(|topic| Some((image.topic_name(&topic[0].0)?, topic)));
    let topics = Vec::from_iter(topics);
    let mut out = Vec::new();
    out.put_i16(Reader::new(metadata.clone()).i16().unwrap_or(0).clamp(0, MAX_VERSION));
    out.put_i32(topics.len() as i32);

    for (name, partitions) in topics {
        put_string(&mut out, name);
        out.put_i32(partitions.len() as i32);
        for (_, index) in partitions.iter() {
            out.put_i32(*index);
        }
    }

    out.put_i32(-1);
    out.into()
}

/// Returns the length.
fn skip_user_data(reader: &mut Reader) -> Result<usize, DecodeError> {
    match reader.bytes(false) {
        Err(DecodeError::UnexpectedNull) => Ok(0),
        other => other.map(|bytes| bytes.len()),
    }
}

/// Leaves out partitions that do not exist.
fn read_partitions(reader: &mut Reader, image: &Image) -> Result<Assignment, DecodeError> {
    let mut partitions = Assignment::new();
    for _ in 0..reader.array(false)? {
        let topic = image.topic(&reader.string(false)?);
        for _ in 0..reader.array(false)? {
            let index = reader.i32()?;
            partitions.extend(topic.filter(|topic| topic.partition(index).is_some()).map(|topic| (topic.id, index)));
        }
    }
    Ok(partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trailing_fields_are_ignored() {
        let metadata = Bytes::from_static(b"\x00\x03\x00\x00\x00\x02\x00\x01b\x00\x01a\xff\xff\xff\xff\x00\x00");
        let mut topics = BTreeSet::new();
        read_topics(&metadata, &mut topics).unwrap();
        assert_eq!(topics.into_iter().collect::<Vec<_>>(), ["a", "b"]);
    }

    #[test]
    fn malformed_subscriptions_are_errors() {
        let mut topics = BTreeSet::new();
        assert!(read_topics(&Bytes::from_static(b""), &mut topics).is_err());
        assert!(read_topics(&Bytes::from_static(b"\x00\x00\x7f\xff\xff\xff\x00\x01a"), &mut topics).is_err());
        assert!(read_topics(&Bytes::from_static(b"\xff\xff\x00\x00\x00\x00"), &mut topics).is_err());
    }
}
