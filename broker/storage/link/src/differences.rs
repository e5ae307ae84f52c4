//! Completes a comparison with what this cluster's metadata shows without the source.

use millrace_metadata::Image;
use millrace_metadata::acl::{Operation, Permission, WILDCARD_PRINCIPAL};
use millrace_metadata::link::Link;

use crate::access::text::{describe, remove_command};
use crate::comparison::{Comparison, Differences, Kind};
use crate::findings::Severity;
use crate::gaps;

pub(crate) fn all(image: &Image, link: &Link, comparison: &Comparison) -> Differences {
    let mut differences = comparison.differences.clone();
    if let Err(error) = gaps::report(image, link, &mut differences) {
        differences.of(Kind::Source).problem("", error, "Delete the link and its copies, and create it again.");
    }

    // Administrators stop the applications at the source with such ACLs.
    for acl in link.acls.iter().filter(|acl| acl.permission == Permission::Deny && image.acls().contains(acl)) {
        let denies_all_users = acl.principal == WILDCARD_PRINCIPAL;
        if denies_all_users || matches!(acl.operation, Operation::Write | Operation::All) {
            let severity = if denies_all_users { Severity::Warning } else { Severity::Note };
            let what = "this denial was copied from the source";
            let remedy = "If it only stops the applications there, remove it here after the promotion.";
            differences.of(Kind::Acl).add(severity, &describe(acl), what, remedy).with_command(remove_command(acl));
        }
    }

    if link.spec.credentials.is_plain_text() {
        differences.of(Kind::Source).warning(
            "",
            "the settings for the source's TLS and authentication are stored unencrypted",
            "Set secrets.keys.location on every broker. The link then encrypts them by itself.",
        );
    }
    differences.truncate();
    differences
}
