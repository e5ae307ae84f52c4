//! Replaces a damaged metadata log with an empty one, once the other controllers are known to have a leader.

use std::path::PathBuf;
use std::time::Duration;

use millrace_kv::{KvStore, StoreError};
use millrace_metadata::DirId;
use millrace_metadata::features::ranges;
use millrace_rpc::pb::quorum_server::Quorum as QuorumService;
use millrace_rpc::{pb, ranges_to_pb};
use tokio::net::TcpListener;
use tonic::{Request, Response, Status};

use crate::error::StartError;
use crate::options::ControllerOptions;
use crate::quorum::bootstrap::serve_until_dropped;
use crate::quorum::identify::{Address, IdentifyError, PeerInfo, addresses, identify_all, missing};
use crate::quorum::{divergence, identity};
use crate::raft::log::commit_mark::CommitMark;
use crate::raft::log::stored_range;
use crate::transport::rpc::PROTOCOL;

const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// Polling rounds between two log lines.
const LOG_EVERY: u32 = 20;
const DAMAGED: &str = "its metadata log is damaged";

/// With fewer than three controllers the others cannot elect a leader.
pub fn can_refetch(options: &ControllerOptions) -> bool {
    addresses(options).len() >= 3
}

/// Opens the store. An older copy counts as damage: its vote could elect a leader that lacks committed entries.
pub fn open_checked(options: &ControllerOptions) -> Result<KvStore, StoreError> {
    let kv = KvStore::open(options.dir.clone())?;
    // Opening the log reports any error of these reads.
    let identity = if can_refetch(options) { identity::load(&kv, options).ok().flatten() } else { None };
    if identity.as_ref().is_some_and(|identity| divergence::is_marked(&options.dir, identity.dir)) {
        let what = "it has committed entries that the quorum has lost".to_owned();
        return Err(StoreError::Corrupt { path: options.dir.display().to_string(), what });
    }

    if let Some(committed) = identity.and_then(|identity| CommitMark::read(&options.dir, identity.dir))
        && let Ok(last) = stored_range(&kv).map(|(_, last)| last.map_or(0, |id| id.index()))
        && last < committed
    {
        let what = format!(
            "it is an older copy that ends at index {last}, but {committed} was committed; start the controllers with the newest logs. Deleting {} accepts the copy, and can lose metadata",
            CommitMark::path(&options.dir).display()
        );
        return Err(StoreError::Corrupt { path: options.dir.display().to_string(), what });
    }

    Ok(kv)
}

/// Waits for a quorum that works without this controller, then renames the metadata directory. The controller restarts
/// with a new directory id, so it cannot vote before it has caught up.
pub async fn set_aside(
    options: &ControllerOptions,
    listener: Option<TcpListener>,
    damage: &StartError,
) -> Result<(), StartError> {
    let _serving = serve_until_dropped(WithoutLog::new(options), options, listener);
    let dialer = options.address_book().dialer;
    let mut others = addresses(options);
    others.retain(|address| address.node != Some(options.node_id));
    let mut logged = String::new();
    for round in 0.. {
        let peers = identify_all(&dialer, &others).await;
        let mut info = peers.iter().flat_map(|(_, info)| info);
        // A restarted controller remembers an old leader; only the leader itself knows that it leads.
        if info.any(|info| info.leader == Some(info.id()) && options.cluster_id.as_ref() == Some(&info.cluster_id)) {
            break;
        }
        let remedy = remedy(&peers);
        if round % LOG_EVERY == 0 || remedy != logged {
            tracing::error!("{damage}. Waiting for the other controllers to elect a leader{remedy}");
            logged = remedy;
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }

    let kept = rename_log(options, "damaged")?;
    tracing::error!(
        "the metadata log is damaged, so this controller fetches it again. Check the disk, and delete {}",
        kept.display()
    );
    Ok(())
}

/// Empty if another controller has a log. That one knows the voters, and names the remedy.
fn remedy(peers: &[(Address, Result<PeerInfo, IdentifyError>)]) -> String {
    let absent = missing(peers);
    if !absent.is_empty() {
        format!("; start {}", absent.join(", "))
    } else if peers.iter().flat_map(|(_, info)| info).all(|info| info.nodes.is_empty()) {
        "; none has a readable log, so put their files back or run `millrace backup restore`".to_owned()
    } else {
        String::new()
    }
}

/// Tells the other voters that this controller has no log that they could wait for.
struct WithoutLog(pb::IdentifyResponse);

impl WithoutLog {
    fn new(options: &ControllerOptions) -> WithoutLog {
        WithoutLog(pb::IdentifyResponse {
            node_id: options.node_id,
            dir: DirId::LOST.0.to_vec(),
            cluster_id: options.cluster_id.clone().unwrap_or_default(),
            // Empty controllers must not form a new cluster with this one.
            pristine: false,
            protocol: PROTOCOL,
            features: ranges_to_pb(&ranges(options.defaults.features)),
            ..pb::IdentifyResponse::default()
        })
    }
}

#[tonic::async_trait]
impl QuorumService for WithoutLog {
    async fn identify(&self, _: Request<pb::Blank>) -> Result<Response<pb::IdentifyResponse>, Status> {
        Ok(Response::new(self.0.clone()))
    }

    async fn found(&self, _: Request<pb::BootstrapRequest>) -> Result<Response<pb::Blank>, Status> {
        Err(Status::unavailable(DAMAGED))
    }

    async fn change(&self, _: Request<pb::QuorumChange>) -> Result<Response<pb::QuorumChangeReply>, Status> {
        Err(Status::unavailable(DAMAGED))
    }

    type PulseStream = futures::stream::Pending<Result<pb::Blank, Status>>;

    async fn pulse(&self, _: Request<pb::Blank>) -> Result<Response<Self::PulseStream>, Status> {
        Err(Status::unavailable(DAMAGED))
    }
}

/// Gives the metadata directory the first free extension `reason-N`, and returns its new path.
pub fn rename_log(options: &ControllerOptions, reason: &str) -> Result<PathBuf, StartError> {
    let mut names = (1..).map(|number: u32| options.dir.with_extension(format!("{reason}-{number}")));
    let kept: PathBuf = names.find(|path| !path.exists()).unwrap_or_default();
    std::fs::rename(&options.dir, &kept).map_err(|error| StartError::Unreadable {
        dir: options.dir.display().to_string(),
        what: format!("failed to rename the {reason} directory: {error}"),
    })?;
    Ok(kept)
}
