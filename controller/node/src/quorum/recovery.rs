//! Turns the log of one stopped controller into that of a new quorum, in which it is the only voter.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use millrace_kv::{Kv, KvBatch, KvStore, MemoryKv, StoreError};
use millrace_metadata::{DirId, Image, NodeId};
use millrace_rpc::{encode, pb};
use millrace_state::{Rollback, new_quorum_records, partitions_at_risk};
use openraft::EntryPayload;

use crate::clock::system_time_ms;
use crate::error::StartError;
use crate::quorum::identity::{self, Identity};
use crate::quorum::superseded::TERM_GAP;
use crate::raft::codec::log_id_from_pb;
use crate::raft::log::Log;
use crate::raft::{Membership, Peer, Snapshot, SnapshotMeta, StoredMembership, controller_id, keys, raft_id, snapshot};

/// The indexes that a recovery skips, so that its image and broker epochs exceed all that the old quorum committed.
const INDEX_GAP: u64 = 1 << 32;

/// Why a quorum cannot be recovered from a directory.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error(
        "this directory has no metadata of a quorum member; name metadata.log.dir, or else the first of log.dirs, of a controller that kept its disk"
    )]
    NoMetadata,
    #[error("{0}; use another controller, or restore a backup")]
    Store(#[from] StoreError),
    #[error("{0}; use another controller, or restore a backup")]
    Log(#[from] io::Error),
    #[error(transparent)]
    Identity(#[from] StartError),
}

/// The metadata of a stopped controller. Only [`QuorumRecovery::commit`] changes it.
pub struct QuorumRecovery {
    kv: KvStore,
    survivor: Peer,
    image: Image,
    lost: Vec<NodeId>,
}

impl QuorumRecovery {
    /// Reads the metadata log in `dir`. Blocks on the disk.
    ///
    /// # Errors
    /// The log is missing, empty, damaged or in use.
    pub fn open(dir: &Path) -> Result<QuorumRecovery, RecoveryError> {
        if !dir.is_dir() {
            return Err(RecoveryError::NoMetadata);
        }
        let kv = KvStore::open(dir)?;
        let identity = identity::decode(&kv.get(keys::IDENTITY)?.ok_or(RecoveryError::NoMetadata)?, dir)?;

        let (image, membership) = replay(&kv)?;
        if image.cluster_id.is_empty() {
            return Err(RecoveryError::NoMetadata);
        }

        let id = raft_id(identity.node_id, identity.dir);
        let survivor = membership.get_node(&id).cloned().ok_or(RecoveryError::NoMetadata)?;
        let mut lost: Vec<NodeId> = membership.voter_ids().map(controller_id).collect();
        lost.retain(|voter| *voter != identity.node_id);
        Ok(QuorumRecovery { kv, survivor, image, lost })
    }

    pub fn survivor(&self) -> NodeId {
        self.survivor.controller
    }

    /// The metadata at the end of the survivor's log.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// The other voters. Without any, there is nothing to recover.
    pub fn lost_voters(&self) -> &[NodeId] {
        &self.lost
    }

    /// See [`partitions_at_risk`].
    pub fn partitions_at_risk(&self) -> Vec<String> {
        partitions_at_risk(&self.image, &self.lost)
    }

    /// Replaces the log with a snapshot of the new quorum, in one atomic write. Blocks on the disk.
    ///
    /// # Errors
    /// The write failed. The store has either the old quorum or the new one.
    pub fn commit(self) -> Result<(), RecoveryError> {
        // With a new directory id, the survivor rejects every request of the old quorum.
        let survivor = Peer { dir: DirId::from_random(rand_09::random()), ..self.survivor.clone() };
        let id = raft_id(survivor.controller, survivor.dir);
        let cluster_id = self.image.cluster_id.to_string();
        let identity = Identity { node_id: survivor.controller, dir: survivor.dir, cluster_id };

        let end = pb::LogId { term: self.image.term + TERM_GAP, index: self.image.index + INDEX_GAP };
        let mut image = Image::at(end.index, end.term);
        let rollback = Rollback::new(&self.image.cluster_id, system_time_ms());
        for record in new_quorum_records(&rollback.image(&self.image), &self.lost) {
            image.apply(&record);
        }

        let membership = Membership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, survivor)]));
        let membership = membership.map_err(io::Error::other)?;
        let last_log_id = Some(log_id_from_pb(&end));
        let meta = SnapshotMeta { last_log_id, last_membership: StoredMembership::new(last_log_id, membership) };

        let staged = MemoryKv::new();
        identity::adopt(&staged, &identity, &identity.cluster_id)?;
        snapshot::store(&staged, &Snapshot { meta, snapshot: Arc::new(image) })?;

        let mut batch = KvBatch::default();
        batch.delete_range(keys::IDENTITY, keys::entries_end());
        batch.put(keys::VOTE, encode(&pb::Vote { term: end.term, node: id, committed: false }));
        batch.put(keys::COMMITTED, encode(&end));
        batch.put(keys::PURGED, encode(&end));
        staged.scan(keys::IDENTITY, &keys::entries_end(), &mut |key, value| {
            batch.put(key, value);
            true
        })?;
        Ok(self.kv.write(batch, true)?)
    }
}

/// Applies the whole log. The lost majority may have committed entries that this controller knows only as appended.
fn replay(kv: &dyn Kv) -> io::Result<(Image, Membership)> {
    let mut image = Image::default();
    let mut membership = Membership::default();
    let mut next = 0;
    if let Some(stored) = snapshot::load(kv)? {
        image = Arc::unwrap_or_clone(stored.snapshot);
        membership = stored.meta.last_membership.membership().clone();
        next = image.index + 1;
    }

    Log::scan_disk(kv, next, |entry| {
        image.index = entry.log_id.index();
        image.term = entry.log_id.committed_leader_id().term;
        match entry.payload {
            EntryPayload::Normal(proposal) if proposal.term == image.term => {
                for record in proposal.records.iter() {
                    image.apply(record);
                }
            }
            EntryPayload::Membership(changed) => membership = changed,
            EntryPayload::Normal(_) | EntryPayload::Blank => {}
        }
    })?;
    Ok((image, membership))
}
