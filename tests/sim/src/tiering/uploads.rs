//! The invariants of the heads, of the snapshots, and of what leaves the disks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::FutureExt;
use futures::future::LocalBoxFuture;
use millrace_metadata::names::is_service_state;
use millrace_metadata::tiering::{Location, RemoteHead};
use millrace_metadata::{Image, NodeId};
use millrace_replica::Partition;
use millrace_tiering::format::{BLOCK, CHUNK, Entry};
use millrace_tiering::snapshots::{self, SnapshotId};

use super::manifest::{self, COVERS, Manifest, PREFIX, READABLE};
use crate::bucket::stats::Count;
use crate::bucket::store::{SimBucket, finish};
use crate::checker::Checker;
use crate::invariants::Violation;
use crate::plan::is_compacted;
use crate::rpc::Tp;

pub const RETAINED: &str = "a retained record is on the disk or in the bucket";
pub const UPLOADED: &str = "all stable records are uploaded";
pub const KEEPS_LOCAL: &str = "turning tiering off keeps what a replica retains locally";
pub const SNAPSHOTS: &str = "every retained snapshot is readable";
pub const OWNED: &str = "only a copy of the cluster, or its original, releases the bucket";
const ONE_OWNER: &str = "a second cluster neither uploads nor evicts";

type Checked = Result<(), Violation>;

/// A manifest that was committed and verified.
struct Verified {
    objects: BTreeSet<String>,
    entries: Vec<Entry>,
}

pub struct Uploads {
    pub bucket: Arc<SimBucket>,
    manifests: BTreeMap<Location, Verified>,
    /// The offset below which each partition's records may be deleted.
    deletable: BTreeMap<Tp, i64>,
    /// The highest local start offset that each replica was allowed to have.
    allowed_starts: BTreeMap<(NodeId, Tp), i64>,
    /// Uploads have not always been on. A cleaner may then have used records that were not uploaded.
    pub was_switched: bool,
    /// The cluster was restored, and its metadata does not show that.
    pub is_silent_copy: bool,
    /// The tokens of the claims that a clone has had.
    pub cloned_claims: BTreeSet<u64>,
    /// The sequence number of the lease when it was set up, and its work.
    pub second_cluster: Option<(u64, LocalBoxFuture<'static, ()>)>,
    /// The highest snapshot that has been the oldest. A sweep may have started from it.
    swept_from: Option<SnapshotId>,
}

pub fn lease_sequence(image: &Image) -> u64 {
    image.tiering().lease().map_or(0, |lease| lease.sequence)
}

impl Uploads {
    pub fn new(bucket: Arc<SimBucket>) -> Uploads {
        Uploads {
            bucket,
            manifests: BTreeMap::new(),
            deletable: BTreeMap::new(),
            allowed_starts: BTreeMap::new(),
            was_switched: false,
            is_silent_copy: false,
            cloned_claims: BTreeSet::new(),
            second_cluster: None,
            swept_from: None,
        }
    }

    pub fn deletable(&self, tp: Tp) -> i64 {
        self.deletable.get(&tp).copied().unwrap_or(0)
    }

    pub fn allow_deletion(&mut self, tp: Tp, offset: i64) {
        self.deletable.insert(tp, offset.max(self.deletable(tp)));
    }

    /// The objects that the heads of `image` reach.
    pub fn reachable(&self, image: &Image) -> BTreeSet<&String> {
        let roots = image.tiering().heads().flat_map(|(_, head)| head.roots());
        roots.flat_map(|root| &self.manifests[&root].objects).collect()
    }

