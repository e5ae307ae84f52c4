//! The key-value rows that a directory's store keeps for its logs.
//!
//! ```text
//! 0x10 plog:u64                 → version:u8 end:i64 (epoch:i32 start:i64)*      state of a log up to `end`
//! 0x11 plog:u64 producer:u64    → a producer, see `producer.rs`
//! 0x12 plog:u64                 → version:u8 topic:16 partition:i32 role:u8 generation:u64   owning partition
//! 0x13                          → next plog:u64
//! 0x14 plog:u64                 → high watermark:i64   checkpoint, a lower bound
//! 0x15 plog:u64                 → offset:i64   first gap left by an offline repair
//! 0x16 plog:u64                 → 4 × i64   the cleaner's checkpoint, see `cleaner/plan.rs`
//! 0x17 plog:u64 marker:i64      → producer:i64 first offset:i64   an aborted transaction
//! 0x18 plog:u64                 → (marker:i64 first offset:i64)*   see `MarkerSpans`
//! 0x19 plog:u64                 → (end:i64 epoch:i64 time:i64)*   see `append_times.rs`
//! 0x1a plog:u64                 → offset:i64   up to where the cleaner's checkpoint is known to be of this log
//! 0x1b plog:u64                 → expiry offset:i64 unclean epoch:i64   see `copy_origin.rs`
//! 0x1c plog:u64                 → nothing   the metadata has lost this log's assignment
//! 0x1d plog:u64                 → local start:i64 timestamp:i64   see `evicted_time.rs`
//! ```
//!
//! All numbers are big-endian, so the rows of one log are adjacent.

use millrace_metadata::TopicId;
use millrace_store::{Kv, KvBatch, PlogId, StoreError};

use crate::epochs::Epochs;
use crate::producer::{Producer, Producers};
use crate::transactions::{CompletedTxn, MarkerSpans, Transactions};

const STATE: u8 = 0x10;
const PRODUCER: u8 = 0x11;
const ASSIGNMENT: u8 = 0x12;
const NEXT_PLOG: u8 = 0x13;
const HIGH_WATERMARK: u8 = 0x14;
const FIRST_GAP: u8 = 0x15;
const CLEANER: u8 = 0x16;
const ABORTED: u8 = 0x17;
const MARKER_SPANS: u8 = 0x18;
const APPEND_TIMES: u8 = 0x19;
const VERIFIED_CLEAN_END: u8 = 0x1a;
const COPY_ORIGIN: u8 = 0x1b;
const UNKNOWN: u8 = 0x1c;
const EVICTED_TIME: u8 = 0x1d;

const VERSION: u8 = 1;

fn key(tag: u8, plog: PlogId) -> Vec<u8> {
    let mut key = Vec::with_capacity(17);
    key.push(tag);
    key.extend_from_slice(&plog.to_be_bytes());
    key
}

fn numbered_key(tag: u8, plog: PlogId, number: i64) -> Vec<u8> {
    let mut key = key(tag, plog);
    key.extend_from_slice(&number.to_be_bytes());
    key
}

fn producer_key(plog: PlogId, producer: i64) -> Vec<u8> {
    numbered_key(PRODUCER, plog, producer)
}

fn encode_numbers(numbers: impl IntoIterator<Item = i64>) -> Vec<u8> {
    numbers.into_iter().flat_map(i64::to_be_bytes).collect()
}

fn decode_numbers(bytes: &[u8]) -> Vec<i64> {
    bytes.as_chunks().0.iter().map(|number| i64::from_be_bytes(*number)).collect()
}

fn corrupt(what: &str) -> StoreError {
    StoreError::Corrupt { path: String::from("rows"), what: what.to_owned() }
}

/// The leader epochs of a log up to offset `end`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StateRow {
    pub end: i64,
    pub epochs: Epochs,
}

pub fn get_state(rows: &dyn Kv, plog: PlogId) -> Result<Option<StateRow>, StoreError> {
    let Some(bytes) = rows.get(&key(STATE, plog))? else {
        return Ok(None);
    };
    decode_state(&bytes).map(Some).ok_or_else(|| corrupt("the state of a partition log has an unknown format"))
}

