//! The records of a consumer group (KIP-848). All values have version 0 and use compact encodings and tags.
//!
//! ```text
//! 3  group            epoch i32 │ tag 0: metadata hash i64
//! 5  group, member    instance? │ rack? │ client id │ host │ topics [string] │ regex? │ rebalance timeout i32
//!                     │ assignor? │ tag 0: present i8, session timeout i32, protocols [name │ metadata bytes]
//! 6  group            assignment epoch i32 │ tag 0: time i64
//! 7  group, member    target [topic id │ partitions [i32]]
//! 8  group, member    epoch i32 │ previous epoch i32 │ state i8 │ assigned, revoking: [topic id │ partitions [i32]
//!                     │ tag 0: assignment epochs [i32]]
//! 16 group, regex     topics [string] │ metadata index i64 │ time i64
//! ```

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes};
use millrace_coordinator::codec::{DecodeError, Reader, put_compact_string, put_string, put_uvarint};
use millrace_metadata::TopicId;

use crate::types::{Assignment, Partition, Protocol};

type Result<T> = std::result::Result<T, DecodeError>;

/// Which record of a group a key names. `S` is a member id or a regular expression.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConsumerKey<S> {
    Epoch,
    Member(S),
    AssignmentEpoch,
    Target(S),
    Current(S),
    Regex(S),
}

impl ConsumerKey<String> {
    pub(super) const VERSIONS: [i16; 6] = [3, 5, 6, 7, 8, 16];

    /// Reads what follows the group id.
    pub(super) fn decode(version: i16, reader: &mut Reader) -> Result<Self> {
        Ok(match version {
            3 => ConsumerKey::Epoch,
            5 => ConsumerKey::Member(reader.string(false)?),
            6 => ConsumerKey::AssignmentEpoch,
            7 => ConsumerKey::Target(reader.string(false)?),
            8 => ConsumerKey::Current(reader.string(false)?),
            _ => ConsumerKey::Regex(reader.string(false)?),
        })
    }
}

impl ConsumerKey<&str> {
    pub fn encode(self, out: &mut Vec<u8>, group: &str) {
        let (version, name) = match self {
            ConsumerKey::Epoch => (3, None),
            ConsumerKey::Member(id) => (5, Some(id)),
            ConsumerKey::AssignmentEpoch => (6, None),
            ConsumerKey::Target(id) => (7, Some(id)),
            ConsumerKey::Current(id) => (8, Some(id)),
            ConsumerKey::Regex(regex) => (16, Some(regex)),
        };

        out.put_i16(version);
        for text in [group].into_iter().chain(name) {
            put_string(out, text);
        }
    }
}

/// A value without its version.
pub trait Value: Sized {
    fn put(&self, out: &mut Vec<u8>);
    fn read(reader: &mut Reader) -> Result<Self>;

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_i16(0);
        self.put(out);
    }

    fn decode(bytes: Bytes) -> Result<Self> {
        let mut reader = Reader::new(bytes);
        match reader.i16()? {
            0 => Self::read(&mut reader),
            version => Err(DecodeError::UnknownVersion { what: "consumer group record", version }),
        }
    }
}

/// The group epoch with the hash of the subscribed topics, or the assignment epoch with its time in ms since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Epoch(pub i32, pub i64);

impl Value for Epoch {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_i32(self.0);
        put_tag(out, Some(&self.1.to_be_bytes()));
    }

    fn read(reader: &mut Reader) -> Result<Self> {
        Ok(Epoch(reader.i32()?, read_tag(reader, Reader::i64)?.unwrap_or(0)))
    }
}

/// What a member has told the coordinator about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subscription {
    pub instance_id: Option<String>,
    pub rack_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub topics: BTreeSet<String>,
    /// Empty for none.
    pub regex: String,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<String>,
    /// Set if the member uses the classic protocol.
    pub classic: Option<ClassicMember>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicMember {
    pub session_timeout_ms: i32,
    pub protocols: Vec<Protocol>,
}

impl Value for Subscription {
    fn put(&self, out: &mut Vec<u8>) {
        put_optional(out, self.instance_id.as_deref());
        put_optional(out, self.rack_id.as_deref());
        put_compact_string(out, &self.client_id);
        put_compact_string(out, &self.client_host);
        put_array(out, &self.topics, |out, topic| put_compact_string(out, topic));
        put_compact_string(out, &self.regex);
        out.put_i32(self.rebalance_timeout_ms);
        put_optional(out, self.assignor.as_deref());

        let classic = self.classic.as_ref().map(|classic| {
            let mut out = vec![1];
            out.put_i32(classic.session_timeout_ms);
            put_array(&mut out, &classic.protocols, |out, protocol| {
                put_compact_string(out, &protocol.name);
                put_uvarint(out, protocol.metadata.len() as u32 + 1);
                out.put_slice(&protocol.metadata);
                put_tag(out, None);
            });
            put_tag(&mut out, None);
            out
        });

        put_tag(out, classic.as_deref());
    }

    fn read(reader: &mut Reader) -> Result<Self> {
        let protocol = |reader: &mut Reader| {
            let protocol = Protocol { name: reader.string(true)?, metadata: reader.bytes(true)? };
            read_tag(reader, |_| Ok(())).map(|_| protocol)
        };
        let classic = |reader: &mut Reader| match reader.i8()? {
            1 => Ok(Some(ClassicMember { session_timeout_ms: reader.i32()?, protocols: array(reader, protocol)? })),
            _ => Ok(None),
        };

        Ok(Subscription {
            instance_id: reader.nullable_string(true)?,
            rack_id: reader.nullable_string(true)?,
            client_id: reader.string(true)?,
            client_host: reader.string(true)?,
            topics: array(reader, |reader| reader.string(true))?,
            regex: reader.nullable_string(true)?.unwrap_or_default(),
            rebalance_timeout_ms: reader.i32()?,
            assignor: reader.nullable_string(true)?,
            classic: read_tag(reader, classic)?.flatten(),
        })
    }
}

