//! The records of Kafka's internal topics as JSON. A key names the type of both itself and its value.

use bytes::Bytes;
use millrace_metadata::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use millrace_records::schema_id::Part;
use millrace_schema::json::{ToJson, write_object};
use millrace_schema::{Reader, RecordKey, RecordValue, records};

/// Written by Kafka before 0.9, with the fields of `OffsetCommitKey`.
const LEGACY_OFFSET_COMMIT: i16 = 0;

struct RecordType {
    number: i16,
    name: &'static str,
    /// Gets what follows the type.
    key: fn(Bytes) -> Option<Box<dyn ToJson>>,
    value: fn(Bytes) -> Option<Box<dyn ToJson>>,
}

impl RecordType {
    const fn of<K: RecordKey + ToJson + 'static, V: RecordValue + ToJson + 'static>(name: &'static str) -> RecordType {
        RecordType {
            number: K::TYPE,
            name,
            key: |bytes| Some(Box::new(K::read(&mut Reader::new(bytes)).ok()?)),
            value: |bytes| Some(Box::new(V::decode(bytes).ok()?)),
        }
    }
}

macro_rules! record_types {
    ($($key:ident $value:ident,)*) => {
        &[$(RecordType::of::<records::$key, records::$value>(stringify!($key))),*]
    };
}

static GROUP_RECORDS: &[RecordType] = record_types! {
    ConsumerGroupCurrentMemberAssignmentKey ConsumerGroupCurrentMemberAssignmentValue,
    ConsumerGroupMemberMetadataKey ConsumerGroupMemberMetadataValue,
    ConsumerGroupMetadataKey ConsumerGroupMetadataValue,
    ConsumerGroupRegularExpressionKey ConsumerGroupRegularExpressionValue,
    ConsumerGroupTargetAssignmentMemberKey ConsumerGroupTargetAssignmentMemberValue,
    ConsumerGroupTargetAssignmentMetadataKey ConsumerGroupTargetAssignmentMetadataValue,
    GroupMetadataKey GroupMetadataValue,
    OffsetCommitKey OffsetCommitValue,
    ShareGroupCurrentMemberAssignmentKey ShareGroupCurrentMemberAssignmentValue,
    ShareGroupMemberMetadataKey ShareGroupMemberMetadataValue,
    ShareGroupMetadataKey ShareGroupMetadataValue,
    ShareGroupStatePartitionMetadataKey ShareGroupStatePartitionMetadataValue,
    ShareGroupTargetAssignmentMemberKey ShareGroupTargetAssignmentMemberValue,
    ShareGroupTargetAssignmentMetadataKey ShareGroupTargetAssignmentMetadataValue,
    StreamsGroupCurrentMemberAssignmentKey StreamsGroupCurrentMemberAssignmentValue,
    StreamsGroupMemberMetadataKey StreamsGroupMemberMetadataValue,
    StreamsGroupMetadataKey StreamsGroupMetadataValue,
    StreamsGroupTargetAssignmentMemberKey StreamsGroupTargetAssignmentMemberValue,
    StreamsGroupTargetAssignmentMetadataKey StreamsGroupTargetAssignmentMetadataValue,
    StreamsGroupTopologyKey StreamsGroupTopologyValue,
};
static SHARE_RECORDS: &[RecordType] = record_types! {
    ShareSnapshotKey ShareSnapshotValue,
    ShareUpdateKey ShareUpdateValue,
};
static TRANSACTION_RECORDS: &[RecordType] = record_types! {
    TransactionLogKey TransactionLogValue,
};

/// The name of the record's type, and the JSON of `bytes`, which are its key or its value. `None` for another topic,
/// and for a record that this version does not know.
pub fn decode(topic: &str, key: &[u8], part: Part, bytes: &[u8]) -> Option<(&'static str, String)> {
    let (number, fields) = key.split_first_chunk()?;
    let (types, number) = match (topic, i16::from_be_bytes(*number)) {
        (CONSUMER_OFFSETS, LEGACY_OFFSET_COMMIT) => (GROUP_RECORDS, records::OffsetCommitKey::TYPE),
        (CONSUMER_OFFSETS, number) => (GROUP_RECORDS, number),
        (SHARE_GROUP_STATE, number) => (SHARE_RECORDS, number),
        (TRANSACTION_STATE, number) => (TRANSACTION_RECORDS, number),
        _ => return None,
    };
    let kind = types.iter().find(|kind| kind.number == number)?;
    let name = kind.name.trim_end_matches("Key");

    let mut json = String::new();
    match part {
        Part::Key => {
            write_object(&mut json, &[("type", &name), ("data", &*(kind.key)(Bytes::copy_from_slice(fields))?)])
        }
        Part::Value => (kind.value)(Bytes::copy_from_slice(bytes))?.write_json(&mut json),
    }
    Some((name, json))
}
