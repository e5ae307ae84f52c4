//! The startup sequence: open the store, find or bootstrap the quorum, and wait for a usable image.

use std::sync::Arc;

use futures::future::BoxFuture;
use millrace_kv::{Kv, KvStore, StoreError};
use millrace_metadata::Record;
use millrace_metadata::features::unknown_level;
use millrace_state::{Rollback, bootstrap, bootstrap_users};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use crate::backup::import_metadata;
use crate::controller::Controller;
use crate::controller::storage::{Opened, open};
use crate::controller::tasks::{listen, registration};
use crate::error::StartError;
use crate::options::ControllerOptions;
use crate::quorum::bootstrap::bootstrap_quorum;
use crate::quorum::damaged_log::{can_refetch, open_checked, rename_log, set_aside};
use crate::quorum::first_leader::{StartMode, propose_initial_records, single_voter, start_quorum, wait_until_ready};
use crate::quorum::identify::{Address, addresses, identify_all};
use crate::quorum::identity::Identity;
use crate::quorum::moved_copy::moved_voter;
use crate::quorum::superseded::find_successor;
use crate::raft::closable_kv::ClosableKv;
use crate::raft::snapshot_trigger::RECORDS_MAX;

impl Controller {
    /// Starts the controller with its store in `options.dir`. Returns once there is a leader and the image is ready.
    ///
    /// # Errors
    /// See [`StartError`]; nothing has been changed.
    pub fn start(options: ControllerOptions) -> BoxFuture<'static, Result<Controller, StartError>> {
        Box::pin(Controller::open_and_join(options))
    }

    async fn open_and_join(mut options: ControllerOptions) -> Result<Controller, StartError> {
        if options.requires_metadata() && !options.dir.exists() {
            // Do not create the directory: the operator may want to move the metadata there.
            return Err(options.missing());
        }
        let mut kv = match open_store(&options).await? {
            Err(damage @ StoreError::Corrupt { .. }) if can_refetch(&options) => {
                set_aside(&options, own_listener(&options)?, &damage.into()).await?;
                open_store(&options).await??
            }
            opened => opened?,
        };

        if let Some(successor) = find_successor(&kv, &options).await {
            drop(kv);
            let kept = rename_log(&options, "superseded")?;
            tracing::warn!(
                "controller {successor} belongs to a recovered quorum, which this one now joins; its former log is kept in {}",
                kept.display()
            );
            kv = open_store(&options).await??;
        }

        let kv: Arc<dyn Kv> = Arc::new(kv);
        if let Some(voter) = moved_voter(Arc::clone(&kv), &options).await? {
            tracing::info!(host = %voter.host, port = voter.port, "the metadata log is a copy from another address");
            options.voters.push(voter);
        }

        Controller::start_on(kv, options, RECORDS_MAX).await
    }

    /// As [`Controller::start`], with an open store.
    pub(crate) async fn start_on(
        kv: Arc<dyn Kv>,
        mut options: ControllerOptions,
        snapshot_after: usize,
    ) -> Result<Controller, StartError> {
        let mut restored = options.restored.as_deref().map(import_metadata).transpose()?;
        if let Some([Record::ClusterId { id }, ..]) = restored.as_deref() {
            options.cluster_id.get_or_insert_with(|| id.clone());
        }

        let for_open = options.clone();
        let closable = ClosableKv::new(kv);
        let kv: Arc<dyn Kv> = closable.clone();
        let store = Arc::clone(&kv);
        let opened = tokio::task::spawn_blocking(move || open(kv, &for_open, snapshot_after)).await;
        let mut opened = opened.map_err(|e| StartError::Raft(e.to_string()))??;
        let mode = discover_quorum(&store, &options, &mut opened).await?;
        let others = if options.is_standalone() { Vec::new() } else { addresses(&options) };
        let rollback = Rollback::new(&opened.identity.cluster_id, (options.clock)());
        for record in restored.iter_mut().flatten() {
            rollback.skip(record);
        }
        if let Some(records) = &restored {
            tokio::time::sleep(rollback.delay(records)).await;
        }

        let first = restored.unwrap_or_else(|| initial_records(&opened.identity, &options));
        let (controller, fatal_error) = Controller::assemble(opened, options, closable).await?;

        match controller.await_ready(mode, &others, first, fatal_error).await {
            Ok(()) => Ok(controller),
            Err(error) => {
                controller.shutdown().await;
                Err(error)
            }
        }
    }

    async fn await_ready(
        &self,
        mode: StartMode,
        others: &[Address],
        first: Vec<Record>,
        fatal_error: oneshot::Receiver<StartError>,
    ) -> Result<(), StartError> {
        let alone = start_quorum(&self.raft, mode).await?;
        if alone {
            self.check_cluster_ids(others).await?;
        }

        let proposing = propose_initial_records(self.raft.clone(), self.images.clone(), first);
        tokio::select! {
            // Only an error of `proposing` matters: readiness already implies that the initial records are applied.
            done = wait_until_ready(&self.raft, &self.images, &self.activity, alone) => done?,
            Err(error) = proposing => return Err(StartError::Raft(error.to_string())),
            Ok(error) = fatal_error => return Err(error),
        }

        let image = Arc::clone(&self.images.borrow());
        if let Some(newer) = unknown_level(self.features, &image.features) {
            return Err(newer.into());
        }

        let found = image.cluster_id.to_string();
        if found == self.identity.cluster_id {
            return Ok(());
        }

        let wanted = self.identity.cluster_id.clone();
        Err(StartError::WrongCluster { dir: "the quorum".to_owned(), found, wanted })
    }

    /// Fails if this node is the only voter while its configured peers belong to another cluster.
    async fn check_cluster_ids(&self, others: &[Address]) -> Result<(), StartError> {
        let round = identify_all(&self.active.dialer, others).await;
        let foreign = round.iter().filter_map(|(address, info)| Some((address, info.as_ref().ok()?)));
        let mut foreign =
            foreign.filter(|(_, info)| !info.cluster_id.is_empty() && info.cluster_id != self.identity.cluster_id);

        match foreign.next() {
            Some((address, info)) => Err(StartError::WrongCluster {
                dir: format!("controller {address}"),
                found: info.cluster_id.clone(),
                wanted: self.identity.cluster_id.clone(),
            }),
            None => Ok(()),
        }
    }
}

