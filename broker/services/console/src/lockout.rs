//! Warns before users remove their own credentials or rights.

use axum::http::StatusCode;
use millrace_admin::authorized::Authorized;
use millrace_metadata::acl::{Acl, Operation, ResourceKind, WILDCARD_PRINCIPAL};

use crate::context::Cx;
use crate::reply::Reply;

/// The warning, unless the form has `accept_lockout`. Its status makes `console.js` reveal that field.
async fn warn(cx: &Cx<'_>, what: &str) -> Option<Reply> {
    // A user who may not make the change gets the broker's denial instead.
    let is_denied = Authorized::on_cluster(&cx.client).await.is_ok_and(|set| set.denies(Operation::Alter));
    if is_denied || cx.params.get("accept_lockout").is_some() {
        return None;
    }

    let remedy = "Tick \"Continue although I may lose access\" to confirm.";
    Some(Reply::refusal(StatusCode::PRECONDITION_REQUIRED, what, remedy))
}

pub async fn before_deleting_user(cx: &Cx<'_>, name: &str) -> Option<Reply> {
    if cx.session.user.as_deref() != Some(name) {
        return None;
    }

    let effect = "Your session ends within a minute, and only another administrator can create the user again.";
    warn(cx, &format!("This is your own user. {effect}")).await
}

/// For an ACL that allows and is deleted, or that denies and is created.
pub async fn before_restricting(cx: &Cx<'_>, acl: &Acl) -> Option<Reply> {
    let own = cx.session.principal.to_string();
    if ![own.as_str(), WILDCARD_PRINCIPAL].contains(&acl.principal.as_str()) || cx.privileges().ignores_acls {
        return None;
    }

    let covers_acls = acl.kind == ResourceKind::Cluster && matches!(acl.operation, Operation::All | Operation::Alter);
    let effect = if covers_acls {
        "You may lose the right to change ACLs, and then only another administrator can undo this."
    } else {
        "You may lose access to that resource."
    };
    warn(cx, &format!("This ACL applies to you, {own}. {effect}")).await
}
