//! Access rules and filters from the numbers and texts that clients send (`AclBinding`, `AclBindingFilter`).

use millrace_metadata::acl::{Acl, AclFilter, Operation, Pattern, PatternFilter, Permission, ResourceKind};

/// Any kind, pattern, operation or permission.
const ANY: i8 = 1;
/// A pattern of filters alone: every rule that applies to the resource.
const MATCH: i8 = 2;

/// Kafka's words where no authorizer is set.
pub const NO_AUTHORIZER: &str = "No Authorizer is configured.";
/// Of numbers that nobody knows.
pub const UNKNOWN: &str =
    "The request has a resource type, pattern type, operation or permission type that is not known.";

/// The numbers of a rule or filter, in the order of the wire.
#[derive(Debug, Clone, Copy)]
pub struct Codes {
    pub kind: i8,
    pub pattern: i8,
    pub operation: i8,
    pub permission: i8,
}

impl Codes {
    /// Whether a number is Kafka's own for "unknown": it takes such a request for malformed (`CreateAclsRequest.validate`).
    pub fn are_malformed(self) -> bool {
        [self.kind, self.pattern, self.operation, self.permission].contains(&0)
    }
}

/// A part of a filter: `Some(None)` means any, `None` that there is no such number.
fn part<T>(code: i8, from: fn(i8) -> Option<T>) -> Option<Option<T>> {
    if code == ANY { Some(None) } else { from(code).map(Some) }
}

/// The filter for these names, principals and hosts; `None` if Kafka knows one of the numbers not at all.
pub fn filter(
    codes: Codes,
    name: Option<String>,
    principal: Option<String>,
    host: Option<String>,
) -> Option<AclFilter> {
    Some(AclFilter {
        kind: part(codes.kind, ResourceKind::from_code)?,
        pattern: match codes.pattern {
            ANY => PatternFilter::Any,
            MATCH => PatternFilter::Match,
            code => PatternFilter::Only(Pattern::from_code(code)?),
        },
        name,
        principal,
        host,
        operation: part(codes.operation, Operation::from_code)?,
        permission: part(codes.permission, Permission::from_code)?,
    })
}

/// Why numbers make no rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoRule {
    /// Nobody knows what a number means.
    Unknown,
    /// A number has a meaning in filters alone.
    ForFilters,
}

/// The rule for this name, principal and host.
pub fn rule(codes: Codes, name: String, principal: String, host: String) -> Result<Acl, NoRule> {
    let found = filter(codes, None, None, None).ok_or(NoRule::Unknown)?;
    let (Some(kind), PatternFilter::Only(pattern), Some(operation), Some(permission)) =
        (found.kind, found.pattern, found.operation, found.permission)
    else {
        return Err(NoRule::ForFilters);
    };
    Ok(Acl { kind, pattern, name, principal, host, operation, permission })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(kind: i8, pattern: i8, operation: i8, permission: i8) -> Result<Acl, NoRule> {
        let codes = Codes { kind, pattern, operation, permission };
        rule(codes, "orders".to_owned(), "User:alice".to_owned(), "*".to_owned())
    }

    #[test]
    fn what_filters_may_say_is_no_rule() {
        let acl = read(2, 3, 2, 3).unwrap();
        assert_eq!((acl.kind, acl.operation), (ResourceKind::Topic, Operation::All));
        for (kind, pattern, operation, permission) in
            [(1, 3, 2, 3), (2, 1, 2, 3), (2, 2, 2, 3), (2, 3, 1, 3), (2, 3, 2, 1)]
        {
            assert_eq!(read(kind, pattern, operation, permission), Err(NoRule::ForFilters));
        }
        for (kind, pattern, operation, permission) in [(0, 3, 2, 3), (2, 0, 2, 3), (2, 3, 99, 3), (2, 3, 2, -1)] {
            assert_eq!(read(kind, pattern, operation, permission), Err(NoRule::Unknown));
        }
    }
}
