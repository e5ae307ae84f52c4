//! Streams the metadata to watchers: a full image at first and whenever the watcher is too far behind, then each applied
//! entry, and the current leader. Any controller serves watches; a watcher that is ahead waits for it to catch up.

use std::sync::Arc;

use millrace_metadata::Image;
use millrace_rpc::pb::watch_event::Kind;
use millrace_rpc::{pb, records_to_pb};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tonic::Status;

use crate::quorum::leader_info::LeaderInfo;
use crate::raft::recent_entries::{AppliedEntry, Next, RecentEntries};
use crate::raft::{RaftId, snapshot};
use crate::transport::rpc::KEEPALIVE;

/// Concurrent watches per controller.
pub const WATCHERS_MAX: usize = 1024;
/// Events queued per watcher; the rest stay in the shared window.
const QUEUE: usize = 4;

pub type Events = mpsc::Receiver<Result<pb::WatchEvent, Status>>;

/// Serves `Controller.Watch`.
#[derive(Clone)]
pub struct WatchServer {
    pub cluster: Arc<str>,
    pub recent_entries: Arc<RecentEntries>,
    pub images: watch::Receiver<Arc<Image>>,
    pub leader_info: watch::Receiver<LeaderInfo>,
    /// Closes when the controller stops.
    pub stopping: watch::Receiver<()>,
    pub permits: Arc<Semaphore>,
    pub me: RaftId,
}

/// The watch has ended, from either side.
struct Closed;

impl WatchServer {
    /// Starts a watch after the request's index.
    pub fn subscribe(&self, request: &pb::WatchRequest) -> Result<Events, Status> {
        let permit = Arc::clone(&self.permits).try_acquire_owned();
        let permit = permit.map_err(|_| Status::resource_exhausted("too many metadata watches on this controller"))?;
        let (out, events) = mpsc::channel(QUEUE);
        let subscription = Subscription {
            server: self.clone(),
            out,
            index: request.index,
            term: request.term,
            needs_image: true,
            _permit: permit,
        };
        tokio::spawn(subscription.run());
        Ok(events)
    }
}

struct Subscription {
    server: WatchServer,
    out: mpsc::Sender<Result<pb::WatchEvent, Status>>,
    /// The last entry that the watcher has.
    index: u64,
    term: u64,
    /// After a rollback, the watcher's image may be of another history with the same indexes and terms.
    needs_image: bool,
    _permit: OwnedSemaphorePermit,
}

impl Subscription {
    async fn run(mut self) {
        let cluster = pb::ClusterId { id: self.server.cluster.to_string() };
        let sent = self.send(Kind::Cluster(cluster)).await;
        if sent.is_ok() {
            // Send the leader first, even though it has not changed.
            self.server.leader_info.mark_changed();
            while self.step().await.is_ok() {}
        }
    }

    async fn send(&self, kind: Kind) -> Result<(), Closed> {
        self.out.send(Ok(pb::WatchEvent { kind: Some(kind) })).await.map_err(|_| Closed)
    }

    async fn send_leader_info(&mut self) -> Result<(), Closed> {
        let image = self.server.images.borrow().clone();
        let info = self.server.leader_info.borrow_and_update().to_pb(&image);
        self.send(Kind::LeaderInfo(info)).await
    }

    /// Sends pending events, or waits for some.
    async fn step(&mut self) -> Result<(), Closed> {
        if self.server.leader_info.has_changed().map_err(|_| Closed)? {
            self.send_leader_info().await?;
        }

        let image = self.server.images.borrow_and_update().clone();
        let next = match self.server.recent_entries.after(self.index, self.term) {
            Next::Entries(_) if self.needs_image => Next::TooFarBehind,
            // Any other controller may be the one with the abandoned history.
            Next::Diverged if self.server.leader_info.borrow().leader == Some(self.server.me) => Next::TooFarBehind,
            next => next,
        };
        match next {
            Next::Entries(entries) if !entries.is_empty() => {
                for entry in entries {
                    self.send_entry(&entry).await?;
                }
                return Ok(());
            }
            Next::TooFarBehind if image.index > self.index => return self.send_image(&image).await,
            Next::Entries(_) | Next::TooFarBehind => {}
            Next::Diverged => {
                let why = format!("entry {} of term {} is not in this cluster's history", self.index, self.term);
                drop(self.out.send(Err(Status::failed_precondition(why))).await);
                return Err(Closed);
            }
        }

        let server = &mut self.server;
        let quiet = tokio::select! {
            changed = server.images.changed() => changed.map(|()| false).map_err(|_| Closed)?,
            changed = server.leader_info.changed() => {
                changed.map_err(|_| Closed)?;
                true
            }
            () = tokio::time::sleep(KEEPALIVE) => true,
            _ = server.stopping.changed() => return Err(Closed),
            () = self.out.closed() => return Err(Closed),
        };

        if quiet { self.send_leader_info().await } else { Ok(()) }
    }

    async fn send_entry(&mut self, entry: &AppliedEntry) -> Result<(), Closed> {
        self.index = entry.index;
        self.term = entry.term;
        let records = records_to_pb(entry.records.iter());
        self.send(Kind::Entry(pb::AppliedEntry { index: entry.index, term: entry.term, records })).await
    }

    async fn send_image(&mut self, image: &Image) -> Result<(), Closed> {
        self.send(Kind::Image(pb::ImageHead { index: image.index, term: image.term })).await?;
        for records in snapshot::chunks(image) {
            self.send(Kind::Chunk(pb::Records { records })).await?;
        }
        self.index = image.index;
        self.term = image.term;
        self.needs_image = false;
        self.send(Kind::ImageEnd(pb::Blank {})).await
    }
}
