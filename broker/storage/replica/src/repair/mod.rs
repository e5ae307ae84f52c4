//! Repairs damaged batches: the replica leaves the ISR, copies them from another replica, and rejoins. If no replica
//! has the same batches, as after compaction, it copies the whole partition again. The caller does the network I/O.

mod attempt;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_log::PartitionKey;
use millrace_metadata::{DirId, Image, NodeId, PartitionImage};

use self::attempt::Outcome;
pub use self::attempt::{DamagedExtent, RepairAttempt, RepairFetch};
use crate::election_reports::ELECTION_WAIT_MS;
use crate::manager::ReplicaManager;

/// How long a repair waits for the leadership to move.
const WITHDRAW_TIMEOUT_MS: i64 = 3_000;
const RETRY_BACKOFF_MS: i64 = 3_000;
/// How long the only ISR member stays withdrawn, so that an ELR member is elected.
const RESIGNATION_MS: i64 = ELECTION_WAIT_MS + WITHDRAW_TIMEOUT_MS;

struct PartitionRepair {
    extents: Vec<DamagedExtent>,
    first_seen_ms: i64,
    next_ms: i64,
    /// Every other replica responded without the records, so leaving the ISR gains nothing.
    has_no_copy: bool,
    /// Only a whole copy can repair the log, and only a follower can make one.
    needs_recopy: bool,
    is_withdrawn: bool,
    resigned_until_ms: i64,
    /// The latest broker epoch among the ELR members for which this replica has resigned.
    successor_epoch: Option<i64>,
}

impl PartitionRepair {
    fn new(now_ms: i64) -> PartitionRepair {
        PartitionRepair {
            extents: Vec::new(),
            first_seen_ms: now_ms,
            next_ms: now_ms,
            has_no_copy: false,
            needs_recopy: false,
            is_withdrawn: false,
            resigned_until_ms: now_ms,
            successor_epoch: None,
        }
    }

    /// Removes the damage that the bucket has a copy of, so that reads go there.
    fn evict_uploaded(&mut self, replicas: &ReplicaManager, key: PartitionKey) {
        let Ok(partition) = replicas.partition_by_id(&key.0, key.1) else { return };

        self.extents.retain(|extent| {
            let offsets = extent.damage.offsets();
            let is_evicted = replicas.may_evict(&partition) && partition.evict_damaged(*offsets.end());
            if is_evicted {
                tracing::warn!(topic = %partition.topic(), partition = key.1, ?offsets, "evicted damaged records, which the bucket has");
            }
            !is_evicted
        });
    }

    /// Whether this broker leads, and has damage that it cannot remove as the leader.
    fn must_resign(&self, replicas: &ReplicaManager, (topic, index): PartitionKey, now_ms: i64) -> bool {
        let Ok(partition) = replicas.partition_by_id(&topic, index) else { return false };

        partition.is_leader()
            && now_ms - self.first_seen_ms >= WITHDRAW_TIMEOUT_MS
            && (self.needs_recopy
                || self.extents.iter().any(|extent| *extent.damage.offsets().end() >= partition.high_watermark()))
    }
}

/// The repairs of one broker. All times are monotonic.
#[derive(Default)]
pub struct Repairs(BTreeMap<PartitionKey, PartitionRepair>);

impl Repairs {
    /// Collects the damage in all online directories. Blocks briefly.
    pub fn update(&mut self, replicas: &ReplicaManager, now_ms: i64) {
        let image = replicas.shared().image();
        let mut previous = std::mem::take(&mut self.0);

        for (key, extents) in find_damage(replicas) {
            let Some(known) = image.partition_by_id(key) else { continue };
            let mut repair = previous.remove(&key).unwrap_or_else(|| PartitionRepair::new(now_ms));
            repair.extents = extents;
            repair.has_no_copy |= known.replicas.len() == 1;
            if repair.has_no_copy {
                repair.evict_uploaded(replicas, key);
            }
            if repair.extents.is_empty() {
                continue;
            }

            // The damage can keep followers out of the ISR. An ELR member has all committed records, so it can lead.
            // One that restarts meanwhile begins its wait again.
            let successor_epoch = latest_elr_epoch(&image, known);
            let is_resigned = now_ms < repair.resigned_until_ms && known.isr.is_empty();
            let has_restarted = is_resigned && successor_epoch > repair.successor_epoch;
            if has_restarted || (successor_epoch.is_some() && repair.must_resign(replicas, key, now_ms)) {
                repair.resigned_until_ms = now_ms + RESIGNATION_MS;
                repair.successor_epoch = successor_epoch;
            }

            let has_successor = known.isr.iter().any(|replica| *replica != replicas.node_id());
            repair.is_withdrawn = (has_successor && !repair.has_no_copy) || now_ms < repair.resigned_until_ms;
            self.0.insert(key, repair);
        }
    }

