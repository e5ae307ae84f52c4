//! Reads a whole manifest, and compares it with the committed log.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_log::{Producer, RemoteState};
use millrace_metadata::tiering::{Location, RemoteHead};
use millrace_records::BatchView;
use millrace_replica::Partition;
use millrace_store::ReadSpec;
use millrace_tiering::format::{BLOCK, Entry, object_name};
use millrace_tiering::{Objects, TieringError, load_state, read};

use crate::bucket::store::finish;
use crate::invariants::Violation;
use crate::isolation::{ABORTED_READ, decisions};
use crate::payload::records;
use crate::rpc::Rec;
use crate::table::Received;

pub const READABLE: &str = "everything that a head reaches is in the bucket";
pub const COVERS: &str = "the blocks cover the log start to the remote end";
pub const PREFIX: &str = "the bucket has a committed prefix";
pub const PRODUCERS: &str = "the producer state equals that of a full replay";

pub struct Manifest {
    /// The names of the objects that it reaches.
    pub objects: BTreeSet<String>,
    /// The root's own entries.
    pub entries: Vec<Entry>,
    pub has_older_states: bool,
    state: RemoteState,
    batches: Vec<Bytes>,
}

fn unreadable(error: TieringError) -> Violation {
    Violation::new(READABLE, error.to_string())
}

impl Manifest {
    pub fn read(objects: &Objects, root: Location) -> Result<Manifest, Violation> {
        let page = finish(objects.page(root)).map_err(unreadable)?;
        let mut manifest = Manifest {
            objects: page.older_states.iter().chain([&root]).map(|location| object_name(location.object)).collect(),
            entries: page.entries.clone(),
            has_older_states: !page.older_states.is_empty(),
            state: finish(load_state(objects, Some(root))).map_err(unreadable)?,
            batches: Vec::new(),
        };
        for entry in &page.entries {
            manifest.add(objects, *entry)?;
        }
        Ok(manifest)
    }

    fn add(&mut self, objects: &Objects, entry: Entry) -> Result<(), Violation> {
        self.objects.insert(object_name(entry.location.object));
        let first = self.batches.len();
        if entry.level == BLOCK {
            let block = finish(objects.block(entry.location)).map_err(unreadable)?;
            self.batches.extend(block.batches().map(|batch| block.share(batch)));
        } else {
            for child in &finish(objects.page(entry.location)).map_err(unreadable)?.entries {
                self.add(objects, *child)?;
            }
        }

        let added = &self.batches[first..];
        let bytes: usize = added.iter().map(Bytes::len).sum();
        let offsets = added.first().zip(added.last()).map(|(first, last)| view(first).base_offset()..end_of(last));
        if offsets != Some(entry.start..entry.end) || bytes as u64 != entry.bytes {
            return Err(Violation::new(COVERS, format!("{entry:?} has {bytes} bytes at {offsets:?}")));
        }
        Ok(())
    }

    /// Holds whatever was lost in an unclean election.
    pub fn check_order(&self, head: &RemoteHead) -> Result<(), Violation> {
        let follows = |a: &Bytes, b: &Bytes| {
            end_of(a) <= view(b).base_offset() && view(a).leader_epoch() <= view(b).leader_epoch()
        };
        let last = self.batches.last().map(|last| (end_of(last), view(last).leader_epoch()));
        if !self.batches.is_sorted_by(follows) || last != Some((head.end, head.last_epoch)) {
            let offsets: Vec<_> = self.batches.iter().map(|bytes| view(bytes).base_offset()..end_of(bytes)).collect();
            return Err(Violation::new(COVERS, format!("{offsets:?}")));
        }
        Ok(())
    }

    pub fn check_records(&self, committed: &[Rec]) -> Result<(), Violation> {
        for (offset, rec) in self.batches.iter().flat_map(|bytes| records(bytes).unwrap()) {
            let expected = committed.get(offset as usize);
            if expected != Some(&rec) {
                return Err(Violation::new(PREFIX, format!("{rec:?} at {offset}, committed is {expected:?}")));
            }
        }
        Ok(())
    }

    /// The batches must not be compacted. After a deletion the state knows more than they show.
    pub fn check_state(&self, head: &RemoteHead) -> Result<(), Violation> {
        // After a failed rewrite, deleted blocks can precede merged ones that have lost their deleted batches.
        let is_deleted_gap =
            |pair: &[Bytes]| (end_of(&pair[0]) + 1..=head.start).contains(&view(&pair[1]).base_offset());
        let first = self.batches.windows(2).rposition(is_deleted_gap).map_or(0, |before| before + 1);

        let mut replayed = RemoteState::default();
        for bytes in &self.batches[first..] {
            replayed.apply(view(bytes));
        }

        let is_equal = if head.start == 0 {
            replayed == self.state
        } else {
            replayed.producers.iter().all(|(id, expected)| {
                let found = self.state.producers.get(id);
                found
                    .is_some_and(|found| found.epoch == expected.epoch && found.batches().ends_with(expected.batches()))
            })
        };
        if is_equal { Ok(()) } else { Err(Violation::new(PRODUCERS, format!("{:?}, not {replayed:?}", self.state))) }
    }
}

