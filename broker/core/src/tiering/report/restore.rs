//! How far a restore from the bucket would reach.

use millrace_tiering::claim;
use millrace_tiering::restore_target::RestoreTarget;

use super::failures::Failures;
use crate::Broker;

/// `None` unless this broker writes the snapshots of the bucket's owner, and has written one.
pub fn restore_target(broker: &Broker) -> Option<RestoreTarget> {
    let target = broker.tiering.as_ref()?.restore_target.lock().clone()?;
    let is_writer = claim::maintains_bucket(&broker.image(), broker.node_id) && !Failures::of(broker).lacks_claim();
    is_writer.then_some(target)
}
