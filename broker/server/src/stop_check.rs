//! A node's own view for the decision whether a node may stop.

use std::time::Duration;

use millrace_admin::quorum::NO_LEADER;
use millrace_admin::stop_check::{Cause, ClusterView, Partition, Risk, VOTER_TIMEOUT_MS};
use millrace_controller::ControllerLink;
use millrace_core::Broker;
use tokio::time::timeout;

const QUORUM_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks the active controller.
pub async fn view_of_voters(controller: &ControllerLink) -> ClusterView {
    let mut view = ClusterView::default();
    let Ok(Ok(quorum)) = timeout(QUORUM_TIMEOUT, controller.quorum()).await else {
        view.unknown_quorum = Some(Risk { cause: Cause::MissingNode, what: NO_LEADER.to_owned() });
        return view;
    };

    // The leader reports its current time as its last caught-up time.
    let now_ms = quorum.voters.iter().map(|voter| voter.last_caught_up_ms).max().unwrap_or(0);
    for voter in &quorum.voters {
        view.voters.insert(voter.id);
        if now_ms - voter.last_caught_up_ms > VOTER_TIMEOUT_MS {
            view.missing_voters.insert(voter.id);
        }
    }
    view
}

pub fn partitions(broker: &Broker) -> Vec<Partition> {
    let image = broker.image();
    let mut partitions = Vec::new();

    for topic in image.topics() {
        let min_isr = usize::try_from(broker.config.topic_config(&image, &topic.name).min_insync_replicas).ok();
        partitions.extend(topic.partitions.iter().enumerate().map(|(index, partition)| Partition {
            name: format!("{}-{index}", topic.name),
            replicas: partition.replicas.to_vec(),
            isr: partition.isr.to_vec(),
            min_isr,
        }));
    }
    partitions
}
