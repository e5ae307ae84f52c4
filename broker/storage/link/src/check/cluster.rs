//! What the source has beside its topics: groups, ACLs, quotas and users.

use std::collections::BTreeSet;

use millrace_client::{Broker, Client};
use millrace_metadata::acl::{Acl, Pattern, ResourceKind};
use millrace_metadata::limits::LINK_ACLS_MAX;
use millrace_metadata::names::is_internal;
use millrace_wire::messages::{DescribeUserScramCredentialsRequest, MetadataResponse};

use crate::error::LinkError;
use crate::findings::Findings;
use crate::follow::access::{AclScope, RIGHTS_REMEDY, names_one, source_acls, source_quotas};
use crate::settings::LinkSettings;
use crate::source::groups;
use crate::topic_plan::TopicPlanner;

/// Returns the number of groups whose offsets would be copied.
pub(super) async fn check(
    client: &Client,
    metadata: &MetadataResponse,
    planner: &TopicPlanner<'_>,
    findings: &mut Findings,
) -> usize {
    let settings = planner.link;
    let scope = AclScope { image: planner.image, link: None, settings };

    let acls = source_acls(client).await.map(|all| Vec::from_iter(all.into_iter().filter(|acl| scope.contains(acl))));
    if settings.follows_acls
        && let Ok(acls) = &acls
    {
        check_effect(acls, planner, findings);
    }
    check_access(
        "ACLs",
        acls.map(|acls| acls.len()),
        settings.follows_acls,
        "Add --acls, or create them here yourself.",
        findings,
    );

    let quotas = source_quotas(client).await.map(|quotas| quotas.len());
    check_access("quotas", quotas, settings.follows_quotas, "Add --quotas, or set them here yourself.", findings);

    let users = client.send(&DescribeUserScramCredentialsRequest::default().with_users(None)).await;
    for user in users.iter().flat_map(|response| &response.results) {
        let remedy = "Create these users with `millrace user create`.";
        findings.warning(&user.user, "no client can read a SCRAM user's password, so it is not copied", remedy);
    }

    if !settings.follows_offsets {
        return 0;
    }
    count_groups(client, metadata, settings, findings).await.unwrap_or_else(|error| {
        findings.problem("", error, "Repair the source, or set sync.group.offsets.enabled=false.");
        0
    })
}

/// Finds copied ACLs that would have no effect here, or an effect on other topics than the copies.
fn check_effect(acls: &[Acl], planner: &TopicPlanner<'_>, findings: &mut Findings) {
    if !acls.is_empty() && !planner.host.has_authorizer {
        let remedy = "Set authorizer.class.name on every node before clients connect.";
        findings.warning("", "this cluster has no authorizer, so the copied ACLs restrict nothing", remedy);
    }

    let prefixes: BTreeSet<&str> = acls
        .iter()
        .filter(|acl| acl.kind == ResourceKind::Topic && !names_one(acl))
        .map(|acl| if acl.pattern == Pattern::Literal { "" } else { acl.name.as_str() })
        .collect();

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
        Err(error) if is_requested => findings.problem("", error, RIGHTS_REMEDY),
        Ok(_) | Err(_) => {}
    }
}

async fn count_groups(
    client: &Client,
    metadata: &MetadataResponse,
    settings: &LinkSettings,
    findings: &mut Findings,
) -> Result<usize, LinkError> {
    let mut count = 0;

    for broker in metadata.brokers.iter().map(Broker::from) {
        let mut listed = groups::list(client, &broker).await?;
        listed.retain(|group| settings.selects_group(&group.id));
        for group in listed.iter().filter(|group| group.is_share) {
            let remedy = "Let it finish at the source, and set its start here with `millrace group reset-offsets`.";
            findings.warning(&group.id, "the state of a share group is not copied", remedy);
        }

        let ids: Vec<&str> = listed.iter().filter(|group| !group.is_share).map(|group| group.id.as_str()).collect();
        let coordinator = client.broker(&broker).connection().await?;
        for (id, found) in ids.iter().zip(groups::offsets(&coordinator, &ids).await?) {
            if found.error == Some(millrace_metadata::ErrorCode::GroupAuthorizationFailed) {
                let remedy = "Allow the link's user Describe on the group, or exclude the group.";
                findings.problem(id, "the source refuses the group's offsets", remedy);
            }
            count += usize::from(found.offsets.iter().any(|offset| settings.selects_topic(&offset.topic)));
        }
    }
    Ok(count)
}
