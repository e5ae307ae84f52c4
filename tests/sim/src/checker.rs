//! The checker: observes all nodes at once and reports invariant violations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_metadata::{DirId, Image, NO_NODE, NodeId, PartitionImage};
use millrace_replica::Partition;
use millrace_store::{Bounds, PlogId, ReadSpec};

use crate::invariants::{self, Election, Violation};
use crate::node::Node;
use crate::payload::{is_stored_as, records};
use crate::plan::{is_compacted, is_copy};
use crate::position::{Leader, Reader};
use crate::promises::{KEEPS_WRITTEN, Promises};
use crate::rpc::{Rec, Tp};
use crate::sequences::{self, Forgotten};

pub const SURVIVES: &str = "durable records survive a restart";
pub const ACCEPTED: &str = "an idempotent producer's sequence is always accepted";
pub const COMMITTED: &str = "acknowledged records are committed";
pub const NO_REGRESSION: &str = "committed group offsets never regress";
pub const ELIGIBLE: &str = "ISR and ELR members have all committed records";
pub const STAYS_ELIGIBLE: &str = "a takeover leaves the ISR eligible";

type Checked = Result<(), Violation>;

/// A replica's log as last observed.
#[derive(Debug, Default)]
struct Shadow {
    boot: u32,
    location: Option<(DirId, PlogId)>,
    /// Bounds, high watermark, leader epoch and leadership. While they stay the same, there is nothing to check.
    position: Option<(Bounds, i64, i32, bool)>,
    recs: Vec<Rec>,
    /// Records below this offset were deleted; `recs` holds the committed records in their place.
    log_start: usize,
    durable: usize,
    high_watermark: usize,
    leader_epoch: i32,
    /// The number of committed records verified to be in `recs`.
    matched: usize,
}

/// The global history of a partition.
#[derive(Debug, Default)]
pub struct History {
    /// The records below the highest high watermark of any leader so far.
    pub committed: Vec<Rec>,
    /// Every record that any replica has held, by leader epoch and offset.
    pub written: BTreeMap<(i32, usize), Rec>,
    leaders: BTreeMap<i32, NodeId>,
    /// Records may be lost, for example after an unclean election. `promises` covers the later ones.
    pub loss_allowed: bool,
    pub had_unclean_election: bool,
    /// Older copies replaced the last complete logs. The cluster cannot know that it has lost records.
    pub has_hidden_loss: bool,
    /// When the ISR became empty, until it has a complete member again.
    outage_began_ms: Option<i64>,
    /// An election has waited in vain for the complete replicas.
    had_incomplete_leader: bool,
    pub forgotten: Forgotten,
    pub promises: Promises,
    reader: Reader,
}

impl History {
    /// Whether the leader may refuse the sequence of the producer that sends `value`.
    pub fn may_refuse(&self, value: u64) -> bool {
        self.loss_allowed
            || self.had_incomplete_leader
            || sequences::may_be_forgotten(&self.committed, self.forgotten.skipped_end, value)
    }

    /// Stands in for a record that was deleted or compacted away.
    fn removed(&self, offset: usize) -> Rec {
        self.committed.get(offset).copied().unwrap_or(Rec::ABSENT)
    }
}

#[derive(Debug, Default)]
pub struct Checker {
    replicas: BTreeMap<(NodeId, Tp), Shadow>,
    pub histories: BTreeMap<Tp, History>,
    /// Brokers whose disk was replaced by this directory, until they report it.
    wiped: BTreeMap<NodeId, DirId>,
    disks_lost: bool,
    election_wait_ms: i64,
    /// Replicas that were replaced by an older copy, until they have all committed records again.
    stale: BTreeSet<(NodeId, Tp)>,
    /// The stale replicas in the restored backup, with the number of records that were committed when it began.
    stale_in_backup: BTreeMap<(NodeId, Tp), usize>,
    /// Partitions that have had a stale replica.
    rolled_back: BTreeSet<Tp>,
    /// The metadata index at which each broker was last observed.
    observed: BTreeMap<NodeId, u64>,
    /// The latest committed image.
    image: Arc<Image>,
    pub acknowledged: u64,
    pub read: u64,
    pub elections: u64,
    pub keeps_bare_offsets: bool,
}

