//! Maintenance mode. It is a cluster-wide dynamic setting, so it needs no record type of its own, and can be changed
//! while the broker is down.

use std::collections::BTreeSet;

use crate::ids::NodeId;
use crate::image::Image;

/// Lists the brokers that lead a partition only if no other replica can.
pub const MAINTENANCE_BROKERS: &str = "maintenance.brokers";

/// The ids in a value of [`MAINTENANCE_BROKERS`].
pub fn broker_ids(value: &str) -> impl Iterator<Item = NodeId> {
    value.split(',').filter_map(|item| item.trim().parse().ok())
}

impl Image {
    pub fn is_in_maintenance(&self, broker: NodeId) -> bool {
        broker_ids(self.maintenance_setting()).any(|id| id == broker)
    }

    /// The registered brokers that are in maintenance mode.
    pub fn brokers_in_maintenance(&self) -> BTreeSet<NodeId> {
        broker_ids(self.maintenance_setting()).filter(|id| self.broker(*id).is_some()).collect()
    }

    fn maintenance_setting(&self) -> &str {
        self.cluster_config().and_then(|values| values.get(MAINTENANCE_BROKERS)).map_or("", String::as_str)
    }
}
