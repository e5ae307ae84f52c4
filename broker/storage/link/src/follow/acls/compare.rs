//! How the ACLs here differ from the source's after a round.

use std::collections::BTreeSet;

use millrace_metadata::acl::{Acl, Permission, ResourceKind, WILDCARD_PRINCIPAL};
use millrace_metadata::link::LinkState;
use millrace_metadata::names::SUBJECT_PREFIX;

use crate::access::patterns::{is_topic_grant, share_principal};
use crate::access::plan::{AclPlanner, restricts};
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

    report_kept(planner, wanted, findings);
    report_denied_applications(planner, wanted, findings);

    let image = planner.image;
    let active = image.links().values().filter(|link| link.state == LinkState::Active);
    let copied: BTreeSet<&Acl> = active.flat_map(|link| &link.acls).collect();
    for acl in image.acls().iter().map(|acl| &**acl).filter(|acl| !copied.contains(acl)) {
        if !origins.is_from(image, &acl_item(acl)) {
            report_local(planner, acl, wanted.contains(acl), findings);
        }
    }
}

fn report_kept(planner: &AclPlanner<'_>, wanted: &BTreeSet<Acl>, findings: &mut Findings) {
    let source: BTreeSet<&Acl> = planner.source.iter().collect();
    let local = planner.local_grants();

    for acl in wanted.iter().filter(|acl| !source.contains(acl)) {
        let cause = if let Some(grant) = local.iter().find(|grant| restricts(acl, grant)) {
            format!("stays because only this cluster has {}", describe(grant))
        } else if planner.covers_followed(acl) {
            continue;
        } else if acl.permission == Permission::Deny && acl.name.starts_with(SUBJECT_PREFIX) {
            "protects schemas that a grant on their topic or their subject would open".to_owned()
        } else {
            format!("stays for {FROZEN}")
        };

        let what = format!("the source does not have this ACL, which {cause}");
        findings.warning(&describe(acl), what, "Remove it with `millrace acl remove` if it should not.");
    }
}

/// No API tells which groups and transactional ids belong to a promoted topic, so their denials still arrive.
fn report_denied_applications(planner: &AclPlanner<'_>, wanted: &BTreeSet<Acl>, findings: &mut Findings) {
    let grants: Vec<_> =
        planner.image.acls().iter().filter(|acl| is_topic_grant(acl) && planner.covers_frozen(acl)).collect();

    for acl in wanted.iter().filter(|acl| acl.permission == Permission::Deny && acl.kind != ResourceKind::Topic) {
        if grants.iter().any(|grant| share_principal(grant, acl)) {
            let what = format!("this denial of the source also applies to the users of {FROZEN}");
            findings.warning(&describe(acl), what, "If it only stops them there, remove it there and then here.");
        }
    }
}

/// For an ACL that no link changes.
fn report_local(planner: &AclPlanner<'_>, acl: &Acl, is_wanted: bool, findings: &mut Findings) {
    let covers_copy = planner.covers_followed(acl);

    if is_wanted && covers_copy && acl.permission == Permission::Allow {
        let what = "this grant was here before the link, so its revocation at the source would not arrive";
        findings.warning(&describe(acl), what, "To revoke it, remove it on both clusters.");
    } else if !is_wanted && (covers_copy || acl.kind == ResourceKind::TransactionalId) {
        let severity = if covers_copy { Severity::Warning } else { Severity::Note };
        let what = "this ACL applies to copies or their applications, and the source does not have it";
        findings
            .add(severity, &describe(acl), what, "Remove it if it was removed there.")
            .with_command(remove_command(acl));
    }
}
