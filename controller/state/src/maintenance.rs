//! Starts and ends maintenance mode. `partition_change` avoids these brokers in every election.

use std::collections::BTreeSet;

use millrace_metadata::config::list_items;
use millrace_metadata::maintenance::MAINTENANCE_BROKERS;
use millrace_metadata::{ApiError, ConfigResource, ErrorCode, Image, NodeId, PartitionImage, Record, ResourceKind};

use crate::election::sweep;
use crate::partition_change::Election;
use crate::validation::invalid_config;
use crate::{Defaults, Draft};

/// Validates a new value of [`MAINTENANCE_BROKERS`]. Returns it in the form that SUBTRACT matches, or `None` if it lists
/// no broker.
pub(crate) fn normalize(image: &Image, resource: &ConfigResource, value: &str) -> Result<Option<String>, ApiError> {
    if !resource.name.is_empty() {
        return Err(invalid_config(format!("{MAINTENANCE_BROKERS} is a setting of the cluster, not of one broker.")));
    }

    let mut brokers = BTreeSet::new();
    for item in list_items(value) {
        let id = item
            .parse()
            .map_err(|_| invalid_config(format!("{MAINTENANCE_BROKERS} takes broker ids, not '{item}'.")))?;
        if image.broker(id).is_some() {
            brokers.insert(id);
        } else if !image.is_in_maintenance(id) {
            return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, format!("Broker {id} is not registered.")));
        }
    }
    Ok(setting(&brokers))
}

fn setting(brokers: &BTreeSet<NodeId>) -> Option<String> {
    let ids: Vec<String> = brokers.iter().map(NodeId::to_string).collect();
    if ids.is_empty() { None } else { Some(ids.join(",")) }
}

/// Moves leadership away from the brokers in maintenance mode, and back to those of `before` that have left it.
pub(crate) fn move_leaders(draft: &mut Draft, before: &BTreeSet<NodeId>, defaults: &Defaults) {
    let now = draft.image().brokers_in_maintenance();
    sweep(draft, defaults, |p| is_affected(p, before, &now), |change| change.election(Election::Preferred));
}

/// Whether the leader is in maintenance mode, or the preferred leader has just left it.
fn is_affected(partition: &PartitionImage, before: &BTreeSet<NodeId>, now: &BTreeSet<NodeId>) -> bool {
    let has_left = partition.replicas.first().is_some_and(|id| before.contains(id) && !now.contains(id));
    partition.has_leader() && (now.contains(&partition.leader) || has_left)
}

/// Ends the mode of a broker that is about to be unregistered, so that a later broker with its id does not inherit it.
pub(crate) fn release_broker(draft: &mut Draft, broker: NodeId) {
    let mut brokers = draft.image().brokers_in_maintenance();
    if brokers.remove(&broker) {
        let cluster = ConfigResource::new(ResourceKind::Broker, "");
        draft.push(Record::config(cluster, MAINTENANCE_BROKERS, setting(&brokers)));
    }
}
