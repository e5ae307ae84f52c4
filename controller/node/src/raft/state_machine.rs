//! The Raft state machine, which applies committed entries to the image. The image lives in memory and is restored from
//! the snapshot and the log.

use std::io;
use std::sync::Arc;

use futures::{Stream, StreamExt};
use millrace_kv::Kv;
use millrace_metadata::Image;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::raft::recent_entries::{AppliedEntry, RecentEntries};
use crate::raft::snapshot_trigger::SnapshotTrigger;
use crate::raft::{Applied, LogId, Proposal, Snapshot, SnapshotMeta, StoredMembership, Types, snapshot};

/// Where the state machine publishes images, applied entries and record counts.
#[derive(Clone)]
pub struct Outputs {
    pub images: watch::Sender<Arc<Image>>,
    pub snapshot_trigger: Arc<SnapshotTrigger>,
    pub recent_entries: Arc<RecentEntries>,
}

/// Applies entries in order.
pub struct StateMachine {
    kv: Arc<dyn Kv>,
    outputs: Outputs,
    image: Image,
    applied: Option<LogId>,
    membership: StoredMembership,
    current: Arc<Mutex<Option<Snapshot>>>,
    /// Held while a snapshot is written.
    storing: Arc<Mutex<()>>,
}

impl StateMachine {
    /// Starts from the snapshot in the store, if there is one. Blocks on the disk.
    pub fn open(kv: Arc<dyn Kv>, outputs: Outputs) -> io::Result<StateMachine> {
        let current = snapshot::load(&*kv)?;
        let mut machine = StateMachine {
            kv,
            outputs,
            image: Image::default(),
            applied: None,
            membership: StoredMembership::default(),
            current: Arc::default(),
            storing: Arc::default(),
        };

        if let Some(snapshot) = current {
            machine.restore(snapshot);
        }
        Ok(machine)
    }

    fn restore(&mut self, snapshot: Snapshot) {
        self.image = (*snapshot.snapshot).clone();
        self.applied = snapshot.meta.last_log_id;
        self.membership = snapshot.meta.last_membership.clone();
        self.outputs.recent_entries.clear();
        self.outputs.images.send_replace(Arc::clone(&snapshot.snapshot));
        *self.current.lock() = Some(snapshot);
    }

    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() }
    }

    /// Returns false, and applies nothing, if the proposal was decided in another term.
    fn apply_proposal(&mut self, proposal: &Proposal) -> bool {
        if proposal.term != self.image.term {
            return false;
        }
        for record in proposal.records.iter() {
            self.image.apply(record);
        }
        self.outputs.snapshot_trigger.add(proposal.records.len(), &self.image);
        true
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = Arc<Image>;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        let mut responses = Vec::new();
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            self.applied = Some(entry.log_id);
            self.image.index = entry.log_id.index();
            self.image.term = entry.log_id.committed_leader_id().term;

            let mut records = Arc::from([]);
            let applied = match &entry.payload {
                EntryPayload::Blank => true,
                EntryPayload::Normal(proposal) => {
                    let applied = self.apply_proposal(proposal);
                    if applied {
                        records = Arc::clone(&proposal.records);
                    }
                    applied
                }
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                    true
                }
            };

            self.outputs.recent_entries.push(AppliedEntry { index: self.image.index, term: self.image.term, records });
            responses.extend(responder.map(|responder| (responder, applied)));
        }

        // Publish the image first, so that a caller that gets a response finds its change there.
        self.outputs.images.send_replace(Arc::new(self.image.clone()));
        for (responder, applied) in responses {
            responder.send(Applied(applied));
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.outputs.snapshot_trigger.reset();
        let snapshot = Snapshot { meta: self.meta(), snapshot: Arc::new(self.image.clone()) };
        let kv = Arc::clone(&self.kv);
        let storing = Arc::clone(&self.storing);
        Builder { kv, storing, snapshot, current: Arc::clone(&self.current) }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, image: Arc<Image>) -> Result<(), io::Error> {
        let snapshot = Snapshot { meta: meta.clone(), snapshot: image };
        store(Arc::clone(&self.kv), Arc::clone(&self.storing), snapshot.clone()).await?;
        self.restore(snapshot);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        Ok(self.current.lock().clone())
    }
}

async fn store(kv: Arc<dyn Kv>, storing: Arc<Mutex<()>>, snapshot: Snapshot) -> io::Result<()> {
    let stored = tokio::task::spawn_blocking(move || {
        let _storing = storing.lock();
        snapshot::store(&*kv, &snapshot)
    });
    stored.await.map_err(io::Error::other)?
}

/// Writes one snapshot while the state machine keeps applying entries.
pub struct Builder {
    kv: Arc<dyn Kv>,
    storing: Arc<Mutex<()>>,
    snapshot: Snapshot,
    current: Arc<Mutex<Option<Snapshot>>>,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = Arc<Image>;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        store(Arc::clone(&self.kv), Arc::clone(&self.storing), self.snapshot.clone()).await?;
        let mut current = self.current.lock();
        // The leader may have installed a newer snapshot while this one was being stored.
        let has_newer = current.as_ref().is_some_and(|c| c.meta.last_log_id > self.snapshot.meta.last_log_id);
        if !has_newer {
            *current = Some(self.snapshot.clone());
        }
        Ok(self.snapshot.clone())
    }
}