    /// Checks the heads that an entry changes. `has_outcomes` is false if transactions may have been torn.
    pub fn on_commit(&mut self, was: &Image, is: &Image, check: &Checker, has_outcomes: bool) -> Checked {
        let generation = |image: &Image| image.tiering().claim().map(|claim| claim.generation);
        self.bucket.count(Count::Generations, generation(was) != generation(is));

        let is_released = |image: &Image| image.tiering().claim().is_some_and(|claim| claim.is_rolled_back);
        if is_released(is) && !is_released(was) {
            self.bucket.count(Count::Releases, true);
            let cloned = is.tiering().claim().filter(|claim| self.cloned_claims.contains(&claim.token));
            let ends_dispute = cloned.is_some_and(|claim| self.bucket.is_disputed(claim));
            if !std::mem::take(&mut self.is_silent_copy) && !ends_dispute {
                return Err(Violation::new(OWNED, format!("its lease is {:?}", is.tiering().lease())));
            }
        }

        for tp in is.tiering().changed_since(was.tiering()) {
            let old = was.tiering().head(tp);
            let Some(new) = is.tiering().head(tp) else {
                if !was.tiering().is_disabling(&tp.0) || is.partition_by_id(tp).is_none() {
                    self.allow_deletion(tp, old.map_or(0, |old| old.end));
                }
                self.bucket.count(Count::RemovedHeads, true);
                continue;
            };

            let topic = &is.topic_by_id(&tp.0).unwrap().name;
            let locate = |v: Violation| Violation::new(v.rule, format!("{topic} {tp:?}: {}; {new:?}", v.text));
            let goes_back = old.is_some_and(|old| new.end < old.end || new.start < old.start);
            if goes_back || new.root.is_some() != (new.start < new.end) {
                return Err(locate(Violation::new(COVERS, format!("it follows {old:?}"))));
            }

            let Some(root) = new.root.filter(|root| !self.manifests.contains_key(root)) else { continue };
            let manifest = Manifest::read(&self.bucket.objects(), root).map_err(locate)?;
            manifest.check_order(new).map_err(locate)?;
            if !check.is_loss_allowed(&tp) {
                manifest.check_records(&check.histories[&tp].committed).map_err(locate)?;
                if !is_compacted(topic) {
                    manifest.check_state(new).map_err(locate)?;
                }
                if has_outcomes {
                    self.check_consumed(tp, topic, new, check).map_err(locate)?;
                }
            }

            self.count(old.map(|old| &**old), new, &manifest);
            self.manifests.insert(root, Verified { objects: manifest.objects, entries: manifest.entries });
        }
        Ok(())
    }

    fn check_consumed(&self, tp: Tp, topic: &str, head: &RemoteHead, check: &Checker) -> Checked {
        let received = manifest::consume(&self.bucket.objects(), head)?;
        let log = check.decided_log(tp);
        if !is_compacted(topic) {
            return manifest::check_received(&received, &log, 0);
        }

        let compacted_end = if self.was_switched { log.len() } else { head.end as usize };
        manifest::check_received(&received, &log, compacted_end)?;
        received.check_table(&check.histories[&tp].committed, head.start)
    }

    fn count(&self, old: Option<&RemoteHead>, new: &RemoteHead, manifest: &Manifest) {
        let bucket = &self.bucket;
        bucket.count(Count::Chunks, manifest.entries.iter().any(|entry| entry.level == CHUNK));
        bucket.count(Count::InnerPages, manifest.entries.iter().any(|entry| entry.level > CHUNK));
        bucket.count(Count::SpilledStates, manifest.has_older_states);

        let Some((old, root)) = old.and_then(|old| Some((old, old.root?))) else { return };
        let is_rewritten =
            |entry: &Entry| entry.level == BLOCK && entry.end > new.start && !manifest.entries.contains(entry);
        if new.cleaning.cleaned_ms < old.cleaning.cleaned_ms {
            bucket.count(Count::Repairs, true);
        } else if old.cleaning != new.cleaning {
            bucket.count(Count::Compactions, true);
        } else if old.refreshed_ms != new.refreshed_ms {
            bucket.count(Count::Refreshes, true);
        } else {
            bucket.count(Count::Merges, self.manifests[&root].entries.iter().any(is_rewritten));
        }
    }

