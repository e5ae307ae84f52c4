//! What the source has beside its topics: groups, ACLs, quotas and users.

use std::collections::{BTreeMap, BTreeSet};

use millrace_client::name_of;
use millrace_metadata::acl::{Acl, ResourceKind};
use millrace_metadata::config::validate_group;
use millrace_metadata::limits::LINK_ACLS_MAX;
use millrace_metadata::names::is_internal;

use crate::access::patterns::{names_one, prefix};
use crate::access::scope::AclScope;
use crate::access::text::{add_command, command, describe, flag};
use crate::access::unprotected;
use crate::error::LinkError;
use crate::findings::Findings;
use crate::group_offsets::Stability;
use crate::host::LinkHost;
use crate::source::access::{self, RIGHTS_REMEDY};
use crate::source::group_settings;
use crate::source::groups::{GroupReader, report_error};
use crate::source::snapshot::Snapshot;
use crate::topic_plan::TopicPlanner;

/// Returns the number of groups whose offsets would be copied.
pub(super) async fn check(
    host: &dyn LinkHost,
    snapshot: &Snapshot,
    planner: &TopicPlanner<'_>,
    findings: &mut Findings,
) -> usize {
    let settings = planner.link;
    let acls = count_acls(host, snapshot, planner, findings).await;
    check_access("ACLs", acls, settings.follows_acls, "Add --acls, or create them here yourself.", findings);

    let quotas = access::quotas(&snapshot.client, planner.image, findings).await.map(|(quotas, _)| quotas.len());
    check_access("quotas", quotas, settings.follows_quotas, "Add --quotas, or set them here yourself.", findings);

    let users = snapshot.client.describe_scram_users(None).await;
    if let Err(error) = &users {
        findings.warning(
            "",
            format!("the source's SCRAM users are unknown, and are not copied: {error}"),
            RIGHTS_REMEDY,
        );
    }
    for (user, credentials) in users.unwrap_or_default() {
        let here = planner.image.scram().of(&user);
        if here.is_none_or(|here| credentials.keys().any(|mechanism| !here.contains_key(mechanism))) {
            let mechanisms: BTreeSet<_> =
                credentials.keys().chain(here.into_iter().flat_map(|here| here.keys())).collect();
            let flags = mechanisms.into_iter().map(|mechanism| flag("mechanism", mechanism.name()));
            let flags = flags.chain(here.map(|_| "--replace".to_owned())).collect();

            let what = "no client can read a SCRAM user's password, so it is not copied";
            let remedy = "Create the user here. The command asks for the password.";
            findings.warning(&user, what, remedy).with_command(command("user create", &[&user], flags));
        }
    }

    count_groups(snapshot, planner, findings).await
}

async fn count_acls(
    host: &dyn LinkHost,
    snapshot: &Snapshot,
    planner: &TopicPlanner<'_>,
    findings: &mut Findings,
) -> Result<usize, LinkError> {
    let Some((all, _)) = access::acls(&snapshot.client, planner.image).await? else { return Ok(0) };
    let allows_everyone = host.allows_everyone();
    let scope = AclScope { image: planner.image, link: None, settings: planner.link, allows_everyone };
    let (selected, others) = scope.select(&all);
    if !planner.link.follows_acls {
        return Ok(selected.len());
    }

    check_effect(&selected, planner, findings);
    if planner.host.has_authorizer {
        let topics = snapshot.metadata.topics.iter().map(name_of).collect();
        let acls = selected.iter().chain(planner.image.acls().iter().map(|acl| &**acl));
        unprotected::report(&topics, acls, allows_everyone, findings);
    }

    for acl in others.iter().filter(|acl| !planner.image.acls().contains(acl)) {
        let what = if matches!(acl.kind, ResourceKind::Topic | ResourceKind::Group) {
            "this ACL is not copied, because the link does not copy what it names"
        } else {
            "this ACL is not copied, so that the source's administrators and brokers do not control this cluster"
        };
        findings.warning(&describe(acl), what, "Add it if its user needs it here.").with_command(add_command(acl));
    }

    let remedy = "Copy those that you need from its server.properties to super.users on every node here.";
    findings.warning("", "the source's super users need no ACLs, and are not copied", remedy);
    Ok(selected.len())
}

/// Finds copied ACLs that would have no effect here, or an effect on other topics than the copies.
fn check_effect(acls: &[Acl], planner: &TopicPlanner<'_>, findings: &mut Findings) {
    if !acls.is_empty() && !planner.host.has_authorizer {
        let remedy = "Set authorizer.class.name on every node before clients connect.";
        findings.warning("", "this cluster has no authorizer, so the copied ACLs restrict nothing", remedy);
    }

    let prefixes: BTreeSet<&str> =
        acls.iter().filter(|acl| acl.kind == ResourceKind::Topic && !names_one(acl)).map(prefix).collect();

    for topic in planner.image.topics().filter(|topic| !is_internal(&topic.name) && has_prefix(&topic.name, &prefixes))
    {
        findings.warning(
            &topic.name,
            "a wildcard or prefixed ACL of the source would also apply to this topic of this cluster",
            "If it must not, leave out --acls and create the ACLs yourself.",
        );
    }
}

fn has_prefix(name: &str, prefixes: &BTreeSet<&str>) -> bool {
    (0..=name.len()).filter_map(|end| name.get(..end)).any(|it| prefixes.contains(it))
}

fn check_access(
    what: &str,
    found: Result<usize, LinkError>,
    is_requested: bool,
    remedy: &'static str,
    findings: &mut Findings,
) {
    match found {
        Ok(count) if count > 0 && !is_requested => {
            findings.warning("", format!("{count} {what} of the source are not copied"), remedy);
        }
        Ok(count) if count > LINK_ACLS_MAX => {
            let what = format!("the source has {count} {what}, and a link copies at most {LINK_ACLS_MAX}");
            findings.problem("", what, "Select fewer topics and groups, or create them here yourself.");
        }
        Err(error) if is_requested => _ = findings.problem("", error, RIGHTS_REMEDY),
        Ok(_) | Err(_) => {}
    }
}

async fn count_groups(snapshot: &Snapshot, planner: &TopicPlanner<'_>, findings: &mut Findings) -> usize {
    const REMEDY: &str = "Repair the source, or set sync.group.offsets.enabled=false.";

    let reader = GroupReader { client: &snapshot.client, settings: planner.link, stability: Stability::Committed };
    let source = reader.read(&snapshot.metadata, BTreeMap::new()).await;
    for error in source.failures {
        findings.problem("", LinkError::Source(error), REMEDY);
    }
    for (id, code) in source.groups.iter().filter_map(|(id, group)| Some((id, group.offsets.error?))) {
        report_error(id, code, findings);
    }

    let ids = source.groups.keys().cloned().collect();
    match group_settings::read(snapshot, planner.image, planner.link, ids, findings).await {
        Err(error) => _ = findings.problem("", error, REMEDY),
        Ok((settings, _)) => {
            for (id, values) in settings {
                for error in values.iter().filter_map(|(key, value)| validate_group(key, value).err()) {
                    findings.problem(&id, error.message, "Add the setting to the link's config.properties.exclude.");
                }
            }
        }
    }

    source.groups.values().filter(|group| group.offsets.names().any(|topic| snapshot.named(topic).is_some())).count()
}
