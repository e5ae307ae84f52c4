//! Replicates the metadata to a broker without a local controller. The broker watches one controller, and switches to
//! another when that one fails or lags.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt;
use millrace_metadata::Image;
use millrace_metadata::features::{Feature, UnknownLevel, unknown_level};
use millrace_rpc::pb::controller_client::ControllerClient;
use millrace_rpc::pb::watch_event::Kind;
use millrace_rpc::{DecodeError, levels_from_pb, pb, records_from_pb};
use millrace_tasks::critical;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status, Streaming};

use crate::client::active_controller::ActiveController;
use crate::error::StartError;
use crate::quorum::leader_info::LeaderInfo;
use crate::raft::snapshot;
use crate::transport::dialer::Dialer;
use crate::transport::rpc::{CLUSTER_KEY, KEEPALIVE, MESSAGE_MAX, reason};

/// Timeout for opening a watch.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
/// Silence after which the broker switches controllers.
const SILENCE_TIMEOUT: Duration = KEEPALIVE.saturating_mul(3);
/// How long a controller may lag behind the active one before the broker switches.
const LAG_MAX: Duration = Duration::from_secs(2);
/// Backoff after every controller has failed.
const ROUND_BACKOFF: Duration = Duration::from_millis(100);
/// Interval between the log lines that name the unreachable controllers.
const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// Events applied before the image is published.
const BATCH: usize = 256;

/// The settings of a broker's connection to remote controllers.
#[derive(Debug, Clone)]
pub struct RemoteOptions {
    /// Host and port of some or all controllers.
    pub servers: Vec<(String, u16)>,
    /// The expected cluster id, if known.
    pub cluster_id: Option<String>,
    /// The features that this binary supports.
    pub features: &'static [Feature],
    pub dialer: Dialer,
}

/// A connection to a remote quorum.
pub struct Remote {
    pub active: ActiveController,
    pub cluster_id: String,
    task: JoinHandle<()>,
}