    pub fn extents(&self) -> impl Iterator<Item = &DamagedExtent> {
        self.0.values().flat_map(|repair| &repair.extents)
    }

    /// Whether no other replica has the partition's damaged records.
    pub fn is_unrepairable(&self, key: PartitionKey) -> bool {
        self.0.get(&key).is_some_and(|repair| repair.has_no_copy)
    }

    /// The replicas that must leave the ISR, because another eligible replica may be intact.
    pub fn withdrawn(&self) -> BTreeSet<PartitionKey> {
        self.0.iter().filter(|(_, repair)| repair.is_withdrawn).map(|(key, _)| *key).collect()
    }

    /// The attempts that are due. Run each, and pass it to [`Repairs::finish`].
    pub fn due(&self, replicas: &ReplicaManager, now_ms: i64) -> Vec<RepairAttempt> {
        let image = replicas.shared().image();
        let node = replicas.node_id();

        let mut attempts = Vec::new();
        for (key, repair) in &self.0 {
            let Some(known) = image.partition_by_id(*key) else { continue };
            let is_leaving = repair.is_withdrawn && known.dir_of(node) != Some(DirId::LOST);
            if now_ms < repair.next_ms || (is_leaving && now_ms - repair.first_seen_ms < WITHDRAW_TIMEOUT_MS) {
                continue;
            }

            let mut sources: Vec<NodeId> = known.replicas.iter().copied().filter(|id| *id != node).collect();
            sources.sort_by_key(|id| !known.isr.contains(id));
            attempts.push(RepairAttempt::new(*key, repair.extents.clone(), sources));
        }
        attempts
    }

    pub fn finish(&mut self, replicas: &ReplicaManager, attempt: &RepairAttempt, now_ms: i64) {
        let (topic, index) = attempt.key;
        let Some(repair) = self.0.get_mut(&attempt.key) else { return };
        repair.next_ms = now_ms + RETRY_BACKOFF_MS;
        repair.has_no_copy = attempt.outcome == Outcome::NoCopy;
        repair.needs_recopy = matches!(attempt.outcome, Outcome::Recopy(_));

        let Ok(partition) = replicas.partition_by_id(&topic, index) else { return };

        if let Outcome::Recopy(log) = attempt.outcome {
            replicas.fetchers().recopy(&partition, log);
        }
    }
}

/// The highest broker epoch of a running ELR member.
fn latest_elr_epoch(image: &Image, partition: &PartitionImage) -> Option<i64> {
    let online = partition.elr.iter().filter(|node| partition.dir_of(**node) != Some(DirId::LOST));
    let brokers = online.filter_map(|node| image.broker(*node));
    brokers.filter(|broker| broker.is_active()).map(|broker| broker.epoch).max()
}

fn find_damage(replicas: &ReplicaManager) -> BTreeMap<PartitionKey, Vec<DamagedExtent>> {
    let mut found: BTreeMap<PartitionKey, Vec<DamagedExtent>> = BTreeMap::new();
    for dir in replicas.dirs().iter().filter(|dir| !dir.is_offline()) {
        let Some(files) = dir.files().filter(|files| !files.damage().is_empty()) else { continue };
        let local = replicas.logs().slots().into_iter().filter(|(_, slot)| Arc::ptr_eq(&slot.dir, dir));
        let keys: BTreeMap<_, _> = local.map(|(key, slot)| (slot.plog, key)).collect();

        for damage in files.damage() {
            // The repair succeeds if the batches were deleted, or the failure was transient.
            if files.repair(&damage, &[]).is_err()
                && let Some(&key) = keys.get(&damage.log)
            {
                found.entry(key).or_default().push(DamagedExtent { dir: dir.clone(), key, damage });
            }
        }
    }
    found
}