fn decode_state(bytes: &[u8]) -> Option<StateRow> {
    let (&VERSION, rest) = bytes.split_first()? else {
        return None;
    };
    let (end, epochs) = rest.split_first_chunk()?;
    Some(StateRow { end: i64::from_be_bytes(*end), epochs: Epochs::decode(epochs)? })
}

pub fn put_state(out: &mut KvBatch, plog: PlogId, state: &StateRow) {
    let mut bytes = vec![VERSION];
    bytes.extend_from_slice(&state.end.to_be_bytes());
    state.epochs.encode(&mut bytes);
    out.put(key(STATE, plog), bytes);
}

pub fn get_producer(rows: &dyn Kv, plog: PlogId, producer: i64) -> Result<Option<Producer>, StoreError> {
    let Some(bytes) = rows.get(&producer_key(plog, producer))? else {
        return Ok(None);
    };
    Producer::decode(&bytes).map(Some).ok_or_else(|| corrupt("a producer's state has an unknown format"))
}

pub fn put_producer(out: &mut KvBatch, plog: PlogId, id: i64, producer: &Producer) {
    let mut bytes = Vec::with_capacity(160);
    producer.encode(&mut bytes);
    out.put(producer_key(plog, id), bytes);
}

pub fn delete_producer(out: &mut KvBatch, plog: PlogId, producer: i64) {
    out.delete(producer_key(plog, producer));
}

/// Visits a log's producers in id order, starting at id `from`, until `visit` returns false.
pub fn visit_producers(
    rows: &dyn Kv,
    plog: PlogId,
    from: i64,
    visit: &mut dyn FnMut(i64, Producer) -> bool,
) -> Result<(), StoreError> {
    let mut damaged = false;
    rows.scan(&producer_key(plog, from), &key(PRODUCER, plog + 1), &mut |key, value| {
        let row = split_key(key).zip(Producer::decode(value));
        damaged = row.is_none();
        row.is_some_and(|((_, id), producer)| visit(id, producer))
    })?;
    if damaged { Err(corrupt("a producer's state has an unknown format")) } else { Ok(()) }
}

/// The producers of a log. Those without an open transaction stay cold, unless `all` is set.
pub fn scan_producers(rows: &dyn Kv, plog: PlogId, all: bool) -> Result<Producers, StoreError> {
    let mut producers = Producers::default();
    visit_producers(rows, plog, 0, &mut |id, producer| {
        if all || producer.txn_first_offset >= 0 {
            producers.insert(id, producer)
        } else {
            producers.add_cold(id)
        }
        true
    })?;
    Ok(producers)
}

fn split_key(key: &[u8]) -> Option<(PlogId, i64)> {
    let (plog, rest) = key.get(1..)?.split_first_chunk()?;
    Some((u64::from_be_bytes(*plog), u64::from_be_bytes(*rest.first_chunk()?) as i64))
}

pub fn put_aborted(out: &mut KvBatch, plog: PlogId, txn: CompletedTxn) {
    out.put(numbered_key(ABORTED, plog, txn.marker_offset), encode_numbers([txn.producer_id, txn.first_offset]));
}

pub fn delete_aborted(out: &mut KvBatch, plog: PlogId, marker_offset: i64) {
    out.delete(numbered_key(ABORTED, plog, marker_offset));
}

pub fn delete_aborted_below(out: &mut KvBatch, plog: PlogId, offset: i64) {
    out.delete_range(key(ABORTED, plog), numbered_key(ABORTED, plog, offset));
}

pub fn get_marker_spans(rows: &dyn Kv, plog: PlogId) -> Result<MarkerSpans, StoreError> {
    let numbers = decode_numbers(&rows.get(&key(MARKER_SPANS, plog))?.unwrap_or_default());
    Ok(MarkerSpans(numbers.as_chunks().0.iter().map(|[marker, first]| (*marker, *first)).collect()))
}

pub fn put_marker_spans(out: &mut KvBatch, plog: PlogId, spans: &MarkerSpans) {
    if !spans.0.is_empty() {
        out.put(key(MARKER_SPANS, plog), encode_numbers(spans.0.iter().flat_map(|(marker, first)| [*marker, *first])));
    }
}

