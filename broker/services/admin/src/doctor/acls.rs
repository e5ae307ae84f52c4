//! Checks that some user can still alter ACLs.

use millrace_client::Client;
use millrace_client::admin::acls::ALL_ACLS;
use millrace_metadata::ErrorCode;
use millrace_metadata::acl::{Acl, AclFilter, Operation, Permission, ResourceKind};

use super::connectivity::BrokerProbe;
use crate::brokers::{describe, may_alter};
use crate::error::Error;
use crate::finding::{Finding, Severity};

const SUPER_USERS: &str = "super.users";
const REMEDY: &str =
    "set super.users=User:admin (with your own user name) on every broker, and restart them one at a time.";

pub async fn check(client: &Client, reached: &[BrokerProbe]) -> Result<Vec<Finding>, Error> {
    // If this user may alter ACLs, there is no lockout.
    if may_alter(&describe(client).await?.0) {
        return Ok(Vec::new());
    }

    let acls = match client.describe_acls(&AclFilter { kind: Some(ResourceKind::Cluster), ..ALL_ACLS }).await {
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
            return Err(Error::failed("this user lacks Describe on the cluster", ""));
        }
        acls => acls?,
    };

    let without: Vec<i32> =
        reached.iter().filter(|reported| lacks_super_users(reported)).map(|reported| reported.broker.id).collect();
    Ok(evaluate(&acls, &without))
}

/// Whether a broker reports no super users. Apache Kafka hides their names.
fn lacks_super_users(reported: &BrokerProbe) -> bool {
    let Some(settings) = &reported.settings else { return false };
    settings.get(SUPER_USERS).is_none_or(|users| users.as_deref() == Some(""))
}

/// `without` lists the brokers with no super user.
fn evaluate(acls: &[Acl], without: &[i32]) -> Vec<Finding> {
    let altering = || acls.iter().filter(|acl| matches!(acl.operation, Operation::All | Operation::Alter));
    let barred = altering().find(|acl| acl.permission == Permission::Deny && acl.principal == "User:*");
    let allowed = barred.is_none() && altering().any(|acl| acl.permission == Permission::Allow);
    if allowed || without.is_empty() {
        return Vec::new();
    }

    let why = match barred {
        Some(_) => "an ACL denies it to all users",
        None => "no ACL allows it",
    };
    let what = format!("no user can alter ACLs: {why}, and {SUPER_USERS} is not set");
    vec![Finding::new(Severity::Problem, what, format!("Make yourself a super user: {REMEDY}"))]
}

#[cfg(test)]
mod tests {
    use super::*;
    use millrace_metadata::acl::{CLUSTER_NAME, Pattern};

    fn rule(principal: &str, operation: Operation, permission: Permission) -> Acl {
        let (name, principal, host) = (CLUSTER_NAME.to_owned(), principal.to_owned(), "*".to_owned());
        Acl { kind: ResourceKind::Cluster, pattern: Pattern::Literal, name, principal, host, operation, permission }
    }

    #[test]
    fn reports_acl_lockout() {
        let ann = rule("User:ann", Operation::Alter, Permission::Allow);
        assert!(evaluate(&[], &[]).is_empty());
        assert!(evaluate(std::slice::from_ref(&ann), &[1]).is_empty());
        assert!(
            evaluate(&[rule("User:ann", Operation::Describe, Permission::Allow)], &[1])[0]
                .what
                .contains("no ACL allows")
        );
        assert!(
            evaluate(&[ann, rule("User:*", Operation::All, Permission::Deny)], &[1])[0]
                .what
                .contains("denies it to all users")
        );
    }
}
