//! A replica evicts the first record of an object only after it has read from that object.

mod probe;

use std::collections::{BTreeMap, BTreeSet};

use millrace_log::PartitionKey;
use millrace_replica::{Eviction, ReplicaManager};

use self::probe::{Found, Probe, Prober};
use crate::host::Host;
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
        self.failed.retain(|key| image.tiering().head(*key).is_some());

        let prober = Prober::new(host.objects());
        let mut probes = self.due_probes(replicas, started_ms);
        while !probes.is_empty() {
            for step in std::mem::take(&mut probes).chunks(PARTITIONS_PER_STEP) {
                for (probe, found) in step.iter().zip(prober.run(step).await) {
                    probes.extend(self.advance(probe, found, status, host.now_ms()));
                }
            }

            // The next round of uploads waits for this.
            if settings.has_elapsed(settings.upload_interval_ms / 2, started_ms, host.now_ms()) {
                break;
            }
        }
        replicas.evict_below(Eviction::Regular, |key| self.probed_end(key), host.now_ms())
    }

    fn probed_end(&self, key: PartitionKey) -> i64 {
        self.probed_ends.get(&key).copied().unwrap_or(0)
    }

    /// Sorted by their roots.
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

        probes.sort_by_key(|probe| probe.root);
        probes
    }

    /// Returns the rest of `probe`, if it can continue.
    fn advance(&mut self, probe: &Probe, found: Found, status: &Status, now_ms: i64) -> Option<Probe> {
        let activity = Activity::Read(probe.key);
        self.probed_ends.insert(probe.key, found.end);

        if let Some(error) = found.error {
            self.failed.insert(probe.key);
            status.record::<()>(activity, &Err(error), now_ms);
            return None;
        }
        if self.failed.remove(&probe.key) {
            status.clear(activity);
        }

        let offsets = found.end..probe.offsets.end;
        (!offsets.is_empty()).then_some(Probe { offsets, ..*probe })
    }
}
