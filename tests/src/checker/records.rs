//! Checks sends, reads and end offsets against the final log.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};

use super::commits::commits;
use super::transactions::{hidden, transactions};
use super::{EndOffset, History, Id, LogRecord, Nanos, Outcome, Position, Read, Send, Violation};

/// All violations of a history.
pub fn check(history: &History) -> Vec<Violation> {
    let mut out = Vec::new();
    let sends: BTreeMap<Id, &Send> = history.sends.iter().map(|s| (s.id, s)).collect();
    let positions = log(history, &sends, &mut out);
    acknowledged(history, &positions, &mut out);
    conflicts(history, &mut out);
    reads(history, &sends, &mut out);
    ends(history, &positions, &mut out);
    commits(&history.commits, &mut out);
    transactions(history, &mut out);
    out
}

/// Upper bound on the time from a leader's election to the first acknowledged record of its epoch.
const HANDOVER: Nanos = 2_000_000_000;

/// Checks the log alone, and returns each record's position.
fn log(history: &History, sends: &BTreeMap<Id, &Send>, out: &mut Vec<Violation>) -> BTreeMap<Id, LogRecord> {
    let mut positions = BTreeMap::new();
    let mut previous: BTreeMap<i32, LogRecord> = BTreeMap::new();
    let mut newest: BTreeMap<(i32, u32), Position> = BTreeMap::new();
    for logged in &history.log {
        let at = logged.at;
        let before = previous.insert(at.partition, *logged);
        let expected = before.map_or(0, |b| b.at.offset + 1);
        if at.offset != expected {
            out.push(Violation::Gap { partition: at.partition, expected, found: at.offset });
        }
        if let Some(before) = before.filter(|b| b.epoch > logged.epoch) {
            out.push(Violation::EpochRegressed { before, after: *logged });
        }
        if at.id == Id::MARKER && !history.txns.is_empty() {
            continue;
        }
        if sends.get(&at.id).is_none_or(|s| s.outcome == Outcome::Failed) {
            out.push(Violation::Phantom(at));
        }
        match positions.entry(at.id) {
            Entry::Occupied(first) => {
                let first: &LogRecord = first.get();
                out.push(Violation::Duplicate { first: first.at, second: at });
            }
            Entry::Vacant(entry) => {
                entry.insert(*logged);
            }
        }
        if let Some(before) = newest.insert((at.partition, at.id.producer), at)
            && before.id.number > at.id.number
        {
            out.push(Violation::OutOfOrder { before, after: at });
        }
    }
    positions
}

/// The position that the producer received in the acknowledgement, if any.
fn acknowledged_position(send: &Send) -> Option<Position> {
    match send.outcome {
        Outcome::Acknowledged { offset, .. } => {
            Some(Position { partition: send.partition, offset: offset?, id: send.id })
        }
        Outcome::Failed | Outcome::Unknown => None,
    }
}

fn acknowledged(history: &History, positions: &BTreeMap<Id, LogRecord>, out: &mut Vec<Violation>) {
    for send in &history.sends {
        let Outcome::Acknowledged { offset, .. } = send.outcome else { continue };
        let found = positions.get(&send.id).map(|logged| logged.at);
        let expected = Position { partition: send.partition, offset: offset.unwrap_or(-1), id: send.id };
        match found {
            None => out.push(Violation::Lost(expected)),
            Some(found) if found.partition != send.partition || offset.is_some_and(|offset| offset != found.offset) => {
                out.push(Violation::Moved { acknowledged: expected, found });
            }
            Some(_) => {}
        }
    }
}

/// All observers must see the same value and epoch at an offset.
fn conflicts(history: &History, out: &mut Vec<Violation>) {
    let mut values: HashMap<(i32, i64), Id> = HashMap::new();
    let log = history.log.iter().map(|l| l.at);
    let acknowledged = history.sends.iter().filter_map(acknowledged_position);
    for at in log.chain(acknowledged).chain(history.reads.iter().map(|r| r.at)) {
        let known = *values.entry((at.partition, at.offset)).or_insert(at.id);
        if known != at.id {
            out.push(Violation::Conflict { partition: at.partition, offset: at.offset, ids: (known, at.id) });
        }
    }
    let mut epochs: HashMap<(i32, i64), i32> = HashMap::new();
    let log = history.log.iter().map(|l| (l.at, l.epoch));
    for (at, epoch) in log.chain(history.reads.iter().filter_map(|r| Some((r.at, r.epoch?)))) {
        let known = *epochs.entry((at.partition, at.offset)).or_insert(epoch);
        if known != epoch {
            out.push(Violation::EpochChanged { partition: at.partition, offset: at.offset, epochs: (known, epoch) });
        }
    }
}

