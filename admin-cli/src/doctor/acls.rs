//! Checks that some user can still alter ACLs.

use millrace_client::Client;
use millrace_metadata::ErrorCode;
use millrace_wire::kp::messages::DescribeAclsRequest;
use millrace_wire::kp::messages::describe_acls_response::{AclDescription, DescribeAclsResource};

use super::connectivity::BrokerProbe;
use super::finding::{Finding, Severity};
use crate::admin::brokers::{describe, may_alter};
use crate::error::{Error, check as refused};

/// Protocol codes (`ResourceType.java`, `AclOperation.java`, `AclPermissionType.java`).
const ANY: i8 = 1;
const CLUSTER: i8 = 4;
const ALL: i8 = 2;
const ALTER: i8 = 7;
const DENY: i8 = 2;
const ALLOW: i8 = 3;
const SUPER_USERS: &str = "super.users";
const REMEDY: &str =
    "set super.users=User:admin (with your own user name) on every broker, and restart them one at a time.";

pub async fn check(client: &Client, reached: &[BrokerProbe]) -> Result<Vec<Finding>, Error> {
    // If this user may alter ACLs, there is no lockout.
    if may_alter(&describe(client).await?.0) {
        return Ok(Vec::new());
    }
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(CLUSTER)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_pattern_type_filter(ANY)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let response = client.send(&request).await?;
    if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        return Ok(vec![Finding::new(
            Severity::Warning,
            "this user can neither describe nor alter ACLs",
            format!("Authenticate as a user who can. If there is none: {REMEDY}"),
        )]);
    }
    refused("ACLs", response.error_code, response.error_message.as_deref())?;
    let without: Vec<i32> =
        reached.iter().filter(|reported| lacks_super_users(reported)).map(|reported| reported.broker.id).collect();
    Ok(evaluate(&response.resources, &without))
}

/// Whether a broker reports no super users. Apache Kafka hides their names.
fn lacks_super_users(reported: &BrokerProbe) -> bool {
    let Some(settings) = &reported.settings else { return false };
    settings.get(SUPER_USERS).is_none_or(|users| users.as_deref() == Some(""))
}

/// `without` lists the brokers with no super user.
fn evaluate(rules: &[DescribeAclsResource], without: &[i32]) -> Vec<Finding> {
    let about_rules = |rule: &&AclDescription| matches!(rule.operation, ALL | ALTER);
    let rules: Vec<&AclDescription> = rules.iter().flat_map(|resource| &resource.acls).filter(about_rules).collect();
    let everyone = |rule: &&&AclDescription| rule.permission_type == DENY && rule.principal.as_str() == "User:*";
    let barred = rules.iter().find(everyone);
    let allowed = barred.is_none() && rules.iter().any(|rule| rule.permission_type == ALLOW);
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
    use millrace_wire::kp::protocol::StrBytes;

    fn rule(principal: &str, operation: i8, permission: i8) -> DescribeAclsResource {
        let rule = AclDescription::default()
            .with_principal(StrBytes::from_string(principal.to_owned()))
            .with_operation(operation)
            .with_permission_type(permission);
        DescribeAclsResource::default().with_acls(vec![rule])
    }

    #[test]
    fn reports_acl_lockout() {
        let ann = rule("User:ann", ALTER, ALLOW);
        assert!(evaluate(&[], &[]).is_empty());
        assert!(evaluate(std::slice::from_ref(&ann), &[1]).is_empty());
        assert!(evaluate(&[rule("User:ann", 8, ALLOW)], &[1])[0].what.contains("no ACL allows"));
        assert!(evaluate(&[ann, rule("User:*", ALL, DENY)], &[1])[0].what.contains("denies it to all users"));
    }
}