/// Why a watch ended.
#[derive(Debug, thiserror::Error)]
enum WatchEnd {
    #[error("{0}")]
    Failed(String),
    #[error("no response")]
    TimedOut,
    #[error("behind the active controller")]
    Lagging,
    #[error("it sent an invalid event: {0}")]
    Malformed(#[from] DecodeError),
    #[error("it belongs to cluster {0}")]
    WrongCluster(String),
    #[error("its cluster runs at {}={}", .0.name, .0.level)]
    TooNew(UnknownLevel),
}

impl From<Status> for WatchEnd {
    fn from(status: Status) -> Self {
        WatchEnd::Failed(reason(&status))
    }
}

impl Remote {
    /// Starts following the metadata and returns once there is an image. Waits without a timeout.
    ///
    /// # Errors
    /// [`StartError::WrongCluster`] if the controllers belong to another cluster; [`StartError::TooNew`] if this binary
    /// does not support the cluster's feature levels.
    pub async fn connect(options: RemoteOptions) -> Result<Remote, StartError> {
        let (images, mut image_receiver) = watch::channel(Arc::new(Image::default()));
        let (leader_view, leader_info) = watch::channel(LeaderInfo::default());
        let leader_index = Arc::new(AtomicU64::new(0));
        let (fatal_error, fatal_errors) = oneshot::channel();
        let dialer = options.dialer.clone();

        let follower = Follower {
            options,
            image: Image::default(),
            images,
            leader_view,
            leader_index: Arc::clone(&leader_index),
            fatal_error: Some(fatal_error),
            next: 0,
            last_logged: Instant::now(),
        };

        let task = tokio::spawn(critical("metadata-follower", follower.run()));
        let ready = image_receiver.wait_for(|image| !image.cluster_id.is_empty());
        let error = tokio::select! {
            error = fatal_errors => error.ok(),
            // The follower task owns the sender, so this cannot fail.
            ready = ready => { drop(ready); None }
        };
        if let Some(error) = error {
            task.abort();
            return Err(error);
        }

        let cluster_id = image_receiver.borrow().cluster_id.to_string();
        let active = ActiveController::new(
            Arc::from(cluster_id.as_str()),
            dialer,
            leader_info,
            image_receiver,
            None,
            leader_index,
        );
        Ok(Remote { active, cluster_id, task })
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Follower {
    options: RemoteOptions,
    /// The working image; ahead of the published one only within a batch.
    image: Image,
    images: watch::Sender<Arc<Image>>,
    leader_view: watch::Sender<LeaderInfo>,
    leader_index: Arc<AtomicU64>,
    /// Fails `connect` when this node can never get an image.
    fatal_error: Option<oneshot::Sender<StartError>>,
    /// Round-robin position in `servers()`.
    next: usize,
    last_logged: Instant,
}

impl Follower {
    async fn run(mut self) {
        let mut failures: Vec<String> = Vec::new();
        loop {
            let servers = self.servers();
            let (host, port) = servers[self.next % servers.len()].clone();
            let before = self.image.index;
            let (Ok(cause) | Err(cause)) = self.follow(&host, port).await;
            self.next = self.next.wrapping_add(1);
            if self.image.index > before {
                tracing::info!(host, port, %cause, "switching to another controller for metadata");
                failures.clear();
                self.last_logged = Instant::now();
                continue;
            }

            if let Some(error) = self.to_fatal_error(&cause)
                && let Some(fatal_error) = self.fatal_error.take()
            {
                // There is no receiver once `connect` has returned.
                fatal_error.send(error).ok();
            }

            failures.push(format!("{host}:{port} ({cause})"));
            if failures.len() >= servers.len() {
                self.log_failures(&failures);
                failures.clear();
                tokio::time::sleep(ROUND_BACKOFF).await;
            }
        }
    }

    fn to_fatal_error(&self, cause: &WatchEnd) -> Option<StartError> {
        match cause {
            WatchEnd::WrongCluster(found) => Some(StartError::WrongCluster {
                dir: "the controllers".to_owned(),
                found: found.clone(),
                wanted: self.options.cluster_id.clone().unwrap_or_default(),
            }),
            WatchEnd::TooNew(newer) => Some(newer.clone().into()),
            WatchEnd::Failed(_) | WatchEnd::TimedOut | WatchEnd::Lagging | WatchEnd::Malformed(_) => None,
        }
    }

    fn log_failures(&mut self, failures: &[String]) {
        if self.last_logged.elapsed() >= LOG_INTERVAL {
            self.last_logged = Instant::now();
            tracing::info!("waiting for a controller: {}", failures.join(", "));
        }
    }

    /// The configured controllers, and those learned from the quorum.
    fn servers(&self) -> Vec<(String, u16)> {
        let mut servers = self.options.servers.clone();
        for peer in self.leader_view.borrow().nodes.values() {
            let server = (peer.host.clone(), peer.port);
            if peer.port != 0 && !servers.contains(&server) {
                servers.push(server);
            }
        }
        servers
    }

    async fn open(&self, host: &str, port: u16) -> Result<Streaming<pb::WatchEvent>, WatchEnd> {
        let channel =
            self.options.dialer.channel(host, port).ok_or_else(|| WatchEnd::Failed("invalid address".to_owned()))?;
        let mut client = ControllerClient::new(channel).max_decoding_message_size(MESSAGE_MAX);
        let mut request = Request::new(pb::WatchRequest { index: self.image.index, term: self.image.term });
        let known = Some(&*self.image.cluster_id).filter(|id| !id.is_empty()).or(self.options.cluster_id.as_deref());
        if let Some(cluster) = known.and_then(|id| MetadataValue::try_from(id).ok()) {
            request.metadata_mut().insert(CLUSTER_KEY, cluster);
        }
        let opened = tokio::time::timeout(OPEN_TIMEOUT, client.watch(request)).await;
        Ok(opened.map_err(|_| WatchEnd::TimedOut)??.into_inner())
    }

    /// Follows one controller until the watch ends.
    async fn follow(&mut self, host: &str, port: u16) -> Result<WatchEnd, WatchEnd> {
        let mut events = self.open(host, port).await?;
        let mut pending_image: Option<Image> = None;
        let mut behind_since: Option<Instant> = None;
        loop {
            let received =
                tokio::time::timeout(SILENCE_TIMEOUT, events.message()).await.map_err(|_| WatchEnd::TimedOut)?;
            let mut next = received?;
            for _ in 0..BATCH {
                let event = next.take().ok_or_else(|| WatchEnd::Failed("it stopped".to_owned()))?;
                self.apply_event(event, &mut pending_image)?;
                match events.message().now_or_never() {
                    Some(event) => next = event?,
                    None => break,
                }
            }

            // The last iteration may have fetched an event that it did not apply.
            if let Some(event) = next {
                self.apply_event(event, &mut pending_image)?;
            }
            self.publish();
            if self.image.index >= self.leader_index.load(Ordering::Relaxed) {
                behind_since = None;
            } else if behind_since.get_or_insert_with(Instant::now).elapsed() > LAG_MAX {
                return Ok(WatchEnd::Lagging);
            }
        }
    }

    fn apply_event(&mut self, event: pb::WatchEvent, pending_image: &mut Option<Image>) -> Result<(), WatchEnd> {
        match event.kind.ok_or(DecodeError::Unknown("event"))? {
            Kind::Cluster(cluster) => {
                let ours = Some(&*self.image.cluster_id).filter(|id| !id.is_empty());
                match ours.or(self.options.cluster_id.as_deref()) {
                    Some(ours) if ours != cluster.id => return Err(WatchEnd::WrongCluster(cluster.id)),
                    _ => {}
                }
            }
            Kind::LeaderInfo(mut leader_view) => {
                let levels = levels_from_pb(std::mem::take(&mut leader_view.levels))?;
                if let Some(newer) = unknown_level(self.options.features, &levels) {
                    return Err(WatchEnd::TooNew(newer));
                }
                let leader_view = LeaderInfo::from_pb(leader_view)?;
                self.leader_view.send_if_modified(|known| known.merge(leader_view));
            }
            Kind::Entry(entry) => {
                // Skip entries that are already applied; the stream has no gaps.
                if entry.index <= self.image.index {
                    return Ok(());
                }
                let records = records_from_pb(entry.records)?;
                self.image.index = entry.index;
                self.image.term = entry.term;
                for record in records.iter() {
                    self.image.apply(record);
                }
            }
            Kind::Image(head) => *pending_image = Some(Image::at(head.index, head.term)),
            Kind::Chunk(chunk) => {
                let image = pending_image.as_mut().ok_or(DecodeError::Unknown("image header"))?;
                snapshot::apply(image, chunk.records).map_err(|e| WatchEnd::Failed(e.to_string()))?;
            }
            Kind::ImageEnd(pb::Blank {}) => {
                let image = pending_image.take().ok_or(DecodeError::Unknown("image header"))?;
                if image.index > self.image.index {
                    self.image = image;
                }
            }
        }

        Ok(())
    }

    fn publish(&self) {
        if self.image.index > self.images.borrow().index {
            self.images.send_replace(Arc::new(self.image.clone()));
        }
    }
}
