//! Detects a change of ACLs that its author could not undo.

use std::net::Ipv4Addr;
use std::sync::Arc;

use millrace_client::Client;
use millrace_client::admin::acls::ALL_ACLS;
use millrace_metadata::acl::{Acl, AclFilter, CLUSTER_NAME, Operation, ResourceKind, WILDCARD};
use millrace_security::sasl::Mechanism;
use millrace_security::{Authorizer, Principal, Subject};

use super::policy::policy;
use crate::error::Error;

/// A warning if the authenticated user would lose Alter on the cluster.
pub async fn warning(client: &Client, added: &[Acl], removed: &[Acl]) -> Result<Option<String>, Error> {
    let is_relevant = added.iter().chain(removed).any(|acl| acl.kind == ResourceKind::Cluster);
    let Some(principal) = own_principal(client).filter(|_| is_relevant) else { return Ok(None) };

    let before = client.describe_acls(&AclFilter { kind: Some(ResourceKind::Cluster), ..ALL_ACLS }).await?;
    let after: Vec<Acl> = before.iter().filter(|acl| !removed.contains(acl)).chain(added).cloned().collect();
    let (config, unreported) = policy(client).await?;

    // The client does not know its address as the brokers see it, so every ACL counts for all hosts.
    let may_alter = |acls: &[Acl]| {
        let authorizer = Authorizer::acls(config.clone());
        authorizer.follow(&acls.iter().map(|acl| Arc::new(Acl { host: WILDCARD.to_owned(), ..acl.clone() })).collect());
        let subject = Subject { principal: &principal, host: Ipv4Addr::LOCALHOST.into(), api: "" };
        authorizer.decide(subject, Operation::Alter, ResourceKind::Cluster, CLUSTER_NAME, |decision| decision.allow())
    };
    if !may_alter(&before) || may_alter(&after) {
        return Ok(None);
    }

    let unless = if unreported.is_empty() { "" } else { "Unless it is in super.users, " };
    Ok(Some(format!(
        "You are authenticated as {principal}. {unless}{principal} loses Alter on the cluster with this change, and cannot \
         undo it or change any other ACL."
    )))
}

/// `None` if the brokers derive it from a certificate or a token.
fn own_principal(client: &Client) -> Option<Principal> {
    let security = &client.config().security;
    match &security.sasl {
        Some((Mechanism::OauthBearer, _)) => None,
        Some((_, credentials)) => {
            security.aws.is_none().then(|| Principal::read(&format!("User:{}", credentials.user)))
        }
        None => security.tls.is_none().then(|| Principal::read("User:ANONYMOUS")),
    }
}
