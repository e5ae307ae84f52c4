//! A replica evicts the first record of an object only after it has read from that object.

use std::collections::{BTreeMap, BTreeSet};

use millrace_log::PartitionKey;
use millrace_metadata::tiering::Damage;
use millrace_replica::{Eviction, ReplicaManager};

use crate::damage::{self, Losses};
use crate::error::TieringError;
use crate::host::Host;
use crate::probe::{Probe, Prober};
use crate::status::{Activity, Status};

/// Limits the memory of the probes.
const PARTITIONS_PER_STEP: usize = 1_000;

#[derive(Debug, Default)]
pub struct Evictor {
    /// The offset up to which this process has found each partition's objects.
    probed_ends: BTreeMap<PartitionKey, i64>,
    /// The partitions whose last probe failed.
    failed: BTreeSet<PartitionKey>,
}

impl Evictor {
    /// Applies the local retention, and returns the number of replicas that it shortened. An object that cannot be read
    /// stops its partitions, and is noted in `status`. Blocks on disk.
    pub async fn run(&mut self, host: &impl Host, replicas: &ReplicaManager, status: &Status) -> usize {
        let started_ms = host.now_ms();
        let settings = host.settings();
        let image = host.image();
        self.probed_ends.retain(|key, end| {
            image.tiering().head(*key).is_some() && image.tiering().damage(*key).is_none_or(|it| it.start >= *end)
        });

        let mut probes = self.due_probes(replicas, started_ms);
        // No probe would end these failures. Any damage is in the metadata by now.
        let due: BTreeSet<_> = probes.iter().map(|probe| probe.key).collect();
        for key in self.failed.extract_if(.., |key| !due.contains(key) && !is_paused(replicas, *key)) {
            replicas.set_unreadable(key, None);
            status.clear(Activity::Read(key));
        }

        while !probes.is_empty() {
            probes.sort_by_key(|probe| probe.root);
            // Those that keep failing must not use up the failed requests of the others.
            let (failed, healthy): (Vec<_>, Vec<_>) =
                probes.into_iter().partition(|probe| self.failed.contains(&probe.key));
            probes = self.pass(host, replicas, status, &healthy).await;
            probes.extend(self.pass(host, replicas, status, &failed).await);
            self.report_repeated(host, &failed).await;

            // The next round of uploads waits for this.
            if settings.has_elapsed(settings.upload_interval_ms / 2, started_ms, host.now_ms()) {
                break;
            }
        }
        replicas.evict_below(Eviction::Regular, |key| self.probed_end(key), host.now_ms())
    }

    /// Call it while the cluster may not own the bucket.
    pub fn forget_probes(&mut self) {
        self.probed_ends.clear();
    }

    fn probed_end(&self, key: PartitionKey) -> i64 {
        self.probed_ends.get(&key).copied().unwrap_or(0)
    }

    fn due_probes(&self, replicas: &ReplicaManager, now_ms: i64) -> Vec<Probe> {
        let mut probes = Vec::new();
        for (partition, due) in replicas.due_evictions(now_ms) {
            let key = partition.key();
            let Some(head) = partition.log().remote_head() else { continue };
            let offsets = due.start.max(head.start).max(self.probed_end(key))..due.end;

            if let Some(root) = head.root.filter(|_| !offsets.is_empty()) {
                probes.push(Probe { key, root, offsets });
            }
        }
        probes
    }

    /// Advances each probe, and returns the rest of those that can continue.
    async fn pass(
        &mut self,
        host: &impl Host,
        replicas: &ReplicaManager,
        status: &Status,
        probes: &[Probe],
    ) -> Vec<Probe> {
        let prober = Prober::new(host.objects());
        let mut unfinished = Vec::new();

        for step in probes.chunks(PARTITIONS_PER_STEP) {
            for (probe, found) in step.iter().zip(prober.run(step).await) {
                self.probed_ends.insert(probe.key, found.end);
                if found.error.is_none() && found.end < probe.offsets.end {
                    unfinished.push(Probe { offsets: found.end..probe.offsets.end, ..*probe });
                }
                self.record(probe.key, found.error, replicas, status, host.now_ms());
            }
        }
        unfinished
    }

    /// Makes reassignments keep the replicas whose `retried` probes have failed again, whatever the error. One offset
    /// does that, and the leader needs little time to verify it.
    async fn report_repeated(&self, host: &impl Host, retried: &[Probe]) {
        let mut losses = Losses::new();
        for probe in retried.iter().filter(|probe| host.has_leases() && self.failed.contains(&probe.key)) {
            let start = self.probed_end(probe.key).max(probe.offsets.start);
            losses.insert(probe.key, Damage { start, end: start + 1 });
        }

        // The next eviction repeats it.
        drop(damage::report(host, &losses).await);
    }

    fn record(
        &mut self,
        key: PartitionKey,
        error: Option<TieringError>,
        replicas: &ReplicaManager,
        status: &Status,
        now_ms: i64,
    ) {
        match error {
            None => {
                replicas.set_unreadable(key, None);
                if self.failed.remove(&key) {
                    status.clear(Activity::Read(key));
                }
            }
            // It was not tried.
            Some(TieringError::Interrupted) => {}
            Some(error) => {
                // A nearly full disk evicts during an outage. It is none if a round has succeeded between two failures.
                let is_repeated = !self.failed.insert(key);
                if is_repeated || !matches!(error, TieringError::Bucket(_)) {
                    replicas.set_unreadable(key, Some(self.probed_end(key)));
                }
                status.fail(Activity::Read(key), &error, now_ms);
            }
        }
    }
}

/// Whether the replica keeps its head but does not evict, as while tiering is being turned off.
fn is_paused(replicas: &ReplicaManager, key: PartitionKey) -> bool {
    replicas.partition_by_id(&key.0, key.1).is_ok_and(|it| it.log().remote_head().is_some() && !it.is_evictable())
}