impl Checker {
    pub fn new(election_wait_ms: i64) -> Checker {
        Checker { election_wait_ms, ..Checker::default() }
    }

    /// The checker of a cluster that was restored from a backup, and so has lost all later records.
    pub fn restored(image: &Arc<Image>, original: &Checker, stale_in_backup: BTreeMap<(NodeId, Tp), usize>) -> Checker {
        let lossy = |tp: &Tp| {
            let has_hidden_loss = original.histories[tp].has_hidden_loss;
            (
                *tp,
                History {
                    loss_allowed: true,
                    has_hidden_loss,
                    reader: original.histories[tp].reader.clone(),
                    ..History::default()
                },
            )
        };
        Checker {
            histories: original.histories.keys().map(lossy).collect(),
            image: image.clone(),
            stale_in_backup,
            rolled_back: original.rolled_back.clone(),
            ..Checker::default()
        }
    }

    /// Checks that a broker's own image equals the controller's.
    pub fn same_image(&self, id: NodeId, own: &Image, expected: Option<&Arc<Image>>) -> Checked {
        match expected {
            Some(expected) if **expected == *own => Ok(()),
            _ => Err(Violation::new("images are equal", format!("broker {id} at {}", own.index))),
        }
    }

    /// Checks the transition to the next committed image.
    pub fn on_commit(&mut self, was: &Arc<Image>, is: &Arc<Image>, now_ms: i64) -> Checked {
        self.image = is.clone();
        self.wiped.retain(|id, dir| !is.broker(*id).is_some_and(|b| b.dirs.contains(dir)));
        for topic in is.topics_by_id() {
            let before = was.topic_by_id(&topic.id);
            if before.is_some_and(|b| Arc::ptr_eq(b, topic)) {
                continue;
            }
            for (index, now) in topic.partitions.iter().enumerate() {
                invariants::partition(is, topic, index)?;
                let tp = (topic.id, index as i32);
                if let Some(then) = before.and_then(|b| b.partitions.get(index)) {
                    invariants::epochs(then, now)?;
                    self.elections += u64::from(then.leader != now.leader);
                    let was_provisional = was.replica_logs((topic.id, index as i32)).commit_limit().is_some();
                    match invariants::election((was, is), &topic.name, tp, (then, now), was_provisional) {
                        Ok(Election::Clean) => self.clean_election(was, tp, then, now)?,
                        Ok(Election::Unclean) => {
                            let history = self.histories.entry(tp).or_default();
                            history.loss_allowed = true;
                            history.had_unclean_election = true;
                            history.promises.waive_before(now.leader_epoch);
                        }
                        // Only an older copy can make such an election necessary. It must lose nothing.
                        Err(_) if self.rolled_back.contains(&tp) => {}
                        Err(violation) => return Err(violation),
                    }
                }
                if now.leader != NO_NODE && self.stale.contains(&(now.leader, tp)) {
                    self.allow_loss_without_complete_log(tp);
                }
                self.allow_second_history(was, tp, now, now_ms);
                self.eligible(tp, now)?;
            }
        }
        Ok(())
    }

    /// Checks that a comparison of logs gives up neither acknowledged records nor complete replicas.
    fn clean_election(&mut self, was: &Image, tp: Tp, then: &PartitionImage, now: &PartitionImage) -> Checked {
        if now.leader == then.leader || !now.has_leader() {
            return Ok(());
        }

        let history = self.histories.entry(tp).or_default();
        let log = self.replicas.get(&(now.leader, tp)).map_or(&[][..], |shadow| &shadow.recs);
        let loser = history.promises.elected(now.leader, log);
        // A leader may hand over to a follower in the change that adds it to the ISR.
        let is_handover = invariants::is_handover(was, tp, then, now);
        let is_failover = is_handover || then.isr.contains(&now.leader) || then.replicas != now.replicas;
        if is_failover || history.loss_allowed || self.rolled_back.contains(&tp) {
            return Ok(());
        }

        let took_part = |node: &NodeId| invariants::takes_part((was, &self.image), tp, *node);
        if let Some(former) = loser.filter(took_part) {
            return Err(Violation::new(KEEPS_WRITTEN, format!("{tp:?}: {} replaces {former}", now.leader)));
        }
        match then.isr.iter().find(|node| took_part(node) && !now.elr.contains(node)) {
            Some(node) => Err(Violation::new(STAYS_ELIGIBLE, format!("{tp:?}: {node}: {now:?}"))),
            None => Ok(()),
        }
    }