    /// It starts once the bucket has a later lease of the original, because the first to renew is the owner.
    pub fn run_second_cluster(&mut self, image: &Image) -> Checked {
        if self.bucket.state().is_healthy {
            self.second_cluster = None;
        }
        let Some((copied, work)) = &mut self.second_cluster else { return Ok(()) };

        // Only a stored lease is renewed.
        if lease_sequence(image) > *copied + 1 && work.now_or_never().is_some() {
            return Err(Violation::new(ONE_OWNER, format!("it was set up at lease {copied}")));
        }
        Ok(())
    }

    /// Checks that no object is deleted that a head or a snapshot reaches.
    pub fn check_bucket(&mut self, image: &Image) -> Checked {
        if !std::mem::take(&mut self.bucket.state().has_changed) {
            return Ok(());
        }

        let stored = &*self.bucket.stored;
        let is_missing = |name: &&String| !stored.objects.lock().contains_key(*name);
        if let Some(name) = self.reachable(image).into_iter().find(is_missing) {
            return Err(Violation::new(READABLE, format!("{name} was deleted")));
        }

        let ids = finish(snapshots::list(stored)).unwrap();
        self.swept_from = self.swept_from.max(ids.first().copied());
        let mut roots = BTreeMap::new();
        // A snapshot that arrives after all older ones have expired was never retained.
        for id in ids.into_iter().filter(|id| Some(*id) >= self.swept_from) {
            roots.extend(finish(snapshots::read(stored, id)).unwrap().roots.into_iter().map(|root| (root, id)));
        }

        for (root, id) in roots {
            let Some(manifest) = self.manifests.get(&root) else {
                return Err(Violation::new(PREFIX, format!("snapshot {id} has the uncommitted manifest {root:?}")));
            };
            if let Some(name) = manifest.objects.iter().find(is_missing) {
                return Err(Violation::new(SNAPSHOTS, format!("snapshot {id} needs {name}")));
            }
        }
        Ok(())
    }

    /// Checks that the replica has deleted or evicted only what it may. Records before `expired_ms` are past retention.
    pub fn check_replica(
        &mut self,
        (id, replica): (NodeId, &Partition),
        image: &Image,
        check: &Checker,
        expired_ms: i64,
    ) -> Checked {
        let tp = replica.key();
        let start = replica.log_start_offset();
        let local_start = replica.local_start_offset();
        let Some(history) = check.histories.get(&tp).filter(|history| !history.loss_allowed) else { return Ok(()) };
        let Some(known) = image.partition_by_id(tp) else { return Ok(()) };

        let is_read_only = image.topic_by_id(&tp.0).is_some_and(|topic| topic.is_read_only());
        if !is_compacted(replica.topic()) && !is_read_only {
            let from = self.deletable(tp);
            let expired = history.committed.iter().skip(from as usize).take_while(|rec| rec.timestamp < expired_ms);
            self.allow_deletion(tp, from + expired.count() as i64);
        }

        let deletable = self.deletable(tp);
        let head = image.tiering().head(tp);
        let evictable = head.filter(|_| !is_service_state(replica.topic())).map_or(0, |head| head.end);
        let lacks_records = start > deletable || local_start > evictable.max(deletable);

        // A log can return with what it evicted before tiering was turned off. It must be replaced before it joins the ISR.
        let allowed = self.allowed_starts.entry((id, tp)).or_default();
        let is_outdated = local_start <= *allowed && !known.isr.contains(&id);
        if head.is_some_and(|head| head.start > deletable) || (lacks_records && !is_outdated) {
            let text = format!("starts at {start}, its disk at {local_start}; {deletable} may be deleted; {head:?}");
            return Err(Violation::new(RETAINED, text));
        }

        *allowed = local_start.max(*allowed);
        Ok(())
    }
}
