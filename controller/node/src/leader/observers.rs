//! Lists the brokers as observers in the quorum description.

use std::sync::Arc;

use millrace_metadata::Image;
use tokio::sync::watch;

use crate::leader::broker_liveness::BrokerLiveness;
use crate::quorum::describe::{QuorumInfo, Voter, quorum_info};
use crate::raft::Raft;
use crate::raft::peer_activity::PeerActivity;

/// The controllers, plus the brokers that have sent this node a heartbeat, as observers.
pub fn describe_quorum(
    raft: &Raft,
    images: &watch::Receiver<Arc<Image>>,
    activity: &PeerActivity,
    liveness: &BrokerLiveness,
) -> QuorumInfo {
    let mut quorum = quorum_info(raft, images, activity);
    let image = Arc::clone(&images.borrow());
    let now_ms = activity.now_ms();
    let caught_up = u64::try_from(quorum.high_watermark - 1).unwrap_or_default();

    let known: Vec<_> = quorum.voters.iter().chain(&quorum.observers).map(|v| v.id).collect();
    for broker in image.brokers().filter(|broker| !known.contains(&broker.id)) {
        let Some((applied, ago_ms)) = liveness.last_heartbeat(broker.id) else { continue };
        let at_ms = now_ms - ago_ms;
        quorum.observers.push(Voter {
            id: broker.id,
            dir: broker.dirs.first().copied().unwrap_or_default(),
            log_end: i64::try_from(applied).unwrap_or(i64::MAX - 1) + 1,
            last_fetch_ms: at_ms,
            last_caught_up_ms: if applied >= caught_up { now_ms } else { at_ms },
        });
    }
    quorum
}