pub fn get_transactions(rows: &dyn Kv, plog: PlogId) -> Result<Transactions, StoreError> {
    let mut all = Transactions::loaded(get_marker_spans(rows, plog)?);
    let mut damaged = false;
    if all.spans.0.is_empty() {
        return Ok(all);
    }

    rows.scan(&key(ABORTED, plog), &key(ABORTED, plog + 1), &mut |key, value| {
        match (split_key(key), &decode_numbers(value)[..]) {
            (Some((_, marker_offset)), &[producer_id, first_offset])
                if key == numbered_key(ABORTED, plog, marker_offset)
                    && (0..i64::MAX).contains(&marker_offset)
                    && (-1..=marker_offset).contains(&first_offset) =>
            {
                all.add_aborted(CompletedTxn { producer_id, first_offset, marker_offset, committed: false });
            }
            _ => damaged = true,
        }
        !damaged
    })?;

    if damaged { Err(corrupt("an aborted transaction has an unknown format")) } else { Ok(all) }
}

/// `None` if the checkpoint is missing or malformed; the cleaner then starts over.
pub fn get_cleaner(rows: &dyn Kv, plog: PlogId) -> Result<Option<[i64; 4]>, StoreError> {
    get_numbers(rows, CLEANER, plog)
}

fn get_numbers<const N: usize>(rows: &dyn Kv, tag: u8, plog: PlogId) -> Result<Option<[i64; N]>, StoreError> {
    Ok(rows.get(&key(tag, plog))?.and_then(|bytes| decode_numbers(&bytes).try_into().ok()))
}

pub fn put_cleaner(out: &mut KvBatch, plog: PlogId, checkpoint: [i64; 4]) {
    out.put(key(CLEANER, plog), encode_numbers(checkpoint));
}

/// Releases up to 0.3.0 could store the checkpoint of another log. They neither write nor read this row.
pub fn get_verified_clean_end(rows: &dyn Kv, plog: PlogId) -> Result<i64, StoreError> {
    Ok(get_numbers(rows, VERIFIED_CLEAN_END, plog)?.map_or(0, |[offset]| offset))
}

pub fn put_verified_clean_end(out: &mut KvBatch, plog: PlogId, offset: i64) {
    out.put(key(VERIFIED_CLEAN_END, plog), encode_numbers([offset]));
}

pub fn get_copy_origin(rows: &dyn Kv, plog: PlogId) -> Result<Option<[i64; 2]>, StoreError> {
    get_numbers(rows, COPY_ORIGIN, plog)
}

/// `None` deletes the row.
pub fn set_copy_origin(out: &mut KvBatch, plog: PlogId, origin: Option<[i64; 2]>) {
    match origin {
        Some(numbers) => out.put(key(COPY_ORIGIN, plog), encode_numbers(numbers)),
        None => out.delete(key(COPY_ORIGIN, plog)),
    };
}

pub(crate) fn is_unknown(rows: &dyn Kv, plog: PlogId) -> Result<bool, StoreError> {
    Ok(rows.get(&key(UNKNOWN, plog))?.is_some())
}

pub(crate) fn set_unknown(out: &mut KvBatch, plog: PlogId, is_unknown: bool) {
    if is_unknown {
        out.put(key(UNKNOWN, plog), Vec::new());
    } else {
        out.delete(key(UNKNOWN, plog));
    }
}

pub fn get_append_times(rows: &dyn Kv, plog: PlogId) -> Result<Vec<[i64; 3]>, StoreError> {
    Ok(decode_numbers(&rows.get(&key(APPEND_TIMES, plog))?.unwrap_or_default()).as_chunks().0.to_vec())
}

pub fn put_append_times(out: &mut KvBatch, plog: PlogId, marks: &[[i64; 3]]) {
    out.put(key(APPEND_TIMES, plog), encode_numbers(marks.concat()));
}

/// Separate from [`delete_state`], because batches cannot restore these times.
pub fn delete_append_times(out: &mut KvBatch, plog: PlogId) {
    out.delete(key(APPEND_TIMES, plog));
}

pub(crate) fn get_evicted_time(rows: &dyn Kv, plog: PlogId) -> Result<Option<[i64; 2]>, StoreError> {
    get_numbers(rows, EVICTED_TIME, plog)
}

