//! Who may change and roll out cluster configurations, beyond the ACL in the API table.

use millrace_metadata::config::revision;
use millrace_metadata::named_config::RevisionId;
use millrace_metadata::operation::{OperationAction, OperationKind};
use millrace_metadata::{ApiError, ErrorCode, Image};
use millrace_security::{CLUSTER_NAME, Decision, Operation, ResourceKind};

use crate::Cx;
use crate::node_rights::Basis;

/// Whoever changes one of these can make itself a super user.
const SUPER_USER_SETTINGS: [&str; 2] = ["authorizer.class.name", "super.users"];

/// The manager limits what a configuration may set, so the clients of its clusters must not bypass it.
pub(crate) fn authorize_change(cx: &Cx, operation: Operation) -> Result<(), ApiError> {
    if !cx.is_managed_client() {
        return Ok(());
    }

    let message = "The manager owns this cluster's configuration; use UpdateClusterConfiguration.";
    Err(deny(cx, operation, Decision::InterBrokerOnly, message.to_owned()))
}

pub(crate) fn authorize_rollout(cx: &Cx, action: &OperationAction) -> Result<(), ApiError> {
    let image = cx.broker.image();
    let applied = image.configurations().applied();
    let target = match action {
        OperationAction::Apply(id) => Some(id),
        OperationAction::RollBack => applied.previous.as_ref(),
        OperationAction::Pause(id) | OperationAction::Resume(id) | OperationAction::Cancel(id) => {
            match image.operations().get(*id).map(|operation| &operation.kind) {
                Some(OperationKind::Apply { to }) => to.as_ref(),
                _ => return Ok(()),
            }
        }
        _ => return Ok(()),
    };

    authorize_change(cx, Operation::Alter)?;
    if matches!(cx.cluster_basis(Operation::Alter), Some(Basis::NoAuthorizer | Basis::SuperUser)) {
        return Ok(());
    }

    // This broker cannot check a revision that it has not received.
    if let Some(id) = target.filter(|id| image.configurations().revision(id).is_none()) {
        return Err(ApiError::new(ErrorCode::ResourceNotFound, format!("There is no revision {id}.")));
    }

    // An unfinished rollout runs first, and this one could undo it.
    let mut earlier = vec![settings(&image, applied.current.as_ref())];
    for operation in image.operations().iter().filter(|operation| !operation.state.is_finished()) {
        if let OperationKind::Apply { to } = &operation.kind {
            earlier.push(settings(&image, to.as_ref()));
        }
    }

    let after = settings(&image, target);
    for key in SUPER_USER_SETTINGS {
        if earlier.iter().any(|before| before.at_start.get(key) != after.at_start.get(key)) {
            let message = format!("Only a super user may start, pause or cancel a change of {key}.");
            return Err(deny(cx, Operation::Alter, Decision::NotAllowed, message));
        }
    }
    Ok(())
}

fn settings(image: &Image, id: Option<&RevisionId>) -> revision::Parts {
    let found = id.and_then(|id| image.configurations().revision(id));
    found.map(|found| revision::parts(&found.properties)).unwrap_or_default()
}

fn deny(cx: &Cx, operation: Operation, why: Decision<'_>, message: String) -> ApiError {
    cx.broker.security.authorizer.report_denial(cx.subject(), operation, ResourceKind::Cluster, CLUSTER_NAME, why);
    ApiError::new(ErrorCode::ClusterAuthorizationFailed, message)
}
