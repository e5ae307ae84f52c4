//! The outcome of an authorization check.

use std::fmt;

use millrace_metadata::acl::Acl;

/// The result of an authorization, with its reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision<'a> {
    /// No authorizer is configured: everything is allowed.
    Unguarded,
    /// The principal is in `super.users`.
    SuperUser,
    /// This ACL allows the operation, and none denies it.
    Allowed(&'a Acl),
    /// No ACL matches the resource, and `allow.everyone.if.no.acl.found` is set.
    Open,
    /// This ACL denies the operation, which overrides any allowing ACL.
    Denied(&'a Acl),
    /// ACLs match the resource, but none allows the operation.
    NotAllowed,
    /// No ACL matches the resource.
    Uncovered,
    /// The authorizer is [`Authorizer::deny_all`](crate::Authorizer::deny_all).
    Nobody,
    /// The user's IAM policy allows or denies the operation.
    Policy(bool),
    /// The user has no active access key any more.
    NoKey,
    /// The access key file uses policies, the user has none, and no authorizer is configured.
    NoPolicy,
    /// No ACL matches, and `allow.everyone.if.no.acl.found` does not apply to this principal or resource.
    NeedsAcl,
    /// The topic belongs to a stream, and only that stream's AWS API offers the operation.
    BackingTopic,
    /// Only the inter-broker listener serves the request.
    InterBrokerOnly,
}

impl Decision<'_> {
    /// Whether the operation is allowed.
    pub fn allow(&self) -> bool {
        match self {
            Decision::Unguarded | Decision::SuperUser | Decision::Allowed(_) | Decision::Open => true,
            Decision::Denied(_)
            | Decision::NotAllowed
            | Decision::Uncovered
            | Decision::Nobody
            | Decision::NoKey
            | Decision::NeedsAcl
            | Decision::BackingTopic
            | Decision::InterBrokerOnly
            | Decision::NoPolicy => false,
            Decision::Policy(allows) => *allows,
        }
    }
}

impl fmt::Display for Decision<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Decision::Unguarded => f.write_str("no authorizer is configured"),
            Decision::SuperUser => f.write_str("the principal is in super.users"),
            Decision::Allowed(acl) | Decision::Denied(acl) => write!(
                f,
                "ACL {:?} {:?} for {} from {} on {:?} {:?} {}",
                acl.permission, acl.operation, acl.principal, acl.host, acl.pattern, acl.kind, acl.name
            ),
            Decision::Open => f.write_str("no ACL matches the resource, and allow.everyone.if.no.acl.found is set"),
            Decision::NotAllowed => f.write_str("no ACL allows it"),
            Decision::Uncovered => f.write_str("no ACL matches the resource"),
            Decision::Nobody => f.write_str("the authorizer denies everything"),
            Decision::Policy(true) => f.write_str("the IAM policy allows it"),
            Decision::Policy(false) => f.write_str("the IAM policy does not allow it"),
            Decision::NoPolicy => f.write_str("the user has no IAM policy, and no authorizer is configured"),
            Decision::NeedsAcl => f.write_str("no ACL matches, and allow.everyone.if.no.acl.found does not apply here"),
            Decision::BackingTopic => f.write_str("the topic belongs to a stream; use that stream's AWS API"),
            Decision::InterBrokerOnly => f.write_str("only the inter-broker listener serves it"),
            Decision::NoKey => f.write_str("the access key was revoked"),
        }
    }
}
