//! Converts wire codes and strings to ACLs and ACL filters (`AclBinding`, `AclBindingFilter`).

use millrace_metadata::acl::{Acl, AclFilter, Operation, Pattern, PatternFilter, Permission, ResourceKind};

/// Matches any resource type, pattern type, operation or permission type.
const ANY: i8 = 1;
/// A pattern type valid only in filters: matches every ACL that applies to the resource.
const MATCH: i8 = 2;

/// Kafka's error message when no authorizer is configured.
pub const NO_AUTHORIZER: &str = "No Authorizer is configured.";
/// Error message for an unrecognized code.
pub const UNKNOWN_ELEMENT: &str =
    "The request has an unknown resource type, pattern type, operation or permission type.";

/// The codes of an ACL binding or filter, in wire order.
#[derive(Debug, Clone, Copy)]
pub struct AclCodes {
    pub kind: i8,
    pub pattern: i8,
    pub operation: i8,
    pub permission: i8,
}

impl AclCodes {
    /// Whether any code is `UNKNOWN` (0). Kafka treats such a request as malformed (`CreateAclsRequest.validate`).
    pub fn has_unknown(self) -> bool {
        [self.kind, self.pattern, self.operation, self.permission].contains(&0)
    }
}

/// Parses one filter field. `Some(None)` matches anything; `None` means that the code is unrecognized.
fn filter_field<T>(code: i8, from: fn(i8) -> Option<T>) -> Option<Option<T>> {
    if code == ANY { Some(None) } else { from(code).map(Some) }
}

/// Builds a filter. Returns `None` if any code is unrecognized.
pub fn filter(
    codes: AclCodes,
    name: Option<String>,
    principal: Option<String>,
    host: Option<String>,
) -> Option<AclFilter> {
    Some(AclFilter {
        kind: filter_field(codes.kind, ResourceKind::from_code)?,
        pattern: match codes.pattern {
            ANY => PatternFilter::Any,
            MATCH => PatternFilter::Match,
            code => PatternFilter::Only(Pattern::from_code(code)?),
        },
        name,
        principal,
        host,
        operation: filter_field(codes.operation, Operation::from_code)?,
        permission: filter_field(codes.permission, Permission::from_code)?,
    })
}

/// Why the codes do not form an ACL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InvalidBinding {
    /// A code is unrecognized.
    Unknown,
    /// A code is `ANY` or `MATCH`, which only filters may use.
    FilterOnly,
}

/// Builds an ACL from a binding.
pub fn binding(codes: AclCodes, name: String, principal: String, host: String) -> Result<Acl, InvalidBinding> {
    let parsed = filter(codes, None, None, None).ok_or(InvalidBinding::Unknown)?;
    let (Some(kind), PatternFilter::Only(pattern), Some(operation), Some(permission)) =
        (parsed.kind, parsed.pattern, parsed.operation, parsed.permission)
    else {
        return Err(InvalidBinding::FilterOnly);
    };
    Ok(Acl { kind, pattern, name, principal, host, operation, permission })
}

#[doc(hidden)]
pub use crate::compat::in_acl_bindings::*;

#[cfg(test)]
mod tests {
    use super::*;

    fn read(kind: i8, pattern: i8, operation: i8, permission: i8) -> Result<Acl, InvalidBinding> {
        let codes = AclCodes { kind, pattern, operation, permission };
        binding(codes, "orders".to_owned(), "User:alice".to_owned(), "*".to_owned())
    }

    #[test]
    fn filter_only_and_unknown_codes_are_invalid_in_bindings() {
        let acl = read(2, 3, 2, 3).unwrap();
        assert_eq!((acl.kind, acl.operation), (ResourceKind::Topic, Operation::All));
        for (kind, pattern, operation, permission) in
            [(1, 3, 2, 3), (2, 1, 2, 3), (2, 2, 2, 3), (2, 3, 1, 3), (2, 3, 2, 1)]
        {
            assert_eq!(read(kind, pattern, operation, permission), Err(InvalidBinding::FilterOnly));
        }
        for (kind, pattern, operation, permission) in [(0, 3, 2, 3), (2, 0, 2, 3), (2, 3, 99, 3), (2, 3, 2, -1)] {
            assert_eq!(read(kind, pattern, operation, permission), Err(InvalidBinding::Unknown));
        }
    }
}