/// `None` deletes the row.
pub(crate) fn set_evicted_time(out: &mut KvBatch, plog: PlogId, bound: Option<[i64; 2]>) {
    match bound {
        Some(numbers) => out.put(key(EVICTED_TIME, plog), encode_numbers(numbers)),
        None => out.delete(key(EVICTED_TIME, plog)),
    };
}

/// Removes everything that was derived from a log's batches.
pub fn delete_state(out: &mut KvBatch, plog: PlogId) {
    out.delete(key(CLEANER, plog));
    out.delete(key(VERIFIED_CLEAN_END, plog));
    out.delete(key(MARKER_SPANS, plog));
    out.delete_range(key(ABORTED, plog), key(ABORTED, plog + 1));
    out.delete(key(STATE, plog));
    out.delete_range(key(PRODUCER, plog), key(PRODUCER, plog + 1));
}

/// What a log is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The partition's log.
    Current,
    /// A copy that becomes the partition's log when its move completes.
    Future,
}

/// The partition that a log belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Assignment {
    pub topic: TopicId,
    pub partition: i32,
    pub role: Role,
    /// A move that is interrupted before it deletes the source leaves two current logs; the higher generation wins.
    pub generation: u64,
}

pub fn put_assignment(out: &mut KvBatch, plog: PlogId, assignment: &Assignment) {
    let mut bytes = vec![VERSION];
    bytes.extend_from_slice(&assignment.topic.0);
    bytes.extend_from_slice(&assignment.partition.to_be_bytes());
    bytes.push(match assignment.role {
        Role::Current => 0,
        Role::Future => 1,
    });
    bytes.extend_from_slice(&assignment.generation.to_be_bytes());
    out.put(key(ASSIGNMENT, plog), bytes);
}

pub fn delete_assignment(out: &mut KvBatch, plog: PlogId) {
    out.delete(key(ASSIGNMENT, plog));
}

fn decode_assignment(bytes: &[u8]) -> Option<Assignment> {
    let (&VERSION, rest) = bytes.split_first()? else {
        return None;
    };

    let (topic, rest) = rest.split_first_chunk()?;
    let (partition, rest) = rest.split_first_chunk()?;
    let (role, rest) = rest.split_first()?;
    let role = match role {
        0 => Role::Current,
        1 => Role::Future,
        _ => return None,
    };
    let generation = u64::from_be_bytes(*rest.first_chunk()?);
    Some(Assignment { topic: TopicId(*topic), partition: i32::from_be_bytes(*partition), role, generation })
}

/// All logs that belong to a partition, by log id.
pub fn scan_assignments(rows: &dyn Kv) -> Result<Vec<(PlogId, Assignment)>, StoreError> {
    let mut out = Vec::new();
    let mut damaged = false;
    rows.scan(&[ASSIGNMENT], &[ASSIGNMENT + 1], &mut |key, value| {
        let plog = key.get(1..).and_then(|k| k.first_chunk()).map(|k| u64::from_be_bytes(*k));
        match (plog, decode_assignment(value)) {
            (Some(plog), Some(assignment)) => out.push((plog, assignment)),
            _ => damaged = true,
        }
        !damaged
    })?;
    if damaged { Err(corrupt("the list of partition logs has an unknown format")) } else { Ok(out) }
}

/// The last checkpointed high watermark; `None` if it is missing or malformed.
pub fn get_high_watermark(rows: &dyn Kv, plog: PlogId) -> Result<Option<i64>, StoreError> {
    let bytes = rows.get(&key(HIGH_WATERMARK, plog))?;
    Ok(bytes.and_then(|bytes| bytes.as_slice().try_into().ok()).map(i64::from_be_bytes))
}

pub fn put_high_watermark(out: &mut KvBatch, plog: PlogId, high_watermark: i64) {
    out.put(key(HIGH_WATERMARK, plog), high_watermark.to_be_bytes());
}

/// Call it before a truncation to `to`, or a restart would take the replacing records for committed.
pub(crate) fn lower_high_watermark(rows: &dyn Kv, plog: PlogId, to: i64) -> Result<(), StoreError> {
    if get_high_watermark(rows, plog)? <= Some(to) {
        return Ok(());
    }

    let mut out = KvBatch::default();
    put_high_watermark(&mut out, plog, to);
    rows.write(out, true)
}

pub fn delete_high_watermark(out: &mut KvBatch, plog: PlogId) {
    out.delete(key(HIGH_WATERMARK, plog));
}

