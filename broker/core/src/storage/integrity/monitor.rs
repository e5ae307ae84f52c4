//! Collects the faults of the data directories, drives repairs, and keeps the partition lists current.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_log::PartitionKey;
use millrace_metadata::{Image, NodeId};
use millrace_replica::{Conflict, Repairs, Side, StaleLeaders};
use millrace_store::StoreError;
use millrace_tasks::blocking;
use tokio::sync::watch;

use super::repair::{self, partition_name};
use crate::Broker;
use crate::storage::{Fault, FaultKind, layout, partition_list};

const INTERVAL: Duration = Duration::from_millis(500);
/// Writing the partition lists takes at most 1/50 of the time.
const LIST_INTERVAL_FACTOR: u32 = 50;
/// The exception: one stalled write must not leave the lists outdated for minutes.
const MAX_LIST_INTERVAL: Duration = Duration::from_secs(30);
/// Partitions reported per kind of fault.
const MAX_PARTITIONS: usize = 100;

pub struct StorageMonitor {
    broker: Arc<Broker>,
    /// Damaged directories that were replaced, until the operator deletes them.
    set_aside: Vec<PathBuf>,
    /// The log change count at the last write of the partition lists, and the earliest time of the next write.
    listed: Option<(u64, Instant)>,
}

impl StorageMonitor {
    pub fn new(broker: Arc<Broker>, dirs: &[PathBuf]) -> StorageMonitor {
        let set_aside = dirs.iter().flat_map(|dir| layout::set_aside_in(dir)).collect();
        StorageMonitor { broker, set_aside, listed: None }
    }

    /// Runs until it is dropped. `withdrawn` receives the replicas that must neither lead nor be in the ISR.
    pub async fn run(mut self, withdrawn: watch::Sender<BTreeSet<PartitionKey>>) {
        let broker = self.broker.clone();
        let replicas = &broker.replicas;
        let mut repairs = Repairs::default();
        let mut stale_leaders = StaleLeaders::default();

        loop {
            let mut faults;
            let empty;
            (faults, empty, self, repairs) = blocking(move || {
                repairs.update(&self.broker.replicas, self.broker.clock.monotonic_ms());
                (self.inspect(), self.empty_replacements(), self, repairs)
            })
            .await;
            stale_leaders.update(replicas, broker.clock.monotonic_ms());

            let conflicts = replicas.conflicts();
            faults.extend(conflicts.iter().take(MAX_PARTITIONS).filter_map(|conflict| diverged(&broker, conflict)));
            faults.extend(repair::faults(&repairs, &broker.image()));
            broker.storage.report(faults);

            let mut leaving = repairs.withdrawn();
            leaving.extend(empty);
            leaving.extend(stale_leaders.withdrawn(replicas));
            withdrawn.send_if_modified(|before| std::mem::replace(before, leaving.clone()) != leaving);

            if let Some(election) = stale_leaders.election(replicas)
                && let Err(error) = broker.controller.submit(election).await
            {
                tracing::warn!(%error, "failed to request an election");
            }
            repair::run(&broker, &mut repairs).await;
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Replicas that an unclean election must not choose: they are empty only because their store was set aside, and
    /// would make a salvaged replica truncate everything.
    fn empty_replacements(&self) -> Vec<PartitionKey> {
        let dirs = self.broker.replicas.dirs().iter().filter(|_| !self.set_aside.is_empty());
        let replaced: Vec<_> = dirs.filter(|dir| layout::is_replacement(dir.path())).map(|dir| dir.id()).collect();
        if replaced.is_empty() {
            return Vec::new();
        }

        let image = self.broker.image();
        let node = self.broker.node_id;
        let partitions = self.broker.replicas.partitions().into_iter();
        let empty = partitions.filter(|p| p.log_end_offset() == 0 && replaced.contains(&p.dir().0));
        empty.map(|p| (p.topic_id(), p.index())).filter(|key| awaits_election(&image, node, *key)).collect()
    }

    /// Blocks on the disk.
    fn inspect(&mut self) -> Vec<Fault> {
        self.broker.backups.end_if_idle();
        let changes = self.broker.replicas.logs().changes();
        if self.listed.is_none_or(|(listed, due)| listed != changes && Instant::now() >= due) {
            let begin = Instant::now();
            write_partition_lists(&self.broker);
            self.listed = Some((changes, begin + (begin.elapsed() * LIST_INTERVAL_FACTOR).min(MAX_LIST_INTERVAL)));
        }

        self.set_aside.retain(|path| path.exists());
        let remedy = "Check the disk. Delete this directory once no partition is under-replicated or offline.";
        self.set_aside
            .iter()
            .map(|path| Fault::new(FaultKind::SetAside, path, "damaged data was moved here", remedy))
            .chain(directories(&self.broker))
            .chain(unknown_logs(&self.broker))
            .collect()
    }
}

fn awaits_election(image: &Image, node: NodeId, key: PartitionKey) -> bool {
    let known = image.partition_by_id(key);
    known.is_some_and(|p| !p.has_leader() && !p.isr.contains(&node) && !p.elr.contains(&node))
}

/// Blocks on the disk.
pub fn write_partition_lists(broker: &Broker) {
    for dir in broker.replicas.dirs().iter().filter(|dir| !dir.is_offline()) {
        let image = broker.controller.images().borrow().clone();
        let entries = partition_list::of_dir(&broker.replicas, &image, dir);
        if let Err(error) = partition_list::write(dir.path(), entries) {
            tracing::debug!(dir = %dir.path().display(), %error, "failed to write the partition list");
        }
    }
}

fn directories(broker: &Broker) -> impl Iterator<Item = Fault> {
    broker.replicas.dirs().iter().filter_map(|dir| match dir.store() {
        Ok(store) if store.is_full() => {
            let remedy = "Free some space, delete topics, or shorten their retention.";
            Some(Fault::new(FaultKind::DiskFull, dir.path(), "the disk is full, so producers are refused", remedy))
        }
        Err(StoreError::Corrupt { what, .. }) => {
            Some(Fault::new(FaultKind::Damaged, dir.path(), what, "The directory is offline until a restart."))
        }
        Ok(_) | Err(_) => None,
    })
}

fn unknown_logs(broker: &Broker) -> impl Iterator<Item = Fault> {
    broker.replicas.unknown_logs().into_iter().take(MAX_PARTITIONS).map(|((topic, index), slot)| {
        let cause =
            format!("the metadata does not know partition {index} of topic id {topic} on this broker; its log is kept");
        let remedy =
            "Restore the newer metadata, or stop the broker and run `millrace storage repair DIR --delete-unknown`.";
        Fault::new(FaultKind::UnknownLog, slot.dir.path(), cause, remedy)
    })
}

fn diverged(broker: &Broker, conflict: &Conflict) -> Option<Fault> {
    let (cause, remedy) = match conflict.side {
        Side::Leader => (
            "a follower has committed records that this leader lacks",
            "This replica gives up the leadership. If the partition stays offline, run `millrace leader elect TOPIC --unclean`.",
        ),
        Side::Follower => (
            "the leader lacks these committed records, so this follower keeps them",
            "If the leader does not change, it has committed other records since. Save these with `millrace storage dump`, then reassign the replica away and back.",
        ),
    };

    let fault =
        Fault::new(FaultKind::Diverged, broker.replicas.logs().slot(conflict.partition)?.dir.path(), cause, remedy);
    Some(
        fault
            .at(partition_name(&broker.image(), conflict.partition), conflict.offsets.start..=conflict.offsets.end - 1),
    )
}
