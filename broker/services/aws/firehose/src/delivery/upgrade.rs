//! Gives the offsets from before `millrace.version` 22 the leader epochs at the time of the upgrade.

use std::sync::Arc;

use millrace_client::position::Position;
use millrace_delivery::positions::Epochs;
use millrace_frontend::cluster::Cluster;
use millrace_metadata::Image;
use millrace_metadata::features::{CONFIRMED_POSITIONS, MILLRACE_VERSION};
use tokio::task::JoinSet;

use crate::documents::{Buffer, Progress};

/// Keeps the first image with that level, because a delivery's step may outlast the next election.
pub struct Upgrade(JoinSet<Option<Arc<Image>>>);

impl Upgrade {
    pub fn watch(cluster: &Cluster) -> Upgrade {
        let mut images = cluster.images();
        let mut task = JoinSet::new();

        task.spawn(async move { Some(images.wait_for(|image| has_epochs(image)).await.ok()?.clone()) });
        Upgrade(task)
    }

    /// Returns that image once.
    pub async fn take(&mut self, now: &Image) -> Option<Arc<Image>> {
        if has_epochs(now) { self.0.join_next().await?.ok()? } else { None }
    }
}

fn has_epochs(image: &Image) -> bool {
    image.level(MILLRACE_VERSION) >= CONFIRMED_POSITIONS
}

pub fn adopt_ranges<'a>(epochs: &Epochs, buffers: impl IntoIterator<Item = &'a mut Buffer>) -> bool {
    let mut is_changed = false;
    for range in buffers.into_iter().flat_map(|buffer| &mut buffer.ranges) {
        is_changed |= epochs.fill(range.partition, &mut range.epoch);
    }
    is_changed
}

pub fn adopt_progress(image: &Image, source: &Epochs, progress: &mut Progress) -> bool {
    let mut is_changed = false;
    for (partition, Position { mut epoch, .. }) in progress.positions() {
        is_changed |= source.fill(partition, &mut epoch);
        progress.epochs.set(partition, epoch);
    }

    let Some(plan) = &mut progress.plan else { return is_changed };
    if let Some(staged) = &mut plan.staged
        && let Some(topic) = staged.topic.parse().ok().and_then(|id| image.topic_by_id(&id))
    {
        is_changed |= adopt_ranges(&Epochs::at_upgrade(image, topic), &mut staged.buffers);
    }
    adopt_ranges(source, &mut plan.source) || is_changed
}