/// The outer error is a failure of the blocking task.
async fn open_store(options: &ControllerOptions) -> Result<Result<KvStore, StoreError>, StartError> {
    let options = options.clone();
    let opened = tokio::task::spawn_blocking(move || open_checked(&options)).await;
    opened.map_err(|e| StartError::Raft(e.to_string()))
}

/// Bootstraps or discovers the quorum if this controller has none yet. The cluster id is known on return.
async fn discover_quorum(
    kv: &Arc<dyn Kv>,
    options: &ControllerOptions,
    opened: &mut Opened,
) -> Result<StartMode, StartError> {
    let identity = &mut opened.identity;
    if !opened.log.is_pristine() {
        return Ok(StartMode::Join);
    }
    if options.requires_metadata() {
        return Err(options.missing());
    }

    if !options.voters.is_empty() && !options.voters.iter().any(|v| v.node_id == options.node_id) {
        return Err(StartError::NotAVoter { node: options.node_id });
    }
    if options.is_standalone() {
        let address = options.voters.first().map(|v| (v.host.clone(), v.port)).or_else(|| options.advertised.clone());
        return Ok(StartMode::Initialize(single_voter(identity, address)));
    }

    let result = bootstrap_quorum(kv, options, identity, own_listener(options)?).await?;
    identity.cluster_id = result.cluster_id;
    Ok(result.members.map_or(StartMode::Join, StartMode::Initialize))
}

fn own_listener(options: &ControllerOptions) -> Result<Option<TcpListener>, StartError> {
    let listener = options.listener.as_ref().map(|listener| listen(listener)).transpose();
    listener.map_err(|error| StartError::Raft(error.to_string()))
}

fn initial_records(identity: &Identity, options: &ControllerOptions) -> Vec<Record> {
    let features = options.defaults.features;
    let mut records = bootstrap(&identity.cluster_id, features, Some(registration(identity, features)));
    records.extend(bootstrap_users(&options.first_users, rand_09::random()));
    records
}