pub fn put_first_gap(out: &mut KvBatch, plog: PlogId, offset: i64) {
    out.put(key(FIRST_GAP, plog), offset.to_be_bytes());
}

pub(crate) fn get_first_gap(rows: &dyn Kv, plog: PlogId) -> Result<Option<i64>, StoreError> {
    Ok(get_numbers(rows, FIRST_GAP, plog)?.map(|[offset]| offset))
}

pub fn delete_first_gap(out: &mut KvBatch, plog: PlogId) {
    out.delete(key(FIRST_GAP, plog));
}

pub fn scan_first_gaps(rows: &dyn Kv) -> Result<Vec<(PlogId, i64)>, StoreError> {
    let mut gaps = Vec::new();
    rows.scan(&[FIRST_GAP], &[FIRST_GAP + 1], &mut |key, value| {
        let gap = key.last_chunk().zip(value.first_chunk());
        gaps.extend(gap.map(|(plog, offset)| (u64::from_be_bytes(*plog), i64::from_be_bytes(*offset))));
        true
    })?;
    Ok(gaps)
}

/// Writes without a sync. On a full disk, the stored rows stay.
pub(crate) fn write_unless_full(rows: &dyn Kv, batch: KvBatch) -> Result<(), StoreError> {
    match rows.write(batch, false) {
        Err(StoreError::Full { .. }) => Ok(()),
        written => written,
    }
}

pub fn get_next_plog(rows: &dyn Kv) -> Result<PlogId, StoreError> {
    match rows.get(&[NEXT_PLOG])? {
        None => Ok(1),
        Some(bytes) => {
            bytes.as_slice().try_into().map(u64::from_be_bytes).map_err(|_| corrupt("the next log id is corrupt"))
        }
    }
}

pub fn put_next_plog(out: &mut KvBatch, next: PlogId) {
    out.put(vec![NEXT_PLOG], next.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use millrace_kv::MemoryKv;

    #[test]
    fn an_aborted_transaction_with_impossible_offsets_is_damage() {
        for (first_offset, marker_offset, is_valid) in
            [(1, 3, true), (1, -3, false), (4, 3, false), (i64::MIN, 3, false)]
        {
            let (rows, mut out) = (MemoryKv::default(), KvBatch::default());
            put_marker_spans(&mut out, 5, &MarkerSpans([(3, 1)].into()));
            put_aborted(&mut out, 5, CompletedTxn { producer_id: 7, first_offset, marker_offset, committed: false });
            rows.write(out, true).unwrap();
            assert_eq!(get_transactions(&rows, 5).is_ok(), is_valid, "{first_offset} to {marker_offset}");
        }
    }

    #[test]
    fn rows_round_trip_and_are_grouped_by_log() {
        let rows = MemoryKv::default();
        let mut out = KvBatch::default();
        let assignment = Assignment { topic: TopicId([7; 16]), partition: 3, role: Role::Future, generation: 9 };
        put_assignment(&mut out, 5, &assignment);
        put_next_plog(&mut out, 6);
        let mut epochs = Epochs::default();
        epochs.assign(4, 100);
        put_state(&mut out, 5, &StateRow { end: 120, epochs: epochs.clone() });
        let mut producer = Producer::default();
        producer.epoch = 2;
        for plog in [4, 5, 6] {
            put_producer(&mut out, plog, i64::MAX, &producer);
        }
        rows.write(out, true).unwrap();
        assert_eq!(scan_assignments(&rows).unwrap(), vec![(5, assignment)]);
        assert_eq!(get_next_plog(&rows).unwrap(), 6);
        assert_eq!(get_state(&rows, 5).unwrap().unwrap().epochs, epochs);
        assert_eq!(scan_producers(&rows, 5, true).unwrap().iter().count(), 1);
        let cold = scan_producers(&rows, 5, false).unwrap();
        assert!(cold.is_empty() && cold.is_cold(i64::MAX));
        let mut out = KvBatch::default();
        delete_state(&mut out, 5);
        rows.write(out, true).unwrap();
        assert!(
            scan_producers(&rows, 5, true).unwrap().is_empty() && get_producer(&rows, 6, i64::MAX).unwrap().is_some()
        );
    }
}
