//! A node's own view for the decision whether a node may stop.

use std::time::Duration;

use futures::future::join_all;
use millrace_admin::quorum::NO_LEADER;
use millrace_admin::stop_check::{Cause, ClusterView, Partition, Risk, Unreachable, VOTER_TIMEOUT_MS};
use millrace_config::LiveConfig;
use millrace_controller::ControllerLink;
use millrace_core::Broker;
use millrace_core::broker::PEER_TIMEOUT;
use millrace_metadata::{Image, NodeId};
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

/// The brokers that this one's peers cannot connect to. A peer that does not respond reports none.
pub async fn unreachable_brokers(broker: &Broker) -> Vec<Unreachable> {
    let peers = peers(broker);
    let requests = peers.iter().map(|peer| timeout(PEER_TIMEOUT * 2, broker.ask_peer(*peer, peers.clone())));

    let mut unreachable = Vec::new();
    for response in join_all(requests).await {
        if let Ok(Ok(Some(report))) = response {
            unreachable.extend(report.unreachable.iter().map(|node| Unreachable { node: *node, from: report.broker }));
        }
    }
    unreachable
}

pub fn peers(broker: &Broker) -> Vec<NodeId> {
    broker.image().live_brokers().map(|peer| peer.id).filter(|id| *id != broker.node_id).collect()
}

pub fn partitions(image: &Image, config: &LiveConfig) -> Vec<Partition> {
    let mut partitions = Vec::new();

    for topic in image.topics() {
        let min_isr = usize::try_from(config.topic_config(image, &topic.name).min_insync_replicas).ok();
        partitions.extend(topic.partitions.iter().enumerate().map(|(index, partition)| Partition {
            name: format!("{}-{index}", topic.name),
            replicas: partition.replicas.to_vec(),
            isr: partition.isr.to_vec(),
            min_isr,
        }));
    }
    partitions
}
