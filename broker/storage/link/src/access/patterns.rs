//! The resources and principals to which an ACL applies.

use std::collections::BTreeSet;
use std::ops::Bound;

use millrace_metadata::acl::{Acl, Pattern, Permission, ResourceKind, WILDCARD, WILDCARD_PRINCIPAL};
use millrace_metadata::names::SUBJECT_PREFIX;

pub(crate) fn names_one(acl: &Acl) -> bool {
    acl.pattern == Pattern::Literal && acl.name != WILDCARD
}

/// Every name that the ACL covers starts with this.
pub(crate) fn prefix(acl: &Acl) -> &str {
    if acl.pattern == Pattern::Literal && acl.name == WILDCARD { "" } else { &acl.name }
}

/// For a resource of the ACL's kind.
pub(crate) fn matches(acl: &Acl, name: &str) -> bool {
    if names_one(acl) { acl.name == name } else { name.starts_with(prefix(acl)) }
}

pub(crate) fn matching<'a>(acl: &'a Acl, names: &'a BTreeSet<&'a str>) -> impl Iterator<Item = &'a str> {
    let later = names.range::<str, _>((Bound::Included(prefix(acl)), Bound::Unbounded));
    later.copied().take_while(|name| matches(acl, name))
}

pub(crate) fn covers(acl: &Acl, topic: &str) -> bool {
    acl.kind == ResourceKind::Topic && matches(acl, topic)
}

pub(crate) fn is_topic_grant(acl: &Acl) -> bool {
    acl.kind == ResourceKind::Topic && acl.permission == Permission::Allow
}

pub(crate) fn share_principal(a: &Acl, b: &Acl) -> bool {
    a.principal == b.principal || a.principal == WILDCARD_PRINCIPAL || b.principal == WILDCARD_PRINCIPAL
}

/// Whether some request matches both, whatever its operation and host are.
pub(crate) fn overlap(a: &Acl, b: &Acl) -> bool {
    a.kind == b.kind && share_principal(a, b) && (matches(a, prefix(b)) || matches(b, prefix(a)))
}

/// The names of the registry's subjects to which the topic's ACLs apply too.
pub(crate) fn subjects_of(topic: &str) -> [String; 2] {
    ["key", "value"].map(|part| format!("{SUBJECT_PREFIX}{topic}-{part}"))
}