fn reads(history: &History, sends: &BTreeMap<Id, &Send>, out: &mut Vec<Violation>) {
    let by_offset: HashMap<(i32, i64), Id> =
        history.log.iter().map(|l| ((l.at.partition, l.at.offset), l.at.id)).collect();
    let hidden = hidden(history);
    let mut newest: HashMap<(u64, i32), Read> = HashMap::new();
    for read in &history.reads {
        let at = read.at;
        if by_offset.get(&(at.partition, at.offset)) != Some(&at.id) {
            out.push(Violation::ReadNotInLog(*read));
        }
        if sends.get(&at.id).is_none_or(|s| s.outcome == Outcome::Failed) {
            out.push(Violation::Phantom(at));
        }
        if let Some(before) = newest.insert((read.session, at.partition), *read) {
            if at.offset <= before.at.offset {
                out.push(Violation::ReadRegressed { before, after: *read });
            } else if (before.at.offset + 1..at.offset).any(|offset| !hidden.contains(&(at.partition, offset))) {
                out.push(Violation::Skipped { before, after: *read });
            }
        }
    }
}

/// An acknowledged record of a partition.
struct Ack {
    time: Nanos,
    at: Position,
    epoch: i32,
    resent: bool,
}

fn ends(history: &History, positions: &BTreeMap<Id, LogRecord>, out: &mut Vec<Violation>) {
    let mut acks: BTreeMap<i32, Vec<Ack>> = BTreeMap::new();
    for send in &history.sends {
        if let Outcome::Acknowledged { at: time, .. } = send.outcome
            && let Some(LogRecord { at, epoch }) = positions.get(&send.id).copied()
        {
            acks.entry(send.partition).or_default().push(Ack { time, at, epoch, resent: send.resent });
        }
    }
    for list in acks.values_mut() {
        list.sort_by_key(|ack| ack.time);
    }
    let mut queries: BTreeMap<i32, Vec<EndOffset>> = BTreeMap::new();
    history.ends.iter().for_each(|end| queries.entry(end.partition).or_default().push(*end));
    for (partition, mut list) in queries {
        list.sort_by_key(|end| end.begun);
        stale(&list, acks.get(&partition).map_or(&[], Vec::as_slice), out);
        backward(&list, out);
    }
}

/// `acks` is sorted by time. After a producer retry, the next leader may acknowledge a record that its predecessor
/// wrote. A retried record acknowledged shortly before or after the first record of a newer epoch therefore does not
/// constrain the older leader.
fn stale(list: &[EndOffset], acks: &[Ack], out: &mut Vec<Violation>) {
    for end in list {
        let succeeded = acks.iter().find(|ack| ack.epoch > end.epoch).map_or(u64::MAX, |ack| ack.time);
        let binds = |ack: &&Ack| ack.epoch <= end.epoch && (!ack.resent || ack.time + HANDOVER <= succeeded);
        let known = acks.iter().take_while(|ack| ack.time < end.begun).filter(binds);
        let newest = known.map(|ack| ack.at).max_by_key(|at| at.offset);
        if let Some(acknowledged) = newest.filter(|at| end.offset <= at.offset) {
            out.push(Violation::StaleEnd { end: *end, acknowledged });
        }
    }
}

fn backward(list: &[EndOffset], out: &mut Vec<Violation>) {
    let mut by_finish: Vec<&EndOffset> = list.iter().collect();
    by_finish.sort_by_key(|end| end.ended);
    let mut finished = 0;
    let mut largest: BTreeMap<i32, EndOffset> = BTreeMap::new();
    for end in list {
        while let Some(earlier) = by_finish.get(finished).filter(|e| e.ended < end.begun) {
            let top = largest.entry(earlier.epoch).or_insert(**earlier);
            if earlier.offset > top.offset {
                *top = **earlier;
            }
            finished += 1;
        }
        let newest = largest.range(..=end.epoch).map(|(_, e)| *e).max_by_key(|e| e.offset);
        if let Some(before) = newest.filter(|e| end.offset < e.offset) {
            out.push(Violation::EndRegressed { before, after: *end });
        }
    }
}
