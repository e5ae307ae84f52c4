//! The topics without any ACL. No API tells the source's `allow.everyone.if.no.acl.found`, which may differ.

use std::collections::BTreeSet;

use millrace_metadata::acl::{Acl, ResourceKind};

use super::patterns::matching;
use crate::findings::Findings;

pub(crate) fn report<'a>(
    topics: &BTreeSet<&str>,
    acls: impl Iterator<Item = &'a Acl>,
    allows_everyone: bool,
    findings: &mut Findings,
) {
    let protected: BTreeSet<&str> =
        acls.filter(|acl| acl.kind == ResourceKind::Topic).flat_map(|acl| matching(acl, topics)).collect();
    let users = if allows_everyone { "all users" } else { "only super users" };

    for topic in topics.difference(&protected) {
        let what = format!("no ACL applies to the topic, so {users} may use its copy");
        findings.warning(topic, what, "Check that allow.everyone.if.no.acl.found is the same on both clusters.");
    }
}