    /// The only eligible replicas that run are older copies. Once the election has waited for the others, any log that is
    /// at least as complete may lead, get followers and take writes.
    fn allow_second_history(&mut self, was: &Image, tp: Tp, partition: &PartitionImage, now_ms: i64) {
        let history = self.histories.entry(tp).or_default();
        if partition.isr.is_empty() {
            history.outage_began_ms.get_or_insert(now_ms);
            return;
        }
        let Some(began_ms) = history.outage_began_ms else { return };
        if partition.isr.iter().any(|node| self.is_complete(*node, tp)) {
            self.histories.entry(tp).or_default().outage_began_ms = None;
            return;
        }

        let Some(then) = was.partition_by_id(tp) else { return };
        let has_older_copy = then.isr.iter().chain(&then.elr).any(|node| self.stale.contains(&(*node, tp)));
        if !has_older_copy || now_ms - began_ms < self.election_wait_ms {
            return;
        }

        let has_complete_candidate = then
            .elr
            .iter()
            .any(|node| invariants::takes_part((was, &self.image), tp, *node) && self.is_complete(*node, tp));
        if then.isr.is_empty() && has_complete_candidate {
            return;
        }

        self.stale.extend(partition.isr.iter().map(|node| (*node, tp)));
        let history = self.histories.entry(tp).or_default();
        history.had_incomplete_leader = true;

        // Its log may end with records that a later leader had discarded.
        let log = self.replicas.get(&(partition.leader, tp)).map_or(&[][..], |shadow| &shadow.recs);
        let diverges = log.iter().zip(&history.committed).any(|(own, committed)| own != committed);
        if diverges || self.image.replica_logs(tp).commit_limit().is_none() {
            history.loss_allowed = true;
            history.has_hidden_loss = true;
        }
    }

    fn is_complete(&self, node: NodeId, tp: Tp) -> bool {
        let committed = &self.histories[&tp].committed;
        self.replicas.get(&(node, tp)).is_some_and(|log| log.recs[..log.durable].starts_with(committed))
    }

    /// Checks that every ISR and ELR member has all committed records on disk.
    fn eligible(&mut self, tp: Tp, partition: &PartitionImage) -> Checked {
        let history = self.histories.entry(tp).or_default();
        if history.loss_allowed {
            return Ok(());
        }
        for member in partition.isr.iter().chain(&partition.elr).filter(|m| !self.wiped.contains_key(m)) {
            if self.stale.contains(&(*member, tp)) {
                continue;
            }
            let shadow = self.replicas.entry((*member, tp)).or_default();
            let committed = history.committed.len();
            if shadow.durable < committed {
                let text = format!(
                    "{tp:?}: {committed} are committed, {member} holds {} durably; {partition:?}",
                    shadow.durable
                );
                return Err(Violation::new(ELIGIBLE, text));
            }
            if let Some(at) = (shadow.matched..committed).find(|at| shadow.recs[*at] != history.committed[*at]) {
                let text = format!(
                    "{tp:?} at {at}: committed {:?}, {member} holds {:?}",
                    history.committed[at], shadow.recs[at]
                );
                return Err(Violation::new("logs match below the high watermark", text));
            }
            shadow.matched = committed;
        }
        Ok(())
    }

