//! The records of `__share_group_state` in Kafka's format (`Share{Snapshot,Update}{Key,Value}.json`).
//!
//! ```text
//! key    type i16 = 0 (snapshot), 1 (update) │ group string │ topic id │ partition i32
//! value  version i16 = 0 │ snapshot epoch i32 │ …                      null: a tombstone
//! ```

use bytes::Bytes;
use millrace_coordinator::Records;
use millrace_metadata::TopicId;
use millrace_schema::records::{
    ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue, share_snapshot_value, share_update_value,
};
use millrace_schema::{DecodeError, Reader, RecordKey, RecordValue};

use crate::epoch_starts::EpochStarts;
use crate::state::{ShareKey, ShareState, StateBatch};

/// The encoded size of a state batch, and an upper bound on the rest of a record and its batch, without the group id.
pub const STATE_BATCH_BYTES: usize = 20;
pub const FIXED_BYTES: usize = 384;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Snapshot,
    Update,
}

/// A snapshot epoch and a state. An update has no state epoch.
pub type Value = (i32, ShareState);

macro_rules! batches {
    (to $module:ident, $batches:expr) => {
        $batches
            .iter()
            .map(|batch| $module::StateBatch {
                first_offset: batch.first,
                last_offset: batch.last,
                delivery_state: batch.value.state as i8,
                delivery_count: batch.value.delivery_count,
            })
            .collect::<Vec<_>>()
    };
    (from $value:expr) => {
        // Only states of a later version are left out; their records are delivered again.
        $value
            .state_batches
            .iter()
            .filter_map(|batch| {
                StateBatch::parse(batch.first_offset, batch.last_offset, batch.delivery_state, batch.delivery_count)
                    .ok()
            })
            .collect::<Vec<_>>()
    };
}

fn put_key(out: &mut Vec<u8>, kind: Kind, key: &ShareKey) {
    let group_id = key.group.to_string();
    let topic_id = key.topic.0;
    let partition = key.partition;
    match kind {
        Kind::Snapshot => ShareSnapshotKey { group_id, topic_id, partition }.encode(out),
        Kind::Update => ShareUpdateKey { group_id, topic_id, partition }.encode(out),
    }
}

pub fn put(records: &mut Records, kind: Kind, key: &ShareKey, snapshot_epoch: i32, state: ShareState, wall_ms: i64) {
    records.put(|out| put_key(out, kind, key), |out| put_value(out, kind, snapshot_epoch, state, wall_ms));
}

fn put_value(out: &mut Vec<u8>, kind: Kind, snapshot_epoch: i32, state: ShareState, wall_ms: i64) {
    let ShareState { state_epoch, leader_epoch, start_offset, delivery_complete_count, last_record_epoch, .. } = state;
    let ShareState { batches, epoch_starts, .. } = state;
    match kind {
        Kind::Snapshot => ShareSnapshotValue {
            snapshot_epoch,
            state_epoch,
            leader_epoch,
            start_offset,
            delivery_complete_count,
            create_timestamp: wall_ms,
            write_timestamp: wall_ms,
            state_batches: batches!(to share_snapshot_value, batches),
            last_record_epoch,
            epochs: epoch_starts.epochs(),
            epoch_start_offsets: epoch_starts.offsets(),
        }
        .encode(out),
        Kind::Update => ShareUpdateValue {
            snapshot_epoch,
            leader_epoch,
            start_offset,
            delivery_complete_count,
            state_batches: batches!(to share_update_value, batches),
            last_record_epoch,
            epochs: epoch_starts.epochs(),
            epoch_start_offsets: epoch_starts.offsets(),
        }
        .encode(out),
    }
}

pub fn delete(records: &mut Records, key: &ShareKey) {
    for kind in [Kind::Snapshot, Kind::Update] {
        records.delete(|out| put_key(out, kind, key));
    }
}

pub fn decode_key(bytes: Bytes) -> Result<(Kind, ShareKey), DecodeError> {
    let mut reader = Reader::new(bytes);
    let kind = match reader.i16()? {
        ShareSnapshotKey::TYPE => Kind::Snapshot,
        ShareUpdateKey::TYPE => Kind::Update,
        version => return Err(DecodeError::UnknownVersion { what: "key", version }),
    };
    // Both keys have the same fields.
    let ShareSnapshotKey { group_id, topic_id, partition } = ShareSnapshotKey::read(&mut reader)?;
    Ok((kind, ShareKey { group: group_id.into(), topic: TopicId(topic_id), partition }))
}

pub fn decode_value(kind: Kind, bytes: Bytes) -> Result<Value, DecodeError> {
    macro_rules! value {
        ($value:ident, $state_epoch:expr) => {
            ($value.snapshot_epoch, ShareState {
                state_epoch: $state_epoch,
                leader_epoch: $value.leader_epoch,
                start_offset: $value.start_offset,
                delivery_complete_count: $value.delivery_complete_count,
                batches: batches!(from $value),
                last_record_epoch: $value.last_record_epoch,
                epoch_starts: EpochStarts::new(&$value.epochs, &$value.epoch_start_offsets),
            })
        };
    }

    match kind {
        Kind::Snapshot => ShareSnapshotValue::decode(bytes).map(|value| value!(value, value.state_epoch)),
        Kind::Update => ShareUpdateValue::decode(bytes).map(|value| value!(value, -1)),
    }
}
