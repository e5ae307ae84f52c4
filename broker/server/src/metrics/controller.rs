//! Cluster and quorum metrics. Only the active controller reports the cluster's, so a sum over all nodes is correct.
//! Every controller reports its view of the quorum.

use millrace_admin::health::{Missing, State};
use millrace_admin::quorum::is_lagging;
use millrace_config::Level;
use millrace_controller::{ControllerLink, QuorumInfo};
use millrace_metadata::NO_NODE;

use super::exposition::Page;
use super::jmx_names::{EXPORTER, RAFT};
use super::partition_counts::{ClusterCounts, PerImage};
use super::series::Series;

const fn cluster(name: &'static str, help: &'static str, bean: &'static str) -> Series {
    Series::gauge(name, help).bean("kafka.controller", "KafkaController", bean)
}

const fn raft(name: &'static str, help: &'static str, bean: &'static str) -> Series {
    Series::gauge(name, help).bean("kafka.server", RAFT, bean)
}

const ACTIVE: Series = cluster("millrace_active_controllers", "1 on the active controller.", "ActiveControllerCount");
const TOPICS: Series = cluster("millrace_cluster_topics", "Topics in the cluster.", "GlobalTopicCount");
const PARTITIONS: Series = cluster("millrace_cluster_partitions", "Partitions in the cluster.", "GlobalPartitionCount");
const OFFLINE: Series =
    cluster("millrace_cluster_offline_partitions", "Partitions without a leader.", "OfflinePartitionsCount");
const BROKERS: Series = cluster("millrace_cluster_active_brokers", "Active brokers.", "ActiveBrokerCount");
const FENCED: Series =
    cluster("millrace_cluster_fenced_brokers", "Registered brokers that are fenced.", "FencedBrokerCount");
const IMBALANCE: Series = cluster(
    "millrace_cluster_misplaced_leaders",
    "Partitions not led by their preferred replica.",
    "PreferredReplicaImbalanceCount",
);
const UNCLEAN: Series = Series::counter(
    "millrace_unclean_elections_total",
    "Unclean leader elections by this controller, which can lose records.",
)
.bean("kafka.controller", "ControllerStats", "UncleanLeaderElectionsPerSec");
const TOPIC_PARTITIONS: Series =
    Series::foreign("kafka", EXPORTER, "kafka_topic_partitions").at(Level::PerTopicPerBroker);
const KNOWN: Series = Series::foreign("kafka", EXPORTER, "kafka_brokers");
const MOVING: Series = Series::gauge("millrace_cluster_reassigning_partitions", "Partitions being reassigned.");
const STATE: Series = Series::gauge(
    "millrace_cluster_state",
    "1 for the state that `millrace cluster status` shows: ok, degraded or unavailable.",
);
const LAGGING: Series =
    Series::gauge("millrace_cluster_lagging_controllers", "Voters that are down, or last caught up over 10 s ago.");

const INDEX: Series =
    Series::gauge("millrace_metadata_index", "Index of the newest metadata record that this node has applied.");
const TERM: Series = raft("millrace_quorum_term", "Raft term of the controllers.", "current_epoch");
const LEADER: Series =
    raft("millrace_quorum_leader", "Id of the active controller, -1 if there is none.", "current_leader");
const COMMITTED: Series =
    raft("millrace_quorum_committed_index", "Last committed index of the metadata log.", "high_watermark")
        .at(Level::PerBroker);
const LAG: Series =
    Series::gauge("millrace_quorum_lag", "Metadata log entries by which a node trails the active controller.")
        .at(Level::PerBroker);

/// Adds the series of the cluster and of the quorum.
pub fn collect(page: &mut Page<'_>, link: &ControllerLink, counted: &mut PerImage<ClusterCounts>) {
    let image = link.images().borrow().clone();
    page.one(&INDEX, image.index);
    let Some(controller) = link.controller() else { return };

    let quorum = controller.quorum();
    page.one(&TERM, i64::from(quorum.epoch));
    page.one(&LEADER, i64::from(quorum.leader.unwrap_or(NO_NODE)));
    page.one(&COMMITTED, (quorum.high_watermark - 1).max(0));

    // Standby controllers report this too, so that a new active controller's first election shows as an increase.
    page.one(&UNCLEAN, controller.unclean_elections());
    if !controller.is_active() {
        return;
    }

    let counts = counted.of(&image, ClusterCounts::of);
    cluster_gauges(page, counts);
    health(page, counts, &quorum);
    page.one(&KNOWN, image.live_brokers().count());
    if page.shows(TOPIC_PARTITIONS.level) {
        let shown: Vec<_> = image.topics_by_id().filter(|topic| page.shows_topic(&topic.name)).collect();
        page.many(&TOPIC_PARTITIONS, |out| {
            for topic in shown.iter() {
                out.put(&[("topic", &topic.name)], topic.partitions.len());
            }
        });
    }

    page.many(&LAG, |out| {
        for node in quorum.voters.iter().chain(&quorum.observers).filter(|node| node.log_end >= 0) {
            out.put(&[("node", &node.id.to_string())], (quorum.high_watermark - node.log_end).max(0));
        }
    });
}

fn cluster_gauges(page: &mut Page<'_>, all: ClusterCounts) {
    let gauges = [
        (&ACTIVE, 1),
        (&TOPICS, all.topics),
        (&PARTITIONS, all.partitions),
        (&OFFLINE, all.offline),
        (&IMBALANCE, all.misplaced),
        (&MOVING, all.moving),
        (&BROKERS, all.active),
        (&FENCED, all.fenced),
    ];

    for (series, value) in gauges {
        page.one(series, value);
    }
}

fn health(page: &mut Page<'_>, counts: ClusterCounts, quorum: &QuorumInfo) {
    // The leader reports its current time as its last caught-up time.
    let now_ms = quorum.voters.iter().map(|voter| voter.last_caught_up_ms).max().unwrap_or(0);
    let behind = quorum.voters.iter().map(|it| (it.last_caught_up_ms >= 0).then(|| now_ms - it.last_caught_up_ms));
    let voters = behind.filter(|behind_ms| is_lagging(*behind_ms)).count();
    page.one(&LAGGING, voters);

    let current = State::of(Missing {
        brokers: counts.fenced as usize,
        voters,
        offline_partitions: counts.offline as usize,
        under_replicated_partitions: counts.under_replicated as usize,
    });
    page.many(&STATE, |out| {
        for state in [State::Ok, State::Degraded, State::Unavailable] {
            out.put(&[("state", state.name())], u64::from(state == current));
        }
    });
}