fn view(bytes: &Bytes) -> BatchView<'_> {
    BatchView::new(bytes).unwrap()
}

fn end_of(bytes: &Bytes) -> i64 {
    view(bytes).last_offset() + 1
}

/// Compares the producers of a replica that ends where `head` does. It need not know those without a retained batch, or
/// those for whose last offset `may_lack` holds.
pub fn check_producers(
    objects: &Objects,
    head: &RemoteHead,
    replica: &Partition,
    may_lack: impl Fn(i64) -> bool,
) -> Result<(), Violation> {
    // The head of a follower can be so old that its objects are gone.
    let (Ok(state), Ok(producers)) = (finish(load_state(objects, head.root)), replica.log().producers()) else {
        return Ok(());
    };
    let position = |producer: &Producer| (producer.epoch, producer.last_sequence(), producer.txn_first_offset >= 0);

    for (id, expected) in state.producers.iter().filter(|(_, producer)| producer.last_offset() >= head.start) {
        let found = producers.iter().find(|(other, _)| *other == id).map(|(_, found)| found);
        let is_forgotten = found.is_none() && may_lack(expected.last_offset());
        if !is_forgotten && found.map(position) != Some(position(expected)) {
            return Err(Violation::new(PRODUCERS, format!("producer {id} is {found:?}, not {expected:?}")));
        }
    }
    Ok(())
}

/// What a `read_committed` consumer gets from the bucket alone.
pub fn consume(objects: &Objects, head: &RemoteHead) -> Result<Received, Violation> {
    let spec = ReadSpec { from: head.start, until: head.end, max_bytes: usize::MAX, at_least_one: true, copy: false };
    let found = finish(read::read_batches(objects, head.root, spec)).map_err(unreadable)?;
    Ok(Received::filter(head.start, &found.batches, found.aborted))
}

/// Checks that `received` has exactly the committed records of `log`. A record may be missing if one with its key
/// follows below `compacted_end`.
pub fn check_received(received: &Received, log: &[Rec], compacted_end: usize) -> Result<(), Violation> {
    let decisions = decisions(log);
    let committed = log.iter().enumerate().take(compacted_end).filter(|(at, _)| decisions[*at] == Some(true));
    let latest: BTreeMap<u64, usize> = committed.map(|(at, rec)| (rec.key, at)).collect();
    let is_compacted = |at: usize| latest.get(&log[at].key).is_some_and(|last| *last > at || log[at].is_tombstone);

    for offset in received.start..received.end {
        let at = offset as usize;
        let rule = match (decisions.get(at).copied().flatten(), received.records.contains_key(&offset)) {
            (None, _) => PREFIX,
            (Some(false), true) => ABORTED_READ,
            (Some(true), false) if !is_compacted(at) => COVERS,
            _ => continue,
        };
        return Err(Violation::new(rule, format!("{:?} at {offset}", log.get(at))));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use millrace_records::BatchHeader;

    use super::*;
    use crate::payload::encode;

    fn batch(base_offset: i64, producer_id: i64) -> Bytes {
        let header =
            BatchHeader { base_offset, producer_id, producer_epoch: 0, base_sequence: 0, ..BatchHeader::new(1, 0) };
        header.encode(&encode(&[1])).into()
    }

    #[test]
    fn only_the_producers_before_a_deleted_gap_are_excused() {
        // The offsets 1 to 4 are missing.
        let batches = vec![batch(0, 1), batch(5, 2), batch(6, 3)];

        for (start, forgotten, is_accepted) in
            [(5, 1, true), (5, 2, false), (6, 2, false), (5, 3, false), (4, 1, false)]
        {
            let mut state = RemoteState::default();
            for bytes in batches.iter().filter(|bytes| view(bytes).producer_id() != forgotten) {
                state.apply(view(bytes));
            }
            let manifest = Manifest {
                objects: BTreeSet::new(),
                entries: Vec::new(),
                has_older_states: false,
                state,
                batches: batches.clone(),
            };

            let outcome = manifest.check_state(&RemoteHead::empty(0, start, 0));
            assert_eq!(outcome.is_ok(), is_accepted, "start {start}, without producer {forgotten}");
        }
    }
}
