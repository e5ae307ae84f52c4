//! Converts ACLs and ACL filters to and from protobuf.

use millrace_metadata::acl::{Acl, AclFilter, Operation, Pattern, PatternFilter, Permission, ResourceKind};

use crate::{DecodeError, pb};

/// Pattern codes that only filters use.
const ANY: i32 = 0;
const MATCH: i32 = 2;

/// Decodes one of Kafka's enum codes.
fn from_code<T>(code: i32, from: fn(i8) -> Option<T>, what: &'static str) -> Result<T, DecodeError> {
    i8::try_from(code).ok().and_then(from).ok_or(DecodeError::Unknown(what))
}

/// As [`from_code`], but 0 matches anything.
fn any<T>(code: i32, from: fn(i8) -> Option<T>, what: &'static str) -> Result<Option<T>, DecodeError> {
    if code == ANY { Ok(None) } else { from_code(code, from, what).map(Some) }
}

pub(crate) fn acl_to_pb(acl: &Acl) -> pb::Acl {
    pb::Acl {
        kind: acl.kind.code().into(),
        pattern: acl.pattern.code().into(),
        name: acl.name.clone(),
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation.code().into(),
        permission: acl.permission.code().into(),
    }
}

pub(crate) fn acl_from_pb(acl: pb::Acl) -> Result<Acl, DecodeError> {
    Ok(Acl {
        kind: from_code(acl.kind, ResourceKind::from_code, "resource kind")?,
        pattern: from_code(acl.pattern, Pattern::from_code, "pattern")?,
        name: acl.name,
        principal: acl.principal,
        host: acl.host,
        operation: from_code(acl.operation, Operation::from_code, "operation")?,
        permission: from_code(acl.permission, Permission::from_code, "permission")?,
    })
}

pub(crate) fn filter_to_pb(filter: &AclFilter) -> pb::AclFilter {
    pb::AclFilter {
        kind: filter.kind.map_or(ANY, |kind| kind.code().into()),
        pattern: match filter.pattern {
            PatternFilter::Any => ANY,
            PatternFilter::Match => MATCH,
            PatternFilter::Only(pattern) => pattern.code().into(),
        },
        name: filter.name.clone(),
        principal: filter.principal.clone(),
        host: filter.host.clone(),
        operation: filter.operation.map_or(ANY, |operation| operation.code().into()),
        permission: filter.permission.map_or(ANY, |permission| permission.code().into()),
    }
}

pub(crate) fn filter_from_pb(filter: pb::AclFilter) -> Result<AclFilter, DecodeError> {
    Ok(AclFilter {
        kind: any(filter.kind, ResourceKind::from_code, "resource kind")?,
        pattern: match filter.pattern {
            ANY => PatternFilter::Any,
            MATCH => PatternFilter::Match,
            code => PatternFilter::Only(from_code(code, Pattern::from_code, "pattern")?),
        },
        name: filter.name,
        principal: filter.principal,
        host: filter.host,
        operation: any(filter.operation, Operation::from_code, "operation")?,
        permission: any(filter.permission, Permission::from_code, "permission")?,
    })
}
