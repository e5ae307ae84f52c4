//! Follows the source's ACLs, if the link asks for them.

use std::collections::BTreeSet;

use millrace_client::name_of;
use millrace_metadata::acl::{Acl, Permission};
use millrace_metadata::limits::LINK_ACLS_MAX;
use millrace_metadata::link::{CopyState, Link, LinkCommand};
use millrace_metadata::{Image, TopicImage};

use crate::access::patterns::{covers, is_topic_grant};
use crate::access::plan::{AclPlanner, Resources};
use crate::access::scope::AclScope;
use crate::access::text::{add_command, describe, remove_command};
use crate::comparison::Comparison;
use crate::context::Context;
use crate::error::LinkError;
use crate::findings::{Findings, Severity};
use crate::known_groups::KnownGroups;
use crate::origins::{self, Origins, acl_item};
use crate::source::access;
use crate::source::snapshot::Snapshot;

pub(super) async fn follow(
    cx: &Context,
    snapshot: &Snapshot,
    groups: &KnownGroups,
    last: &Comparison,
) -> Result<Findings, LinkError> {
    if !cx.settings.follows_acls {
        return Ok(Findings::default());
    }

    let described = access::acls(&snapshot.client, &cx.host.image()).await?;
    let image = cx.host.image();
    let link = image.link_by_id(cx.link.id).unwrap_or(&cx.link);
    let (all, origins) = match described {
        Some(described) => described,
        None if link.acls.is_empty() => (Vec::new(), Origins::default()),
        None => {
            let why = "the source has no authorizer any more, so the copied ACLs stay as they are";
            return Err(LinkError::Unsuitable(format!("{why}; enable it, or set sync.topic.acls.enabled=false")));
        }
    };

    let (source, _) = AclScope { image: &image, link: Some(link), settings: &cx.settings }.select(&all);
    let topics = topics(&image, link, snapshot, last);
    let planner = AclPlanner { image: &image, owned: &link.acls, source: &source, topics, groups: group_names(groups) };
    let mut wanted = planner.plan();
    let mut findings = compare(&planner, &wanted);

    // Revocations and denials must still arrive.
    if wanted.len() > LINK_ACLS_MAX {
        wanted.retain(|acl| {
            acl.permission == Permission::Deny || image.acls().contains(acl) || planner.covers_frozen(acl)
        });
        let what = format!("new grants are not copied, because the link would have more than {LINK_ACLS_MAX} ACLs");
        findings.problem("", what, "Add the ACLs of the warnings yourself, or select fewer topics.");
    }

    let has_removals = link.acls.iter().any(|acl| !wanted.contains(acl));
    if has_removals && !snapshot.is_current().await? {
        return Err(LinkError::Unsuitable("the source deleted a topic while its ACLs were read".to_owned()));
    }

    let outdated = link.acls.iter().filter(|acl| all.binary_search(acl).is_err()).map(acl_item).collect();
    origins.store(&*cx.host, link, origins::ACLS, outdated).await?;

    if has_removals || has_additions(&image, link, &wanted) {
        let acls = Some(Vec::from_iter(wanted));
        cx.submit(LinkCommand::SetAccess { version: cx.link.version, acls, quotas: None }).await?;
    }
    Ok(findings)
}

/// The new topics that a grant from this source would open, while a denial of theirs is unknown or not here.
pub(super) async fn exposed_topics<'a>(cx: &Context, image: &Image, snapshot: &'a Snapshot) -> BTreeSet<&'a str> {
    let siblings = image.links().values().filter(|other| other.source_cluster_id == cx.link.source_cluster_id);
    let grants: Vec<&Acl> =
        siblings.flat_map(|it| &it.acls).filter(|it| is_topic_grant(it) && image.acls().contains(it)).collect();

    let link = image.link_by_id(cx.link.id).unwrap_or(&cx.link);
    let mut opened: BTreeSet<&str> = snapshot.metadata.topics.iter().map(name_of).collect();
    opened.retain(|name| {
        image.topic(name).is_none() && !link.has_deleted(name) && grants.iter().any(|acl| covers(acl, name))
    });

    if !opened.is_empty()
        && let Ok(described) = access::acls(&snapshot.client, image).await
    {
        let (mut absent, _) = described.unwrap_or_default();
        absent.retain(|acl| acl.permission == Permission::Deny && !image.acls().contains(acl));
        opened.retain(|name| absent.iter().any(|acl| covers(acl, name)));
    }
    opened
}

