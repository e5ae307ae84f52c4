//! Keeps a broker fenced until it has the static settings of the cluster's revision, such as its authorizer.
//!
//! A new broker has no copy of the revision, nor has one with a replaced disk. A restored disk has an older one.

use millrace_config::LiveConfig;
use millrace_metadata::named_config::display_revision;
use millrace_metadata::operation::{OperationKind, OperationState, StepState};
use millrace_metadata::{Image, NodeId};

use super::local_copy::{EXITED_DURING_TRIAL, LocalRevision, StoredRevision};
use crate::error::StartError;

/// `image` must have this broker's registration.
///
/// # Errors
/// The broker cannot start with the revision, or must restart for it; see [`LocalRevision::awaits_restart`].
pub fn require_revision(live: &LiveConfig, image: &Image, node_id: NodeId) -> Result<(), StartError> {
    let mut copy = LocalRevision::read(&live.current())?;

    // During a rollout, a broker may run either revision, unless the rollout has finished with it.
    let mut applied = image.configurations().applied().current.as_ref();
    let mut rollout = None;
    if let Some(operation) = image.operations().open().filter(|operation| operation.started_ms != 0)
        && let OperationKind::Apply { to } = &operation.kind
    {
        rollout = Some(to.as_ref());
        let own_step = operation.steps.iter().find(|step| step.broker == node_id);
        if operation.state == OperationState::Running && own_step.is_some_and(|step| step.state == StepState::Changed) {
            applied = to.as_ref();
        }
    }

    let mut permitted = rollout.into_iter().chain([applied]).map(|id| StoredRevision::of(image, id));
    if permitted.any(|revision| copy.is_equivalent(live.settings(), revision.as_ref())) {
        return Ok(());
    }

    let name = display_revision(applied);
    let target = StoredRevision::of(image, applied);
    if let Some((_, why)) = copy.rejected().filter(|(it, why)| *it == target.as_ref() && *why != EXITED_DURING_TRIAL) {
        let why = format!("this broker does not start with {name}, which the cluster runs: {why}");
        return Err(StartError::part("configuration", why));
    }

    tracing::info!("restarting to apply {name} before joining the cluster");
    copy.set_next(target)?;
    Err(StartError::part("configuration", format!("this broker must restart to apply {name}")))
}