impl Value for Assignment {
    fn put(&self, out: &mut Vec<u8>) {
        put_partitions(out, self.iter().map(|partition| (*partition, None)).collect());
        put_tag(out, None);
    }

    fn read(reader: &mut Reader) -> Result<Self> {
        Ok(read_partitions(reader, 0)?.into_keys().collect())
    }
}

/// The discriminants are Kafka's, and are stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MemberState {
    #[default]
    Stable = 0,
    /// The member must revoke partitions before it gets the next epoch.
    Revoking = 1,
    /// Other members still own partitions of its target.
    Waiting = 2,
}

/// Partitions with the epoch in which the member received each (KIP-1251).
pub type Owned = BTreeMap<Partition, i32>;

/// How far a member has come towards its target assignment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Current {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: Owned,
    pub revoking: Owned,
}

impl Value for Current {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_i32(self.epoch);
        out.put_i32(self.previous_epoch);
        out.put_i8(self.state as i8);
        for owned in [&self.assigned, &self.revoking] {
            put_partitions(out, owned.iter().map(|(partition, epoch)| (*partition, Some(*epoch))).collect());
        }
        put_tag(out, None);
    }

    fn read(reader: &mut Reader) -> Result<Self> {
        let epoch = reader.i32()?;
        let previous_epoch = reader.i32()?;
        let state = match reader.i8()? {
            0 => MemberState::Stable,
            2 => MemberState::Waiting,
            _ => MemberState::Revoking,
        };
        let assigned = read_partitions(reader, epoch)?;
        let revoking = read_partitions(reader, epoch)?;
        Ok(Current { epoch, previous_epoch, state, assigned, revoking })
    }
}

/// The topics that a regular expression matched at a metadata index and a time in ms since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Matches {
    pub topics: BTreeSet<String>,
    pub index: i64,
    pub at_ms: i64,
}

impl Value for Matches {
    fn put(&self, out: &mut Vec<u8>) {
        put_array(out, &self.topics, |out, topic| put_compact_string(out, topic));
        out.put_i64(self.index);
        out.put_i64(self.at_ms);
        put_tag(out, None);
    }

    fn read(reader: &mut Reader) -> Result<Self> {
        Ok(Matches { topics: array(reader, |reader| reader.string(true))?, index: reader.i64()?, at_ms: reader.i64()? })
    }
}

fn put_partitions(out: &mut Vec<u8>, partitions: Vec<(Partition, Option<i32>)>) {
    let topics = Vec::from_iter(partitions.chunk_by(|(a, _), (b, _)| a.0 == b.0));
    put_array(out, topics, |out, topic| {
        let ((id, _), first_epoch) = topic[0];
        out.put_slice(&id.0);
        put_array(out, topic, |out, ((_, index), _)| out.put_i32(*index));
        let mut epochs = Vec::new();
        put_array(&mut epochs, topic, |out, (_, epoch)| out.put_i32(epoch.unwrap_or(0)));
        put_tag(out, first_epoch.map(|_| &epochs[..]));
    });
}

fn read_partitions(reader: &mut Reader, default_epoch: i32) -> Result<Owned> {
    let mut owned = Owned::new();
    for _ in 0..reader.array(true)? {
        let high = reader.i64()? as u64;
        let low = reader.i64()? as u64;
        let id = TopicId((u128::from(high) << 64 | u128::from(low)).to_be_bytes());
        let indexes: Vec<i32> = array(reader, Reader::i32)?;
        let epochs: Vec<i32> = read_tag(reader, |reader| array(reader, Reader::i32))?.unwrap_or_default();
        let epochs = epochs.into_iter().chain(std::iter::repeat(default_epoch.max(0)));
        owned.extend(indexes.into_iter().map(|index| (id, index)).zip(epochs));
    }
    Ok(owned)
}

fn put_array<I: IntoIterator<IntoIter: ExactSizeIterator>>(
    out: &mut Vec<u8>,
    items: I,
    put: impl Fn(&mut Vec<u8>, I::Item),
) {
    let items = items.into_iter();
    put_uvarint(out, items.len() as u32 + 1);
    for item in items {
        put(out, item);
    }
}

fn array<T, C: FromIterator<T>>(reader: &mut Reader, item: impl Fn(&mut Reader) -> Result<T>) -> Result<C> {
    (0..reader.array(true)?).map(|_| item(reader)).collect()
}

fn put_optional(out: &mut Vec<u8>, text: Option<&str>) {
    match text {
        Some(text) => put_compact_string(out, text),
        None => out.put_u8(0),
    }
}

/// Ends a structure with no tagged field, or with field 0.
fn put_tag(out: &mut Vec<u8>, field: Option<&[u8]>) {
    out.put_u8(field.is_some().into());
    if let Some(field) = field {
        out.put_u8(0);
        put_uvarint(out, field.len() as u32);
        out.put_slice(field);
    }
}

fn read_tag<T>(reader: &mut Reader, read: impl Fn(&mut Reader) -> Result<T>) -> Result<Option<T>> {
    let mut field = None;
    reader.tagged(|tag, bytes| {
        if tag == 0 {
            field = Some(read(&mut Reader::new(bytes))?);
        }
        Ok(())
    })?;
    Ok(field)
}
