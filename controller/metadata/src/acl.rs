//! ACL types (`org.apache.kafka.common.acl`, `org.apache.kafka.common.resource`). All numeric codes are Kafka's.

use crate::enums::numbered;

numbered! {
    /// The type of resource that an ACL protects (`ResourceType`).
    ResourceKind {
        /// A topic by name.
        Topic = 2,
        /// A consumer group by id.
        Group = 3,
        /// The cluster as a whole; its only name is [`CLUSTER_NAME`].
        Cluster = 4,
        /// A transactional id.
        TransactionalId = 5,
        /// A delegation token.
        DelegationToken = 6,
        /// A user, for token management.
        User = 7,
    }
}

numbered! {
    /// An operation on a resource (`AclOperation`).
    Operation {
        /// In an ACL, matches every operation.
        All = 2,
        /// Fetch records, join a group.
        Read = 3,
        /// Produce records.
        Write = 4,
        /// Create a resource.
        Create = 5,
        /// Delete a resource.
        Delete = 6,
        /// Change a resource.
        Alter = 7,
        /// See that a resource exists and read its metadata.
        Describe = 8,
        /// Act as a broker of the cluster.
        ClusterAction = 9,
        /// Read configurations.
        DescribeConfigs = 10,
        /// Change configurations.
        AlterConfigs = 11,
        /// Produce idempotently.
        IdempotentWrite = 12,
        /// Create delegation tokens for other users.
        CreateTokens = 13,
        /// Describe the delegation tokens of other users.
        DescribeTokens = 14,
        /// Two-phase commit.
        TwoPhaseCommit = 15,
    }
}

numbered! {
    /// How an ACL's resource name is matched (`PatternType`).
    Pattern {
        /// Matches exactly this name; `*` matches every name.
        Literal = 3,
        /// Matches every name with this prefix.
        Prefixed = 4,
    }
}

numbered! {
    /// Whether an ACL allows or denies (`AclPermissionType`).
    Permission {
        /// Takes precedence over `Allow`.
        Deny = 2,
        /// Applies unless another ACL denies the operation.
        Allow = 3,
    }
}

/// The name of the cluster resource.
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// Matches every literal resource name, or every host.
pub const WILDCARD: &str = "*";
/// Matches every principal.
pub const WILDCARD_PRINCIPAL: &str = "User:*";

impl ResourceKind {
    /// The operations that apply to this resource type (`AclEntry.supportedOperations`).
    pub fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            Self::Topic => &[Read, Write, Create, Describe, Delete, Alter, DescribeConfigs, AlterConfigs],
            Self::Group => &[Read, Describe, Delete, DescribeConfigs, AlterConfigs],
            Self::Cluster => &[Create, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite, Alter, Describe],
            Self::TransactionalId => &[Describe, Write, TwoPhaseCommit],
            Self::DelegationToken => &[Describe],
            Self::User => &[CreateTokens, DescribeTokens],
        }
    }
}

/// An ACL (`AclBinding`). It has no id: two ACLs with equal fields are the same ACL.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Acl {
    pub kind: ResourceKind,
    pub pattern: Pattern,
    pub name: String,
    /// `User:alice`, or [`WILDCARD_PRINCIPAL`].
    pub principal: String,
    /// An IP address, a CIDR range such as `10.0.0.0/8` (KIP-1276), or [`WILDCARD`].
    pub host: String,
    pub operation: Operation,
    pub permission: Permission,
}

/// The pattern types that a filter selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PatternFilter {
    Any,
    /// Every ACL that applies to the resource that the filter names.
    Match,
    Only(Pattern),
}

/// Selects ACLs (`AclBindingFilter`). `None` matches any value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AclFilter {
    pub kind: Option<ResourceKind>,
    pub pattern: PatternFilter,
    pub name: Option<String>,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: Option<Operation>,
    pub permission: Option<Permission>,
}

impl AclFilter {
    pub fn matches(&self, acl: &Acl) -> bool {
        self.kind.is_none_or(|kind| kind == acl.kind)
            && self.operation.is_none_or(|operation| operation == acl.operation)
            && self.permission.is_none_or(|permission| permission == acl.permission)
            && self.principal.as_ref().is_none_or(|principal| *principal == acl.principal)
            && self.host.as_ref().is_none_or(|host| *host == acl.host)
            && self.matches_name(acl)
    }

    /// `ResourcePatternFilter.matches`.
    fn matches_name(&self, acl: &Acl) -> bool {
        let is_exact = self.name.as_ref().is_none_or(|name| *name == acl.name);

        match self.pattern {
            PatternFilter::Any => is_exact,
            PatternFilter::Only(pattern) => pattern == acl.pattern && is_exact,
            PatternFilter::Match => is_exact || self.name.as_ref().is_some_and(|name| covers_other_name(acl, name)),
        }
    }
}

/// Whether the ACL applies to `name` as a wildcard or a prefix.
fn covers_other_name(acl: &Acl, name: &str) -> bool {
    match acl.pattern {
        Pattern::Literal => acl.name == WILDCARD,
        Pattern::Prefixed => name.starts_with(&acl.name),
    }
}

#[doc(hidden)]
pub use crate::compat::in_acl::*;

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(pattern: Pattern, name: &str) -> Acl {
        Acl {
            kind: ResourceKind::Topic,
            pattern,
            name: name.to_owned(),
            principal: "User:alice".to_owned(),
            host: WILDCARD.to_owned(),
            operation: Operation::Read,
            permission: Permission::Allow,
        }
    }

    fn filter(pattern: PatternFilter, name: Option<&str>) -> AclFilter {
        let name = name.map(str::to_owned);
        AclFilter { kind: None, pattern, name, principal: None, host: None, operation: None, permission: None }
    }

    #[test]
    fn name_matching_follows_kafka() {
        let (exact, all, prefix) =
            (acl(Pattern::Literal, "orders"), acl(Pattern::Literal, "*"), acl(Pattern::Prefixed, "ord"));
        let matching = |pattern, name| [&exact, &all, &prefix].map(|acl| filter(pattern, name).matches(acl));
        assert_eq!(matching(PatternFilter::Any, None), [true, true, true]);
        assert_eq!(matching(PatternFilter::Any, Some("ord")), [false, false, true]);
        assert_eq!(matching(PatternFilter::Match, Some("orders")), [true, true, true]);
        assert_eq!(matching(PatternFilter::Match, Some("other")), [false, true, false]);
        assert_eq!(matching(PatternFilter::Only(Pattern::Literal), Some("*")), [false, true, false]);
        assert_eq!(matching(PatternFilter::Only(Pattern::Prefixed), None), [false, false, true]);
    }

    #[test]
    fn every_filter_field_is_checked() {
        let rule = acl(Pattern::Literal, "orders");
        let any = filter(PatternFilter::Any, None);
        assert!(any.matches(&rule));
        assert!(!AclFilter { kind: Some(ResourceKind::Group), ..any.clone() }.matches(&rule));
        assert!(!AclFilter { principal: Some("User:bob".into()), ..any.clone() }.matches(&rule));
        assert!(!AclFilter { host: Some("10.0.0.1".into()), ..any.clone() }.matches(&rule));
        assert!(!AclFilter { operation: Some(Operation::Write), ..any.clone() }.matches(&rule));
        assert!(!AclFilter { permission: Some(Permission::Deny), ..any }.matches(&rule));
    }
}
