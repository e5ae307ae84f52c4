//! Keeps a controller listener without authentication from becoming a way around that of the brokers.
//!
//! Such a listener is common beside secured client listeners, and all its clients are `User:ANONYMOUS`. Rules such as
//! `User:*` and `allow.everyone.if.no.acl.found` were then written for authenticated users, so they do not count here.

use millrace_config::listeners::Protocol;
use millrace_core::Node;
use millrace_metadata::config::revision;
use millrace_metadata::{ApiError, ErrorCode};
use millrace_security::{CLUSTER_NAME, Decision, Operation, Principal, ResourceKind};

use crate::NodeCx;

/// Admits a client of the controller listener. Each API's ACLs apply in addition.
///
/// # Errors
/// `CLUSTER_AUTHORIZATION_FAILED` for an anonymous client of a secured cluster, unless a rule names that principal.
pub fn check(cx: &NodeCx) -> Result<(), ApiError> {
    check_without_authorizer(cx)?;
    let anonymous = Principal::anonymous();
    if *cx.conn.principal() != anonymous || !is_secured(cx.node()) {
        return Ok(());
    }

    let is_granted = cx.node().authorizer().decide(
        cx.subject(),
        Operation::Alter,
        ResourceKind::Cluster,
        CLUSTER_NAME,
        |decision| allows_by_name(decision, &anonymous),
    );
    if is_granted {
        return Ok(());
    }

    let why = format!(
        "The brokers of this cluster use TLS or SASL, and listener {} did not authenticate this client. Use --bootstrap-server, require SASL or client certificates on that listener, or allow {anonymous} to Alter the cluster.",
        cx.conn.listener
    );
    Err(ApiError::new(ErrorCode::ClusterAuthorizationFailed, why))
}

fn allows_by_name(decision: Decision<'_>, principal: &Principal) -> bool {
    match decision {
        Decision::Allowed(acl) => acl.principal == principal.to_string(),
        other => matches!(other, Decision::SuperUser),
    }
}

/// Without an authorizer, an admitted client may do everything. It must then meet the brokers' rules.
fn check_without_authorizer(cx: &NodeCx) -> Result<(), ApiError> {
    let node = cx.node();
    let image = cx.node().image();
    if node.authorizer().has_acls() {
        return Ok(());
    }

    // A cluster configuration applies to brokers only.
    let configurations = image.configurations();
    let applied = configurations.applied().current.as_ref().and_then(|id| configurations.revision(id));
    let at_start = applied.map(|applied| revision::parts(&applied.properties).at_start).unwrap_or_default();
    let brokers_use_acls = at_start.get("authorizer.class.name").is_some_and(|class| !class.is_empty());
    let sasl = [Protocol::SaslPlaintext.code(), Protocol::SaslSsl.code()];
    let brokers_use_sasl = node.config().current().listeners.iter().any(|listener| listener.protocol.has_sasl())
        || image.brokers().flat_map(|broker| &broker.endpoints).any(|it| sasl.contains(&it.security_protocol));
    let has_only_certificate = cx.conn.sasl_session().is_none() && *cx.conn.principal() != Principal::anonymous();
    if brokers_use_acls || (brokers_use_sasl && has_only_certificate) {
        let why = "The brokers use SASL or ACLs, and this controller has no authorizer. Use --bootstrap-server, or set authorizer.class.name on the controllers.";
        return Err(ApiError::new(ErrorCode::ClusterAuthorizationFailed, why));
    }
    Ok(())
}

/// Whether any broker listener may authenticate its clients. A registration does not say whether a TLS listener asks
/// for certificates, so each counts. Until a broker has registered, SCRAM users show the intent.
fn is_secured(node: &dyn Node) -> bool {
    let image = node.image();
    let mut registered = image.brokers().flat_map(|broker| &broker.endpoints);
    node.config().current().listeners.iter().any(|listener| listener.protocol != Protocol::Plaintext)
        || registered.any(|endpoint| endpoint.security_protocol != Protocol::Plaintext.code())
        || (image.brokers().next().is_none() && !image.scram().is_empty())
}