    /// Checks all replicas of a broker after an event there.
    pub fn observe(&mut self, node: &Node) -> Checked {
        let Some(process) = &node.process else {
            return Ok(());
        };
        if process.image.index == 0 {
            return Ok(());
        }
        let hosted = |tp: &Tp| {
            let partition = process.image.topic_by_id(&tp.0).and_then(|t| t.partition(tp.1));
            partition.is_some_and(|p| p.replicas.contains(&node.id))
        };
        if self.observed.insert(node.id, process.image.index) != Some(process.image.index) {
            self.replicas.retain(|(id, tp), _| *id != node.id || hosted(tp));
        }
        node.inspect(|| process.manager.partitions().iter().try_for_each(|replica| self.observe_replica(node, replica)))
    }

    fn observe_replica(&mut self, node: &Node, partition: &Partition) -> Checked {
        let tp = (partition.topic_id(), partition.index());
        let shadow = self.replicas.entry((node.id, tp)).or_default();
        let at = |rule, text: String| Err(Violation::new(rule, format!("{tp:?} on {}: {text}", node.id)));
        let bounds = partition.log().bounds();
        let (end, durable) = (bounds.end as usize, bounds.durable_end as usize);
        let location = partition.log().location();
        let location = Some((location.dir.id(), location.plog.id()));
        let position = Some((bounds, partition.high_watermark(), partition.leader_epoch(), partition.is_leader()));
        if shadow.boot == node.boot && shadow.location == location && shadow.position == position {
            return Ok(());
        }

        let history = self.histories.entry(tp).or_default();
        // A move to another directory keeps the producers.
        let dir_of = |location: Option<(DirId, PlogId)>| location.map(|(dir, _)| dir);
        let is_moved =
            shadow.boot == node.boot && shadow.location.is_some() && dir_of(shadow.location) != dir_of(location);
        if shadow.location != location {
            // The log was moved or is copied again. `eligible` checks that this loses nothing.
            *shadow = Shadow { location, ..Shadow::default() };
        }
        let start = partition.log_start_offset() as usize;
        if start > shadow.recs.len() && !is_moved {
            history.forgotten.on_skip(node.id, start);
        }
        if partition.is_leader() {
            history.forgotten.on_leader(node.id);
        }
        if shadow.boot != node.boot {
            history.promises.check_start(partition).map_err(|violation| violation.on(node.id, partition))?;

            // A log that restarted at its leader's log start offset has nothing below it.
            let held = shadow.durable > shadow.log_start;
            // An unfinished first copy continues between two transactions.
            let is_first_copy = (shadow.durable as i64) < self.image.replica_logs(tp).expiry_offset;
            let ends_txn = is_first_copy && shadow.recs.iter().skip(end).any(|rec| rec.producer.is_some());
            if end < shadow.durable && held && !ends_txn && !history.loss_allowed {
                return at(SURVIVES, format!("{} were durable, {end} are left", shadow.durable));
            }
            // A crash can undo retention. After a loss, the history does not know the records that then return.
            let known_from = if history.loss_allowed { shadow.log_start } else { 0 };
            let kept = std::mem::take(&mut shadow.recs);
            *shadow = Shadow { boot: node.boot, location, leader_epoch: -1, ..Shadow::default() };
            read_new_records(partition, shadow, end, history).or_else(|text| at("logs can be read", text))?;
            let start = known_from.max(bounds.log_start as usize);
            let has_unknown_gaps = history.loss_allowed && is_compacted(partition.topic());
            let changed = shadow.recs.iter().zip(&kept).enumerate().skip(start).find(|(_, (now, then))| now != then);
            if let Some((offset, (now, then))) = changed.filter(|_| !has_unknown_gaps) {
                return at(SURVIVES, format!("offset {offset} was {then:?}, and is {now:?}"));
            }
        }
        if end < shadow.recs.len() {
            if end < shadow.matched.min(history.committed.len()) && !history.loss_allowed {
                let eligible = self.image.topic_by_id(&tp.0).and_then(|t| t.partition(tp.1));
                if eligible.is_some_and(|p| p.isr.contains(&node.id) || p.elr.contains(&node.id)) {
                    let text = format!("truncated to {end}, {} are committed", history.committed.len());
                    return at("nothing committed is truncated", text);
                }
            }
            history.forgotten.on_truncation(node.id, &shadow.recs[end..], bounds.log_start);
            shadow.recs.truncate(end);
            shadow.matched = shadow.matched.min(end);
        }
        read_new_records(partition, shadow, end, history).or_else(|text| at("logs match by epoch", text))?;
        shadow.position = position;
        shadow.durable = durable;
        if self.stale.contains(&(node.id, tp)) && shadow.recs[..durable].starts_with(&history.committed) {
            self.stale.remove(&(node.id, tp));
        }
        self.watermark(node, partition, tp)?;
        if let Some(now) = self.image.topic_by_id(&tp.0).and_then(|t| t.partition(tp.1)).cloned() {
            self.eligible(tp, &now)?;
        }
        Ok(())
    }

