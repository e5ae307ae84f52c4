//! Repairs damaged batches: the replica leaves the ISR, copies them from another replica, and rejoins. If no
//! replica has the same batches, as after compaction, it copies the whole partition again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use millrace_log::PartitionKey;
use millrace_metadata::{DirId, Image, NodeId};
use millrace_replica::LogDir;
use millrace_store::{Damage, StoreError};
use tokio::time::Instant;

use crate::Broker;
use crate::replication::fetch_copies;
use crate::storage::{Fault, FaultKind};

/// How long a repair waits for the leadership to move.
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_BACKOFF: Duration = Duration::from_secs(3);

/// A damaged extent of a partition.
pub struct DamagedExtent {
    dir: Arc<LogDir>,
    key: PartitionKey,
    damage: Damage,
}

/// The damage in all online directories. Blocks briefly.
pub fn find(broker: &Broker) -> Vec<DamagedExtent> {
    let mut found = Vec::new();
    for dir in broker.replicas.dirs().iter().filter(|dir| !dir.is_offline()) {
        let Some(files) = dir.files().filter(|files| !files.damage().is_empty()) else { continue };
        let local = broker.replicas.logs().slots().into_iter().filter(|(_, slot)| Arc::ptr_eq(&slot.dir, dir));
        let keys: BTreeMap<_, _> = local.map(|(key, slot)| (slot.plog, key)).collect();
        for damage in files.damage() {
            // This succeeds if the batches were deleted, or the failure was transient.
            if files.repair(&damage, &[]).is_err() {
                found.extend(keys.get(&damage.log).map(|key| DamagedExtent { dir: dir.clone(), key: *key, damage }));
            }
        }
    }
    found
}

pub fn partition_name(image: &Image, (topic, index): PartitionKey) -> String {
    image.topic_name(&topic).map_or_else(|| format!("{topic}-{index}"), |name| format!("{name}-{index}"))
}

struct Attempts {
    first_seen: Instant,
    next: Instant,
    /// Every other replica responded without the batches, so leaving the ISR gains nothing.
    no_copy: bool,
}

/// The state of all repairs.
#[derive(Default)]
pub struct Repairs(BTreeMap<PartitionKey, Attempts>);

impl Repairs {
    /// Returns the faults, and the replicas that should leave the ISR because another member may be intact.
    pub fn assess(&mut self, broker: &Broker, found: &[DamagedExtent]) -> (Vec<Fault>, BTreeSet<PartitionKey>) {
        let (image, now) = (broker.image(), Instant::now());
        self.0.retain(|key, _| found.iter().any(|extent| extent.key == *key));
        let (mut faults, mut withdrawn) = (Vec::new(), BTreeSet::new());
        for DamagedExtent { key, damage, .. } in found {
            let attempts = self.0.entry(*key).or_insert(Attempts { first_seen: now, next: now, no_copy: false });
            let Some(known) = image.partition_by_id(*key) else { continue };
            let unrepairable = attempts.no_copy || known.replicas.len() == 1;
            if !unrepairable && known.isr.iter().any(|replica| *replica != broker.node_id) {
                withdrawn.insert(*key);
            }
            let remedy = match unrepairable {
                false => {
                    "The broker copies these records from another replica as soon as one responds. Check the disk."
                }
                true => {
                    "No other replica has these records. Restore a backup, or stop the broker and run `millrace storage repair DIR` to continue without them."
                }
            };
            let fault = Fault::new(FaultKind::Damaged, &damage.file, &damage.cause, remedy);
            faults.push(fault.at(partition_name(&image, *key), damage.offsets()));
        }
        (faults, withdrawn)
    }

    /// Attempts the repairs that are due.
    pub async fn run(&mut self, broker: &Broker, found: &[DamagedExtent], withdrawn: &BTreeSet<PartitionKey>) {
        let image = broker.image();
        for (key, attempts) in &mut self.0 {
            let Some(known) = image.partition_by_id(*key) else { continue };
            let is_leaving = withdrawn.contains(key) && known.dir_of(broker.node_id) != Some(DirId::LOST);
            if Instant::now() < attempts.next || (is_leaving && attempts.first_seen.elapsed() < WITHDRAW_TIMEOUT) {
                continue;
            }
            let mut sources: Vec<NodeId> = known.replicas.iter().copied().filter(|id| *id != broker.node_id).collect();
            sources.sort_by_key(|id| !known.isr.contains(id));
            attempts.no_copy = false;
            for extent in found.iter().filter(|extent| extent.key == *key) {
                match repair(broker, extent, &sources).await {
                    Outcome::Repaired => {}
                    Outcome::NoCopy => attempts.no_copy = true,
                    Outcome::Recopy => {
                        attempts.no_copy = false;
                        if let Ok(partition) = broker.replicas.partition_by_id(&key.0, key.1) {
                            broker.replicas.fetchers().recopy(&partition, extent.damage.log);
                        }
                        break;
                    }
                    Outcome::TryAgain => break,
                }
            }
            attempts.next = Instant::now() + RETRY_BACKOFF;
        }
    }
}

enum Outcome {
    Repaired,
    NoCopy,
    /// Another replica is intact at these offsets, but has other batches.
    Recopy,
    TryAgain,
}

async fn repair(broker: &Broker, DamagedExtent { dir, key, damage }: &DamagedExtent, sources: &[NodeId]) -> Outcome {
    let mut copies = Vec::<Bytes>::new();
    let mut outcome = Outcome::NoCopy;
    let mut has_intact_source = false;

    for source in sources {
        match fetch_copies(broker, *source, *key, &damage.batches).await {
            Ok(more) => {
                has_intact_source |= more.is_intact;
                copies.extend(more.batches);
            }
            Err(error) => {
                tracing::debug!(source, %error, "failed to fetch copies of damaged batches");
                outcome = Outcome::TryAgain;
                continue;
            }
        }
        let (dir, damaged, copies) = (dir.clone(), damage.clone(), copies.clone());
        match tokio::task::spawn_blocking(move || Some(dir.files()?.repair(&damaged, &copies))).await {
            Ok(Some(Ok(()))) => {
                let (partition, offsets) = (partition_name(&broker.image(), *key), damage.offsets());
                tracing::warn!(partition, ?offsets, source, "repaired damaged records from another replica");
                broker.storage.repaired_batches.fetch_add(damage.batches.len() as u64, Ordering::Relaxed);
                return Outcome::Repaired;
            }
            Ok(Some(Err(StoreError::Corrupt { .. }))) => {}
            _ => return Outcome::TryAgain,
        }
    }

    if has_intact_source { Outcome::Recopy } else { outcome }
}
