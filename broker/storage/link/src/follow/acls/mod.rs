//! Follows the source's ACLs, if the link asks for them.

mod compare;
mod exposure;
mod resources;

use std::collections::BTreeSet;

use millrace_metadata::Image;
use millrace_metadata::acl::{Acl, Permission};
use millrace_metadata::limits::LINK_ACLS_MAX;
use millrace_metadata::link::{Link, LinkCommand, LinkState};

pub(super) use self::exposure::exposed_topics;
use super::siblings::{groups_of_siblings, siblings};
use crate::access::patterns::{is_topic_grant, overlap};
use crate::access::plan::AclPlanner;
use crate::access::scope::AclScope;
use crate::access::text::describe;
use crate::access::unprotected;
use crate::comparison::Comparison;
use crate::context::Context;
use crate::error::LinkError;
use crate::findings::Findings;
use crate::known_groups::KnownGroups;
use crate::origins::{self, NOT_RETURNED, Origins, acl_item};
use crate::source::access;
use crate::source::snapshot::Snapshot;

pub(super) async fn follow(
    cx: &Context,
    snapshot: &Snapshot,
    groups: &KnownGroups,
    last: &Comparison,
) -> Result<Findings, LinkError> {
    let mut findings = Findings::default();
    if !cx.settings.follows_acls {
        return Ok(findings);
    }

    let (all, origins) = read(cx, snapshot, &mut findings).await?;
    adopt_revoked_grants(cx, &all).await?;

    let image = cx.host.image();
    let link = image.link_by_id(cx.link.id).unwrap_or(&cx.link);
    let allows_everyone = cx.host.allows_everyone();
    let (source, _) =
        AclScope { image: &image, link: Some(link), settings: &cx.settings, allows_everyone }.select(&all);
    let other_groups = groups_of_siblings(&image, link)?;
    let planner = AclPlanner {
        image: &image,
        owned: &link.acls,
        source: &source,
        topics: resources::topics(&image, link, snapshot, last).await?,
        groups: resources::groups(groups, &other_groups),
    };

    let mut wanted = planner.plan();
    compare::report(&planner, &wanted, &origins, &mut findings);
    let has_denials = limit(&planner, &mut wanted, &mut findings);

    let has_removals = link.acls.iter().any(|acl| !wanted.contains(acl));
    if has_removals && !snapshot.is_current().await? {
        return Err(LinkError::Unsuitable("the source deleted a topic while its ACLs were read".to_owned()));
    }

    let outdated = link.acls.iter().filter(|acl| all.binary_search(acl).is_err()).map(acl_item).collect();
    origins.store(&*cx.host, link, origins::ACLS, outdated).await?;
    if has_removals || has_additions(&image, link, &wanted) {
        submit(cx, Vec::from_iter(wanted)).await?;
    }

    if !has_denials {
        return Err(too_many_denials(&planner));
    }
    if cx.host.allows_everyone() {
        let acls = cx.host.image().acls().clone();
        unprotected::report(&planner.topics.followed, acls.iter().map(|acl| &**acl), true, &mut findings);
    }
    Ok(findings)
}

/// The source's ACLs in their order, without those that have come from this cluster.
async fn read(cx: &Context, snapshot: &Snapshot, findings: &mut Findings) -> Result<(Vec<Acl>, Origins), LinkError> {
    let image = cx.host.image();
    let link = image.link_by_id(cx.link.id).unwrap_or(&cx.link);
    let (all, origins) = match access::acls(&snapshot.client, &image).await? {
        Some(described) => described,
        None if link.acls.is_empty() => (Vec::new(), Origins::default()),
        None => {
            let why = "the source has no authorizer any more, so the copied ACLs stay as they are";
            return Err(LinkError::Unsuitable(format!("{why}; enable it, or set sync.topic.acls.enabled=false")));
        }
    };

    let own = origins.remember_own(&*cx.host, link, origins::ACLS, all.iter().map(acl_item).collect()).await?;
    let (returning, mut others): (Vec<Acl>, Vec<Acl>) = all.into_iter().partition(|acl| own.contains(&acl_item(acl)));
    for acl in returning {
        let mut grants = others.iter().filter(|it| it.permission == Permission::Allow);
        if acl.permission == Permission::Deny && grants.any(|grant| overlap(grant, &acl)) {
            others.push(acl);
        } else if !image.acls().contains(&acl) {
            findings.warning(&describe(&acl), NOT_RETURNED, "Add it here, or remove it at the source.");
        }
    }

    others.sort();
    Ok((others, origins))
}

