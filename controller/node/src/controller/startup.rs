//! The startup sequence: open the store, find or bootstrap the quorum, and wait for a usable image.

use std::sync::Arc;

use millrace_metadata::Record;
use millrace_metadata::features::too_new;
use millrace_state::{bootstrap, first_users};
use millrace_store::{Kv, KvStore, StoreError};
use tokio::sync::oneshot;

use crate::backup::import_metadata;
use crate::controller::Controller;
use crate::controller::storage::{Opened, open};
use crate::controller::tasks::{listen, registration};
use crate::error::StartError;
use crate::options::ControllerOptions;
use crate::quorum::bootstrap::agree;
use crate::quorum::damaged_log::set_aside;
use crate::quorum::first_leader::{Entry, campaign, found, ready, single};
use crate::quorum::identify::{Address, addresses, identify_all};
use crate::quorum::identity::Identity;
use crate::raft::close_notifier::Lease;
use crate::raft::snapshot_trigger::RECORDS_MAX;

impl Controller {
    /// Starts the controller with its store in `options.dir`; returns when it leads and its image is ready.
    ///
    /// # Errors
    /// See [`StartError`]; nothing is changed then.
    pub async fn start(options: ControllerOptions) -> Result<Controller, StartError> {
        let dir = options.dir.clone();
        if options.must_find() && !dir.exists() {
            // Nothing is left where the metadata may be moved to.
            return Err(options.missing());
        }
        let open = async |dir| {
            tokio::task::spawn_blocking(move || KvStore::open(dir)).await.map_err(|e| StartError::Raft(e.to_string()))
        };
        let kv = match open(dir.clone()).await? {
            // With fewer than three controllers the others cannot elect a leader.
            Err(damage @ StoreError::Corrupt { .. }) if addresses(&options).len() >= 3 => {
                set_aside(&options, &damage.into()).await?;
                open(dir).await??
            }
            opened => opened?,
        };
        Controller::start_on(Arc::new(kv), options, RECORDS_MAX).await
    }

    /// As [`Controller::start`], on a store that is open already.
    pub(crate) async fn start_on(
        kv: Arc<dyn Kv>,
        mut options: ControllerOptions,
        snapshot_after: usize,
    ) -> Result<Controller, StartError> {
        let restored = options.restored.as_deref().map(import_metadata).transpose()?;
        if let Some([Record::ClusterId { id }, ..]) = restored.as_deref() {
            options.cluster_id.get_or_insert_with(|| id.clone());
        }
        let for_open = options.clone();
        let (kv, closed) = Lease::on(kv);
        let store = Arc::clone(&kv);
        let opened = tokio::task::spawn_blocking(move || open(kv, &for_open, snapshot_after)).await;
        let mut opened = opened.map_err(|e| StartError::Raft(e.to_string()))??;
        let entry = enter(&store, &options, &mut opened).await?;
        drop(store);
        let others = if options.is_alone() { Vec::new() } else { addresses(&options) };
        let first = restored.unwrap_or_else(|| first_records(&opened.identity, &options));
        let (controller, hopeless) = Controller::assemble(opened, options, closed).await?;
        match controller.form(entry, &others, first, hopeless).await {
            Ok(()) => Ok(controller),
            Err(error) => {
                controller.shutdown().await;
                Err(error)
            }
        }
    }

    async fn form(
        &self,
        entry: Entry,
        others: &[Address],
        first: Vec<Record>,
        hopeless: oneshot::Receiver<StartError>,
    ) -> Result<(), StartError> {
        let alone = campaign(&self.raft, entry).await?;
        if alone {
            self.check_alone(others).await?;
        }
        let founding = found(self.raft.clone(), self.images.clone(), first);
        tokio::select! {
            // Founding ends when the image has the first records, as it must for being ready.
            done = ready(&self.raft, &self.images, &self.contacts, alone) => done?,
            Err(error) = founding => return Err(StartError::Raft(error.to_string())),
            Ok(error) = hopeless => return Err(error),
        }
        let image = Arc::clone(&self.images.borrow());
        if let Some(newer) = too_new(self.features, &image.features) {
            return Err(newer.into());
        }
        let found = image.cluster_id.to_string();
        if found == self.identity.cluster_id {
            return Ok(());
        }
        let wanted = self.identity.cluster_id.clone();
        Err(StartError::WrongCluster { dir: "the quorum".to_owned(), found, wanted })
    }

    /// The only voter of a quorum, whose settings name others, must not take their place.
    async fn check_alone(&self, others: &[Address]) -> Result<(), StartError> {
        let round = identify_all(&self.active.dialer, others).await;
        let foreign = round.iter().filter_map(|(address, seen)| Some((address, seen.as_ref().ok()?)));
        let mut foreign =
            foreign.filter(|(_, seen)| !seen.cluster_id.is_empty() && seen.cluster_id != self.identity.cluster_id);
        match foreign.next() {
            Some((address, seen)) => Err(StartError::WrongCluster {
                dir: format!("controller {address}"),
                found: seen.cluster_id.clone(),
                wanted: self.identity.cluster_id.clone(),
            }),
            None => Ok(()),
        }
    }
}

/// Finds the others if this controller has no quorum yet; its cluster id is known on return.
async fn enter(kv: &Arc<dyn Kv>, options: &ControllerOptions, opened: &mut Opened) -> Result<Entry, StartError> {
    let identity = &mut opened.identity;
    if !opened.log.is_pristine() {
        return Ok(Entry::Wait);
    }
    if options.must_find() {
        return Err(options.missing());
    }
    let named = |v: &crate::options::VoterAddress| v.node_id == options.node_id;
    if !options.voters.is_empty() && !options.voters.iter().any(named) {
        return Err(StartError::NotAVoter { node: options.node_id });
    }
    if options.is_alone() {
        let place = options.voters.first().map(|v| (v.host.clone(), v.port)).or_else(|| options.advertised.clone());
        return Ok(Entry::Begin(single(identity, place)));
    }
    let listener = options.listener.as_ref().map(|l| listen(l)).transpose();
    let listener = listener.map_err(|e| StartError::Raft(e.to_string()))?;
    let agreed = agree(kv, options, identity, listener).await?;
    identity.cluster_id = agreed.cluster_id;
    Ok(agreed.members.map_or(Entry::Wait, Entry::Begin))
}

/// The records that a new cluster begins with.
fn first_records(identity: &Identity, options: &ControllerOptions) -> Vec<Record> {
    let features = options.defaults.features;
    let mut records = bootstrap(&identity.cluster_id, features, Some(registration(identity, features)));
    records.extend(first_users(&options.first_users, rand::random()));
    records
}