fn topics<'a>(image: &'a Image, link: &'a Link, snapshot: &'a Snapshot, last: &Comparison) -> Resources<'a> {
    let mut frozen: BTreeSet<&str> = link.deleted_topics.iter().map(String::as_str).collect();
    let selected = snapshot.metadata.topics.iter().map(name_of);
    let mut followed: BTreeSet<&str> =
        selected.filter(|name| image.topic(name).is_none() && !frozen.contains(name)).collect();

    // Another link from the same source may copy a topic that a prefixed ACL of this one covers.
    for sibling in image.links().values().filter(|other| other.source_cluster_id == link.source_cluster_id) {
        for (topic, copy) in image.copies(sibling.id) {
            let is_copying = matches!(copy.state, CopyState::Copying | CopyState::Promoting);
            let is_lost = if sibling.id == link.id {
                snapshot.source_of(topic).is_none() || has_shrunk(snapshot, last, topic)
            } else {
                snapshot.metadata.topics.is_empty()
            };
            let topics = if is_copying && !is_lost { &mut followed } else { &mut frozen };
            topics.insert(&topic.name);
        }
    }

    Resources { followed, frozen }
}

/// The source has lost records, so the copy is about to fail.
fn has_shrunk(snapshot: &Snapshot, last: &Comparison, topic: &TopicImage) -> bool {
    let mut ends = snapshot.ends.of_topic(&topic.name);
    ends.any(|(index, now)| {
        last.source_ends(topic.id, index).is_some_and(|last| now.high_watermark < last.high_watermark)
    })
}

/// A group keeps its rules once it has moved, or one of its topics is promoted.
fn group_names(groups: &KnownGroups) -> Resources<'_> {
    let frozen: BTreeSet<&str> = groups.moved.keys().chain(groups.last_copied.keys()).map(String::as_str).collect();
    let followed = groups.copied.keys().map(String::as_str).filter(|id| !frozen.contains(id)).collect();
    Resources { followed, frozen }
}

/// An ACL that another link has created counts too, because that link may drop it.
fn has_additions(image: &Image, link: &Link, wanted: &BTreeSet<Acl>) -> bool {
    let owned: BTreeSet<&Acl> = link.acls.iter().collect();
    let mut copied = image.links().values().flat_map(|link| &link.acls);

    wanted.iter().any(|acl| !image.acls().contains(acl))
        || copied.any(|acl| wanted.contains(acl) && !owned.contains(acl))
}

fn compare(planner: &AclPlanner<'_>, wanted: &BTreeSet<Acl>) -> Findings {
    const FROZEN: &str = "the topics and groups that no longer follow the source";

    let mut findings = Findings::default();
    for acl in planner.source.iter().filter(|acl| !wanted.contains(acl)) {
        let what = format!("this ACL of the source is not applied to {FROZEN}");
        findings.warning(&describe(acl), what, "Add it here if it should be.").with_command(add_command(acl));
    }

    let source: BTreeSet<&Acl> = planner.source.iter().collect();
    for acl in wanted.iter().filter(|acl| !source.contains(acl) && !planner.covers_followed(acl)) {
        let what = format!("the source no longer has this ACL, which stays for {FROZEN}");
        findings.warning(&describe(acl), what, "Remove it with `millrace acl remove` if it should not.");
    }

    let owned: BTreeSet<&Acl> = planner.owned.iter().collect();
    for acl in planner.image.acls().iter().map(|acl| &**acl).filter(|acl| !wanted.contains(acl) && !owned.contains(acl))
    {
        if is_topic_grant(acl) && planner.covers_followed(acl) {
            let what = "this ACL applies to copies, and the source does not have it";
            findings
                .add(Severity::Note, &describe(acl), what, "Remove it if it was revoked there.")
                .with_command(remove_command(acl));
        }
    }
    findings
}