    fn watermark(&mut self, node: &Node, partition: &Partition, tp: Tp) -> Checked {
        let history = self.histories.entry(tp).or_default();
        let shadow = self.replicas.entry((node.id, tp)).or_default();
        let at = |rule, text: String| Err(Violation::new(rule, format!("{tp:?} on {}: {text}", node.id)));
        let (leads, epoch) = (partition.is_leader(), partition.leader_epoch());
        let high_watermark = partition.high_watermark() as usize;
        if leads && *history.leaders.entry(epoch).or_insert(node.id) != node.id {
            return at("one leader per epoch", format!("epoch {epoch} is led by {:?} too", history.leaders[&epoch]));
        }
        if leads && shadow.leader_epoch == epoch && high_watermark < shadow.high_watermark {
            let text = format!("fell from {} to {high_watermark} in epoch {epoch}", shadow.high_watermark);
            return at("the high watermark of an epoch never falls", text);
        }
        (shadow.leader_epoch, shadow.high_watermark) = (epoch, high_watermark);
        if high_watermark > shadow.recs.len() {
            let text = format!("high watermark {high_watermark}, {} records", shadow.recs.len());
            return at("the high watermark is in the log", text);
        }
        if leads && !is_compacted(partition.topic()) {
            let leader = Leader { partition, records: &shadow.recs, is_loss_allowed: history.loss_allowed };
            history.reader.follow(&leader, !self.keeps_bare_offsets).map_err(|it| it.on(node.id, partition))?;
        }
        if history.loss_allowed {
            return Ok(());
        }
        if leads {
            history.promises.check_leader(partition).map_err(|violation| violation.on(node.id, partition))?;
        }
        if leads && high_watermark > shadow.durable {
            return at("committed records are durable", format!("{high_watermark} > {}", shadow.durable));
        }
        if leads && high_watermark > history.committed.len() {
            let from = history.committed.len();
            history.committed.extend_from_slice(&shadow.recs[from..high_watermark]);
        }
        if high_watermark > history.committed.len() {
            let text = format!("high watermark {high_watermark}, only {} are committed", history.committed.len());
            return at("a follower's high watermark is not ahead", text);
        }
        if let Some(i) = (shadow.matched..high_watermark).find(|i| shadow.recs[*i] != history.committed[*i]) {
            let text = format!("at {i}: {:?}, committed is {:?}", shadow.recs[i], history.committed[i]);
            return at("logs match below the high watermark", text);
        }
        shadow.matched = shadow.matched.max(high_watermark);
        Ok(())
    }

    /// Discards the non-durable records of a process that is about to die.
    pub fn died(&mut self, node: &Node) {
        for ((id, _), shadow) in &mut self.replicas {
            if *id == node.id {
                shadow.recs.truncate(shadow.durable);
                shadow.matched = shadow.matched.min(shadow.durable);
            }
        }
    }

    /// Records that a broker's disk was replaced with an empty one.
    pub fn wiped(&mut self, id: NodeId, old: DirId, new: DirId) {
        self.wiped.insert(id, new);
        self.disks_lost = true;
        self.replicas.retain(|_, shadow| shadow.location.is_none_or(|(dir, _)| dir != old));
    }