/// A promoted or paused link removes no grant, although that may cover the copies of this one, which then removes it.
async fn adopt_revoked_grants(cx: &Context, source: &[Acl]) -> Result<(), LinkError> {
    let image = cx.host.image();
    let link = image.link_by_id(cx.link.id).unwrap_or(&cx.link);
    let stopped = siblings(&image, link).filter(|other| other.state != LinkState::Active);
    let revoked =
        stopped.flat_map(|other| &other.acls).filter(|acl| is_topic_grant(acl) && source.binary_search(acl).is_err());

    let scope = AclScope {
        image: &image,
        link: Some(link),
        settings: &cx.settings,
        allows_everyone: cx.host.allows_everyone(),
    };
    let mut acls: BTreeSet<&Acl> = link.acls.iter().filter(|acl| image.acls().contains(acl)).collect();
    let owned = acls.len();
    acls.extend(revoked.filter(|acl| image.acls().contains(acl) && scope.opens_copy(acl)));

    if acls.len() > owned && acls.len() <= LINK_ACLS_MAX {
        submit(cx, acls.into_iter().cloned().collect()).await?;
    }
    Ok(())
}

async fn submit(cx: &Context, acls: Vec<Acl>) -> Result<(), LinkError> {
    Ok(cx.submit(LinkCommand::SetAccess { version: cx.link.version, acls: Some(acls), quotas: None }).await?)
}

/// Leaves out new grants, and then new denials, so that revocations still arrive. Returns whether all denials fit.
fn limit(planner: &AclPlanner<'_>, wanted: &mut BTreeSet<Acl>, findings: &mut Findings) -> bool {
    let here = planner.image.acls();
    if wanted.len() > LINK_ACLS_MAX {
        wanted.retain(|acl| acl.permission == Permission::Deny || here.contains(acl) || planner.covers_frozen(acl));
        let what = format!("new grants are not copied, because the link would have more than {LINK_ACLS_MAX} ACLs");
        findings.problem("", what, "Add the ACLs of the warnings yourself, or select fewer topics.");
    }
    if wanted.len() <= LINK_ACLS_MAX {
        return true;
    }

    wanted.retain(|acl| here.contains(acl) || planner.covers_frozen(acl));
    wanted.extend(planner.owned.iter().filter(|acl| acl.permission == Permission::Deny && here.contains(acl)).cloned());
    false
}

fn too_many_denials(planner: &AclPlanner<'_>) -> LinkError {
    let cause = planner.topics.frozen.first().map(|topic| {
        format!(": since {topic} keeps its rules, a wildcard or prefixed ACL needs one for each other topic, unless you add it here")
    });
    LinkError::Unsuitable(format!(
        "new ACLs are not copied, because the link would have more than {LINK_ACLS_MAX}{}",
        cause.unwrap_or_default()
    ))
}

/// An ACL that another link has created counts too, because that link may drop it.
fn has_additions(image: &Image, link: &Link, wanted: &BTreeSet<Acl>) -> bool {
    let owned: BTreeSet<&Acl> = link.acls.iter().collect();
    let mut copied = image.links().values().flat_map(|link| &link.acls);

    wanted.iter().any(|acl| !image.acls().contains(acl))
        || copied.any(|acl| wanted.contains(acl) && !owned.contains(acl))
}
