//! Tracks whether this broker is still copying the replicas of a replaced directory.
//!
//! Without a leader, the metadata does not tell such a replica from one that only stopped early. A mark in the data
//! directories keeps that knowledge across restarts.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use millrace_metadata::{DirId, Image, NodeId, PartitionImage};
use millrace_replica::DirSetup;
use tokio::sync::watch;

/// An empty file.
const MARK: &str = ".rebuilding";

pub struct Rebuild {
    node: NodeId,
    marks: Vec<PathBuf>,
    is_running: AtomicBool,
}

impl Rebuild {
    /// Call this before registering, so that a start after a crash comes to the same result. Blocks on the disks.
    pub fn detect(dirs: &[DirSetup], image: &Image, node: NodeId) -> Arc<Rebuild> {
        let online = dirs.iter().filter(|dir| dir.store.is_ok());
        let marks: Vec<PathBuf> = online.clone().map(|dir| dir.path.join(MARK)).collect();
        let present: BTreeSet<&DirId> = online.map(|dir| &dir.id).collect();
        let registered: BTreeSet<&DirId> = image.broker(node).into_iter().flat_map(|broker| &broker.dirs).collect();

        let is_replaced = present != registered && replicated(image, node).next().is_some();
        if is_replaced {
            for mark in &marks {
                if let Err(error) = millrace_files::replace(mark, "") {
                    tracing::warn!(%error, "failed to write {}", mark.display());
                }
            }
        }

        let is_running = is_replaced || marks.iter().any(|mark| mark.exists());
        Arc::new(Rebuild { node, marks, is_running: AtomicBool::new(is_running) })
    }

    pub fn is_running(&self, image: &Image) -> bool {
        self.is_running.load(Ordering::Relaxed) && outside_isr(image, self.node).next().is_some()
    }

    /// Ends the rebuild once all replicas are in sync. The images must include this run's registration.
    pub async fn finish(self: Arc<Self>, mut images: watch::Receiver<Arc<Image>>) {
        let has_ended = images.wait_for(|image| !self.is_running(image)).await.is_ok();
        if has_ended && self.is_running.swap(false, Ordering::Relaxed) {
            for mark in &self.marks {
                // A mark that stays only makes the next start wait for the ISR.
                drop(tokio::task::block_in_place(|| std::fs::remove_file(mark)));
            }
        }
    }
}

/// The partitions whose replica on `node` should be in sync, but is not.
pub fn outside_isr(image: &Image, node: NodeId) -> impl Iterator<Item = &PartitionImage> {
    replicated(image, node).filter(move |partition| !partition.isr.contains(&node))
}

/// A replica being added was never in sync, and a single one has nothing to copy.
fn replicated(image: &Image, node: NodeId) -> impl Iterator<Item = &PartitionImage> {
    image.topics_by_id().flat_map(|topic| &topic.partitions).filter(move |partition| {
        partition.replicas.len() > 1 && partition.replicas.contains(&node) && !partition.adding.contains(&node)
    })
}