    /// Records that a broker's disks were replaced with an older copy.
    pub fn rolled_back(&mut self, id: NodeId) {
        self.stale.extend(self.replicas.extract_if(.., |(node, _), _| *node == id).map(|(key, _)| key));
        self.rolled_back.extend(self.stale.iter().map(|(_, tp)| *tp));
        self.allow_lost_records(id);
    }

    /// Whether the controller relies on records that a broker no longer has.
    pub fn has_unreported_disk_loss(&self) -> bool {
        !self.wiped.is_empty() || self.stale.iter().any(|(id, tp)| self.members(*tp).any(|member| member == *id))
    }

    /// The ISR and the ELR.
    fn members(&self, tp: Tp) -> impl Iterator<Item = NodeId> {
        self.image
            .partition_by_id(tp)
            .into_iter()
            .flat_map(|partition| partition.isr.iter().chain(&partition.elr))
            .copied()
    }

    /// The members of the ISR and the ELR whose disks were not replaced.
    pub fn complete_members(&self, tp: Tp) -> impl Iterator<Item = NodeId> {
        self.members(tp).filter(move |id| !self.wiped.contains_key(id) && !self.is_stale((*id, tp)))
    }

    fn is_stale(&self, replica: (NodeId, Tp)) -> bool {
        let durable = self.replicas.get(&replica).map_or(0, |shadow| shadow.durable);
        self.stale.contains(&replica)
            || self.stale_in_backup.get(&replica).is_some_and(|committed| durable < *committed)
    }

    /// The stale replicas, with the number of committed records.
    pub fn stale_replicas(&self) -> BTreeMap<(NodeId, Tp), usize> {
        self.stale.iter().map(|&(id, tp)| ((id, tp), self.histories[&tp].committed.len())).collect()
    }

    /// Allows the loss of records that no broker but `id` had.
    pub fn allow_lost_records(&mut self, id: NodeId) {
        for topic in self.image.clone().topics_by_id() {
            for (index, partition) in (0..).zip(&topic.partitions).filter(|(_, known)| known.replicas.contains(&id)) {
                self.histories.entry((topic.id, index)).or_default().promises.waive_before(partition.leader_epoch + 1);
                self.allow_loss_without_complete_log((topic.id, index));
            }
        }
    }

    fn allow_loss_without_complete_log(&mut self, tp: Tp) {
        if !self.histories.contains_key(&tp) {
            return;
        }

        let mut assigned = self.image.partition_by_id(tp).into_iter().flat_map(|partition| partition.replicas.iter());
        if !assigned.any(|id| self.image.broker(*id).is_some() && self.is_complete(*id, tp)) {
            let history = self.histories.entry(tp).or_default();
            history.loss_allowed = true;
            history.has_hidden_loss |= self.rolled_back.contains(&tp);
        }
    }

    /// Checks a produce acknowledgement.
    pub fn acknowledged(&mut self, tp: Tp, base: i64, values: &[u64]) -> Checked {
        self.acknowledged += values.len() as u64;
        let history = self.histories.entry(tp).or_default();
        if history.loss_allowed {
            return Ok(());
        }
        for (offset, value) in (base as usize..).zip(values) {
            let found = history.committed.get(offset);
            if found.is_none_or(|r| !is_stored_as(*value, r)) {
                let text = format!("{tp:?}: {value:x} at {offset} was acknowledged, committed is {found:?}");
                return Err(Violation::new(COMMITTED, text));
            }
        }
        Ok(())
    }

    /// Checks the records that a consumer received.
    pub fn consumed(&mut self, tp: Tp, records: &[(i64, Rec)]) -> Checked {
        self.read += records.len() as u64;
        let history = self.histories.entry(tp).or_default();
        if history.loss_allowed {
            return Ok(());
        }
        for (offset, rec) in records {
            let found = history.committed.get(*offset as usize);
            if found != Some(rec) {
                let text = format!("{tp:?}: read {rec:?} at {offset}, committed is {found:?}");
                return Err(Violation::new("consumed records never change", text));
            }
        }
        Ok(())
    }

