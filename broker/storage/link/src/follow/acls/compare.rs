//! How the ACLs here differ from the source's after a round.

use std::collections::BTreeSet;

use millrace_metadata::acl::{Acl, Permission, ResourceKind, WILDCARD_PRINCIPAL};

use crate::access::plan::AclPlanner;
use crate::access::text::{add_command, describe, remove_command};
use crate::findings::{Findings, Severity};
use crate::origins::{Origins, acl_item};

const FROZEN: &str = "the topics and groups that no longer follow the source";

pub(super) fn report(planner: &AclPlanner<'_>, wanted: &BTreeSet<Acl>, origins: &Origins, findings: &mut Findings) {
    for acl in planner.source.iter().filter(|acl| !wanted.contains(acl)) {
        let what = format!("this ACL of the source is not applied to {FROZEN}");

        if acl.permission == Permission::Deny && acl.principal == WILDCARD_PRINCIPAL {
            findings.warning(&describe(acl), what, "That is right if it only stops the applications at the source.");
        } else {
            findings.warning(&describe(acl), what, "Add it here if it should be.").with_command(add_command(acl));
        }
    }

    let source: BTreeSet<&Acl> = planner.source.iter().collect();
    for acl in wanted.iter().filter(|acl| !source.contains(acl) && !planner.covers_followed(acl)) {
        let what = format!("the source no longer has this ACL, which stays for {FROZEN}");
        findings.warning(&describe(acl), what, "Remove it with `millrace acl remove` if it should not.");
    }

    let image = planner.image;
    let copied: BTreeSet<&Acl> = image.links().values().flat_map(|link| &link.acls).collect();
    for acl in image.acls().iter().map(|acl| &**acl).filter(|acl| !copied.contains(acl)) {
        if !origins.is_from(image, &acl_item(acl)) {
            report_local(planner, acl, wanted.contains(acl), findings);
        }
    }
}

/// For an ACL that no link changes.
fn report_local(planner: &AclPlanner<'_>, acl: &Acl, is_wanted: bool, findings: &mut Findings) {
    let covers_copy = planner.covers_followed(acl);

    if is_wanted && covers_copy && acl.permission == Permission::Allow {
        let what = "this grant was here before the link, so its revocation at the source would not arrive";
        findings.warning(&describe(acl), what, "Remove it here, and the link copies it.");
    } else if !is_wanted && (covers_copy || acl.kind == ResourceKind::TransactionalId) {
        let severity = if covers_copy { Severity::Warning } else { Severity::Note };
        let what = "this ACL applies to copies or their applications, and the source does not have it";
        findings
            .add(severity, &describe(acl), what, "Remove it if it was removed there.")
            .with_command(remove_command(acl));
    }
}
