//! Starts and ends maintenance mode. `partition_change` avoids these brokers in every election.

use std::collections::BTreeSet;

use millrace_metadata::config::list_items;
use millrace_metadata::maintenance::MAINTENANCE_BROKERS;
use millrace_metadata::{ApiError, ConfigResource, ErrorCode, Image, NodeId, PartitionImage, Record, ResourceKind};

use crate::election::sweep;
use crate::partition_change::Election;
use crate::{Defaults, Draft};

/// Validates a new value of [`MAINTENANCE_BROKERS`]. Returns it in the form that SUBTRACT matches, or `None` if it lists
/// no broker.
pub(crate) fn normalize(image: &Image, resource: &ConfigResource, value: &str) -> Result<Option<String>, ApiError> {
    let invalid = |why: String| ApiError::new(ErrorCode::InvalidConfig, why);
    if !resource.name.is_empty() {
        return Err(invalid(format!("{MAINTENANCE_BROKERS} is a setting of the cluster, not of one broker.")));
    }

    let mut brokers = BTreeSet::new();
    for item in list_items(value) {
        let id = item.parse().map_err(|_| invalid(format!("{MAINTENANCE_BROKERS} takes broker ids, not '{item}'.")))?;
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
    (!ids.is_empty()).then(|| ids.join(","))
}

/// Moves leadership away from the brokers in maintenance mode, and back to those of `before` that have left it.
pub(crate) fn move_leaders(draft: &mut Draft, before: &BTreeSet<NodeId>, defaults: &Defaults) {
    let now = draft.image().brokers_in_maintenance();
    let has_left = |id: &NodeId| before.contains(id) && !now.contains(id);
    let is_affected =
        |p: &PartitionImage| p.has_leader() && (now.contains(&p.leader) || p.replicas.first().is_some_and(has_left));
    sweep(draft, defaults, is_affected, |change| change.election(Election::Preferred));
}

/// Ends the mode of a broker that is about to be unregistered, so that a later broker with its id does not inherit it.
pub(crate) fn release_broker(draft: &mut Draft, broker: NodeId) {
    let mut brokers = draft.image().brokers_in_maintenance();
    if brokers.remove(&broker) {
        let cluster = ConfigResource::new(ResourceKind::Broker, "");
        draft.push(Record::config(cluster, MAINTENANCE_BROKERS, setting(&brokers)));
    }
}