    /// The committed records, and the markers that follow them in any log. As in Kafka, a restarted replica counts
    /// a transaction as ended before its marker is replicated. That is safe, because the coordinator's decision is.
    pub fn decided_log(&self, tp: Tp) -> Vec<Rec> {
        let mut log = self.histories[&tp].committed.clone();
        let committed = log.len();
        for (_, shadow) in self.replicas.iter().filter(|((_, of), _)| *of == tp) {
            if shadow.recs.starts_with(&log[..committed]) {
                log.extend(shadow.recs[committed..].iter().filter(|rec| rec.commits.is_some()));
            }
        }
        log
    }

    /// Whether the leader may serve less than what was committed.
    pub fn may_be_incomplete(&self, tp: &Tp) -> bool {
        self.histories.get(tp).is_some_and(|history| {
            history.loss_allowed || (history.had_incomplete_leader && history.outage_began_ms.is_some())
        })
    }

    pub fn is_loss_allowed(&self, tp: &Tp) -> bool {
        self.histories.get(tp).is_some_and(|t| t.loss_allowed)
    }

    /// Whether the faults have left the partition without an eligible replica.
    pub fn needs_unclean_election(&self, tp: &Tp) -> bool {
        let partition = self.image.topic_by_id(&tp.0).and_then(|topic| topic.partition(tp.1));
        partition.is_some_and(|partition| partition.isr.is_empty() && partition.elr.is_empty())
            && (self.is_loss_allowed(tp) || self.disks_lost)
    }

    /// Whether a follower keeps committed records that a hidden loss has replaced. Only an operator can choose.
    pub fn has_two_histories(&self, nodes: &[Node], tp: Tp) -> bool {
        let mut conflicts = nodes.iter().filter_map(Node::manager).flat_map(|manager| manager.conflicts());
        self.histories[&tp].has_hidden_loss && conflicts.any(|conflict| conflict.partition == tp)
    }

    /// The final check, after all faults have ended: all replicas are in sync and equal, without duplicates.
    pub fn recovered(&self, nodes: &[Node]) -> Checked {
        for topic in self.image.topics_by_id() {
            for (index, partition) in topic.partitions.iter().enumerate() {
                let tp = (topic.id, index as i32);
                self.settled(nodes, tp, partition)?;
                // A copy has the duplicates of a source that has lost records.
                if !topic.copy.as_ref().is_some_and(|copy| self.is_loss_allowed(&(copy.source_id, tp.1))) {
                    self.sequences(&tp)?;
                }
            }
        }
        Ok(())
    }

    fn settled(&self, nodes: &[Node], tp: Tp, partition: &PartitionImage) -> Checked {
        let fail = |text: String| Err(Violation::new("the cluster recovers", format!("{tp:?}: {text}")));
        if self.needs_unclean_election(&tp) || self.has_two_histories(nodes, tp) {
            return Ok(());
        }
        let all_in_sync = partition.replicas.iter().all(|r| partition.isr.contains(r));
        if !partition.has_leader() || !all_in_sync || !partition.elr.is_empty() || partition.is_reassigning() {
            return fail(format!("{partition:?}"));
        }
        let end = self.replicas.get(&(partition.leader, tp)).map_or(0, |s| s.recs.len());
        if !self.is_loss_allowed(&tp) && self.stale.contains(&(partition.leader, tp)) {
            return fail(format!("the leader {} lacks committed records", partition.leader));
        }
        let history = &self.histories[&tp];
        // An older copy may start a second history at any later time.
        if let Some(log) = self.replicas.get(&(partition.leader, tp)).filter(|_| !self.rolled_back.contains(&tp)) {
            history.promises.check_later(&log.recs, |offset| history.removed(offset))?;
        }

        for id in &partition.replicas {
            let Some(process) = &nodes[*id as usize - 1].process else {
                return fail(format!("broker {id} is down"));
            };
            let Ok(replica) = process.manager.partition_by_id(&tp.0, tp.1) else {
                return fail(format!("broker {id} has no replica"));
            };
            if replica.is_leader() != (*id == partition.leader) || replica.leader_epoch() != partition.leader_epoch {
                return fail(format!("broker {id} is at epoch {}", replica.leader_epoch()));
            }
            let shadow = self.replicas.get(&(*id, tp));
            let (len, high_watermark) = (shadow.map_or(0, |s| s.recs.len()), replica.high_watermark() as usize);
            if len != end || high_watermark != end {
                return fail(format!("broker {id} has {len} of {end} records, high watermark {high_watermark}"));
            }
        }
        Ok(())
    }

