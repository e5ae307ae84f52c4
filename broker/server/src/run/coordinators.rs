//! Starts the group, transaction, share and lease coordinators, and keeps them in line with the metadata.

use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_config::{BrokerConfig, LiveConfig};
use millrace_coordinator::Now;
use millrace_core::clock::Clock;
use millrace_core::coordinator::{Coordinators, InternalLog};
use millrace_groups::{Dependencies, GroupCoordinator};
use millrace_leases::LeaseCoordinator;
use millrace_metadata::config::TopicConfig;
use millrace_metadata::names::{CONSUMER_OFFSETS, LEASE_TABLES, SHARE_GROUP_STATE, TRANSACTION_STATE};
use millrace_metadata::{Image, diff};
use millrace_replica::ReplicaManager;
use millrace_share::{CoordinatorSettings, ShareCoordinator};
use millrace_transactions::{MarkerTask, TransactionCoordinator, TransactionSettings};
use tokio::sync::mpsc::UnboundedReceiver;

use super::options::{coordinator_batch_bytes, group_settings};

/// How long a command on the lease tables waits for its commit. An unresponsive follower is fenced sooner.
const LEASE_COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

pub fn start(config: &BrokerConfig, replicas: &Arc<ReplicaManager>) -> (Coordinators, UnboundedReceiver<MarkerTask>) {
    let started = Instant::now();
    let steady_ms = move || i64::try_from(started.elapsed().as_millis()).unwrap_or(i64::MAX);
    let clock = Arc::new(move || Now { wall_ms: Clock.now_ms(), monotonic_ms: steady_ms() });
    let log = |topic| Arc::new(InternalLog::of(topic, replicas.clone(), Clock));

    let groups = GroupCoordinator::start(Dependencies {
        settings: Arc::new(group_settings(config, &config.topic_defaults.0)),
        partitions: config.groups.offsets_partitions,
        log: log(CONSUMER_OFFSETS),
        clock: clock.clone(),
        uuids: Box::new(|| Box::new(rand::random)),
    });

    let share = ShareCoordinator::new(log(SHARE_GROUP_STATE), clock.clone());
    let leases = LeaseCoordinator::new(log(LEASE_TABLES), clock.clone());
    let settings = transaction_settings(config, &config.topic_defaults.0);
    let (transactions, marker_tasks) =
        TransactionCoordinator::start(settings, log(TRANSACTION_STATE), clock, tokio::time::Instant::now);
    (Coordinators { groups, transactions, share, leases }, marker_tasks)
}

/// Loads and unloads shards to match the leadership of the internal topics. Leadership comes from the replicas,
/// which have just applied `image` and know whether it refers to this incarnation of the broker.
pub fn follow(
    coordinators: &Coordinators,
    live: &LiveConfig,
    replicas: &ReplicaManager,
    before: &Image,
    image: &Arc<Image>,
) {
    coordinators.groups.follow_metadata(image.clone());
    let config = live.current();
    coordinators.groups.configure(group_settings(&config, &live.topic_config(image, CONSUMER_OFFSETS)));
    coordinators.transactions.configure(transaction_settings(&config, &live.topic_config(image, TRANSACTION_STATE)));

    let count = |topic| image.topic(topic).map_or(0, |topic| topic.partitions.len() as i32);
    let led_since = |topic, index| replicas.partition(topic, index).ok()?.led_since();
    // A topic that was deleted and created again must be loaded again.
    if before.topic_id(CONSUMER_OFFSETS) != image.topic_id(CONSUMER_OFFSETS) {
        coordinators.groups.follow_leadership(0, |_| None);
    }
    if before.topic_id(TRANSACTION_STATE) != image.topic_id(TRANSACTION_STATE) {
        coordinators.transactions.follow_leadership(0, |_| None);
    }
    coordinators.groups.follow_leadership(count(CONSUMER_OFFSETS), |index| led_since(CONSUMER_OFFSETS, index));
    coordinators.transactions.follow_leadership(count(TRANSACTION_STATE), |index| led_since(TRANSACTION_STATE, index));

    let lease_epoch = image.lease_topic().and_then(|_| led_since(LEASE_TABLES, millrace_leases::PARTITION));
    if lease_epoch.is_none() || before.topic_id(LEASE_TABLES) != image.topic_id(LEASE_TABLES) {
        coordinators.leases.resign();
    }
    if let Some(epoch) = lease_epoch {
        coordinators.leases.lead(epoch, lease_settings(&live.topic_config(image, LEASE_TABLES)));
    }

    let settings = || share_settings(&config, &live.topic_config(image, SHARE_GROUP_STATE));
    coordinators.share.follow(image, settings, |index| led_since(SHARE_GROUP_STATE, index));
    let removed = diff::topics(before, image).removed;
    if !removed.is_empty() {
        coordinators.share.drop_deleted_topics();
    }

    let gone = |id| before.topic_name(id).filter(|name| image.topic(name).is_none()).map(str::to_owned);
    let deleted: Vec<String> = removed.iter().filter_map(gone).collect();
    if deleted.len() < removed.len() {
        // A name is already in use again, so only the id tells the old offsets from the new.
        coordinators.groups.remove_orphaned_offsets();
    } else if !deleted.is_empty() {
        coordinators.groups.topics_deleted(deleted);
    }
}

fn transaction_settings(config: &BrokerConfig, topic: &TopicConfig) -> TransactionSettings {
    let config = &config.transactions;
    TransactionSettings {
        max_timeout_ms: config.max_timeout_ms,
        timeout_check_interval_ms: config.timeout_check_interval_ms,
        expiration_ms: config.expiration_ms,
        expiration_interval_ms: config.expiration_interval_ms,
        max_batch_bytes: coordinator_batch_bytes(topic),
    }
}

fn share_settings(config: &BrokerConfig, topic: &TopicConfig) -> CoordinatorSettings {
    CoordinatorSettings {
        updates_per_snapshot: config.share.updates_per_snapshot,
        write_timeout: Duration::from_millis(config.share.write_timeout_ms),
        max_batch_bytes: coordinator_batch_bytes(topic),
    }
}

fn lease_settings(topic: &TopicConfig) -> millrace_leases::Settings {
    millrace_leases::Settings { commit_timeout: LEASE_COMMIT_TIMEOUT, max_batch_bytes: coordinator_batch_bytes(topic) }
}