    /// Checks that an idempotent producer's records appear once and in order.
    fn sequences(&self, tp: &Tp) -> Checked {
        let Some(history) = self.histories.get(tp).filter(|t| !t.loss_allowed) else {
            return Ok(());
        };
        let checked = sequences::check(&history.committed, history.forgotten.skipped_end);
        checked.map_err(|violation| Violation::new(violation.rule, format!("{tp:?}: {}", violation.text)))
    }
}

/// After a loss, what stands in for a removed record may be from another history.
fn epoch_decreases(earlier: &[Rec], next: &Rec, may_follow_gap: bool, history: &History) -> bool {
    earlier.last().is_some_and(|last| last.epoch > next.epoch) && !(history.loss_allowed && may_follow_gap)
}

/// Reads newly appended records into the shadow log.
fn read_new_records(
    partition: &Partition,
    shadow: &mut Shadow,
    end: usize,
    history: &mut History,
) -> Result<(), String> {
    let log_start = partition.log().bounds().log_start as usize;
    // Deleted records count as their committed values. A replica that was behind the log start restarts there.
    for at in shadow.log_start..log_start {
        let gone = history.removed(at);
        match shadow.recs.get_mut(at) {
            Some(rec) => *rec = gone,
            None => shadow.recs.push(gone),
        }
    }
    shadow.log_start = log_start;
    let fill_gap = |recs: &mut Vec<Rec>, until: usize, history: &History| {
        // A copy's leader appends after gaps. `link/history.rs` checks those against the source.
        let may_skip = is_copy(partition.topic());
        if is_compacted(partition.topic()) && (until <= history.committed.len() || history.loss_allowed || may_skip) {
            recs.extend((recs.len()..until).map(|at| history.removed(at)));
        } else if may_skip {
            recs.extend((recs.len()..until).map(|_| Rec::ABSENT));
        }
    };
    while shadow.recs.len() < end {
        let from = shadow.recs.len();
        let spec = ReadSpec { from: from as i64, until: i64::MAX, max_bytes: 1 << 20, at_least_one: true, copy: false };
        let chunk = partition.log().read(spec).map_err(|e| e.to_string())?;
        for batch in &chunk.batches {
            for (offset, rec) in records(batch)? {
                if (offset as usize) < shadow.recs.len() {
                    continue;
                }
                fill_gap(&mut shadow.recs, offset as usize, history);
                if offset as usize != shadow.recs.len() {
                    return Err(format!("offset {offset} follows {}", shadow.recs.len()));
                }
                let may_follow_gap = offset as usize == log_start || is_compacted(partition.topic());
                if epoch_decreases(&shadow.recs, &rec, may_follow_gap, history) {
                    return Err(format!("epoch {} at {offset} follows a larger one", rec.epoch));
                }
                let known = history.written.entry((rec.epoch, offset as usize)).or_insert(rec).value;
                if known != rec.value && !history.loss_allowed {
                    return Err(format!("{rec:?} at {offset}, another replica has value {known:x} in that epoch"));
                }
                shadow.recs.push(rec);
            }
        }
        if shadow.recs.len() == from {
            fill_gap(&mut shadow.recs, end, history);
        }
        if shadow.recs.len() == from {
            return Err(format!("nothing can be read at {from} of {end}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_epoch_is_excused_only_after_both_a_gap_and_a_loss() {
        let rec = |epoch| Rec { epoch, ..Rec::ABSENT };

        for (may_follow_gap, loss_allowed, is_detected) in
            [(false, false, true), (true, false, true), (false, true, true), (true, true, false)]
        {
            let history = History { loss_allowed, ..History::default() };
            assert_eq!(epoch_decreases(&[rec(2)], &rec(1), may_follow_gap, &history), is_detected);
        }
    }
}
