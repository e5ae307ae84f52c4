//! Follows the ACLs and quotas of a link's source. A link never changes those that it has not created.

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::AclSet;
use millrace_metadata::acl::{Acl, AclFilter, Operation, Pattern, PatternFilter, Permission, ResourceKind, WILDCARD};
use millrace_metadata::limits::LINK_ACLS_MAX;
use millrace_metadata::link::{CopyState, Link};
use millrace_metadata::names::{SCHEMAS, SUBJECT_PREFIX, is_internal};
use millrace_metadata::quota::{ClientQuota, QuotaChange, QuotaEntity, QuotaValue};
use millrace_metadata::{ApiError, ErrorCode, Image, Record};

use crate::validation::limit_reached;
use crate::{Draft, acls, quotas};

pub(super) fn follow(
    draft: &mut Draft,
    link: &Link,
    acls: Option<&[Acl]>,
    quotas: Option<&[ClientQuota]>,
) -> Result<(), ApiError> {
    if acls.map_or(0, <[_]>::len).max(quotas.map_or(0, <[_]>::len)) > LINK_ACLS_MAX {
        return Err(limit_reached(format!(
            "A link copies at most {LINK_ACLS_MAX} ACLs and as many quotas; select fewer topics, or create them yourself."
        )));
    }

    let mut changed = link.clone();
    if let Some(source) = acls {
        let before = draft.image().acls().clone();
        revoke_in_other_links(draft, link, source);
        changed.acls = follow_acls(draft, link, source)?;
        check_frozen_topics(draft.image(), &before)?;
    }
    if let Some(source) = quotas {
        changed.quotas = follow_quotas(draft, &link.quotas, source)?;
    }

    if changed != *link {
        draft.push(Record::Link(Box::new(changed)));
    }
    Ok(())
}

/// A grant that the source has deleted must not stay because another link from that source no longer reads it.
fn revoke_in_other_links(draft: &mut Draft, link: &Link, source: &[Acl]) {
    let source: BTreeSet<&Acl> = source.iter().collect();
    let dropped = link.acls.iter().filter(|acl| acl.permission == Permission::Allow && !source.contains(acl));
    let revoked: BTreeSet<&Acl> = dropped.filter(|acl| is_always_selected(draft.image(), link, acl)).collect();

    for other in draft.image().links().clone().values() {
        let is_sibling = other.id != link.id && other.source_cluster_id == link.source_cluster_id;
        if is_sibling && other.acls.iter().any(|acl| revoked.contains(acl)) {
            let acls = other.acls.iter().filter(|acl| !revoked.contains(acl)).cloned().collect();
            draft.push(Record::Link(Box::new(Link { acls, ..Link::clone(other) })));
        }
    }
}

/// A link also drops the grant of a topic that it no longer selects.
fn is_always_selected(image: &Image, link: &Link, acl: &Acl) -> bool {
    let names_topic = acl.kind == ResourceKind::Topic && acl.pattern == Pattern::Literal && acl.name != WILDCARD;
    let topic = if acl.name.starts_with(SUBJECT_PREFIX) { SCHEMAS } else { &acl.name };

    !names_topic || image.topic(topic).and_then(|topic| topic.copy.as_ref()).is_some_and(|copy| copy.link == link.id)
}

/// For a link that is deleted with its copies. No later link would revoke what it leaves.
pub(super) fn delete_unless_needed(draft: &mut Draft, link: &Link) -> Result<(), ApiError> {
    let image = draft.image();
    if image.copies(link.id).next().is_some() || !link.deleted_topics.is_empty() {
        return Ok(());
    }

    let topics: BTreeSet<&str> = image.topics().map(|topic| &*topic.name).filter(|name| !is_internal(name)).collect();
    let shared: BTreeSet<&Acl> = image.links().values().filter(|it| it.id != link.id).flat_map(|it| &it.acls).collect();
    let (grants, denials): (Vec<&Acl>, Vec<&Acl>) = link
        .acls
        .iter()
        .filter(|acl| image.acls().contains(acl) && !shared.contains(acl))
        .partition(|acl| acl.permission == Permission::Allow);

    // The remaining topics keep their grants, and those users their groups and transactional ids.
    let mut needed: Vec<Acl> = grants.iter().flat_map(|acl| on_topics(acl, &topics)).take(LINK_ACLS_MAX + 1).collect();
    if needed.len() > LINK_ACLS_MAX {
        return Ok(());
    }
    let users: BTreeSet<String> = needed.iter().map(|acl| acl.principal.clone()).collect();
    let of_users = grants.into_iter().filter(|acl| acl.kind != ResourceKind::Topic && users.contains(&acl.principal));
    needed.extend(of_users.cloned());

    let is_in_use = !users.is_empty() || image.topics().any(|topic| topic.copy.is_some());
    needed.extend(denials.into_iter().filter(|acl| is_in_use || on_topics(acl, &topics).next().is_some()).cloned());

    follow_acls(draft, link, &needed)?;
    if !is_in_use {
        follow_quotas(draft, &link.quotas, &[])?;
    }
    Ok(())
}

/// What the ACL says about these topics alone.
fn on_topics<'a>(acl: &'a Acl, topics: &'a BTreeSet<&'a str>) -> impl Iterator<Item = Acl> {
    let is_wildcard = acl.pattern == Pattern::Literal && acl.name == WILDCARD;
    let is_pattern = is_wildcard || acl.pattern == Pattern::Prefixed;
    let prefix = if is_wildcard { "" } else { acl.name.as_str() };

    let covered =
        topics.range(prefix..).take_while(move |topic| **topic == prefix || (is_pattern && topic.starts_with(prefix)));
    let literals = covered.map(|topic| Acl { pattern: Pattern::Literal, name: (*topic).to_owned(), ..acl.clone() });
    let of_subjects = (acl.name.starts_with(SUBJECT_PREFIX) && topics.contains(SCHEMAS)).then(|| acl.clone());
    literals.chain(of_subjects).filter(|acl| acl.kind == ResourceKind::Topic)
}

/// Returns the ACLs that the link owns afterwards. One that several links copy stays until the last of them drops it.
fn follow_acls(draft: &mut Draft, link: &Link, source: &[Acl]) -> Result<Vec<Acl>, ApiError> {
    let links = draft.image().links().clone();
    let shared: BTreeSet<&Acl> = links.values().filter(|it| it.id != link.id).flat_map(|it| &it.acls).collect();
    let owned: BTreeSet<&Acl> = link.acls.iter().collect();
    let source: BTreeSet<&Acl> = source.iter().collect();

    for acl in owned.difference(&source) {
        if draft.image().acls().contains(acl) && !shared.contains(acl) {
            draft.push(Record::RemoveAcl(Box::new((*acl).clone())));
        }
    }

    let copied = source
        .into_iter()
        .filter(|acl| !draft.image().acls().contains(acl) || owned.contains(acl) || shared.contains(acl));
    let copied: Vec<Acl> = copied.cloned().collect();
    acls::create(draft, &copied).into_iter().collect::<Result<(), _>>()?;

    Ok(copied)
}

/// A promoted or failed copy keeps its rules. The command may have been decided while it was still copying.
fn check_frozen_topics(image: &Image, before: &AclSet) -> Result<(), ApiError> {
    let frozen = image.topics().filter(|topic| {
        topic.copy.as_ref().is_some_and(|copy| !matches!(copy.state, CopyState::Copying | CopyState::Promoting))
    });

    for topic in frozen {
        if rules_of(before, &topic.name) != rules_of(image.acls(), &topic.name) {
            let why = format!("The copy of {} has ended, and keeps its ACLs.", topic.name);
            return Err(ApiError::new(ErrorCode::InvalidUpdateVersion, why));
        }
    }
    Ok(())
}

/// What the ACLs say about a topic, whatever their patterns are.
fn rules_of<'a>(acls: &'a AclSet, topic: &str) -> BTreeSet<(&'a str, &'a str, Operation, Permission)> {
    let prefixes = (1..=topic.len()).filter_map(|end| Some((Pattern::Prefixed, topic.get(..end)?)));

    let mut rules = BTreeSet::new();
    for (pattern, name) in prefixes.chain([(Pattern::Literal, topic), (Pattern::Literal, WILDCARD)]) {
        let filter = AclFilter {
            kind: Some(ResourceKind::Topic),
            pattern: PatternFilter::Only(pattern),
            name: Some(name.to_owned()),
            principal: None,
            host: None,
            operation: None,
            permission: None,
        };
        rules.extend(
            acls.matching(&filter).into_iter().map(|it| (&*it.principal, &*it.host, it.operation, it.permission)),
        );
    }
    rules
}

/// Returns the quotas that the link owns afterwards. One that was set to another value here is no longer its own.
fn follow_quotas(
    draft: &mut Draft,
    owned: &[ClientQuota],
    source: &[ClientQuota],
) -> Result<Vec<ClientQuota>, ApiError> {
    let unchanged = owned.iter().filter(|quota| current_value(draft, quota) == quota.value);
    let mut dropped: BTreeMap<_, &ClientQuota> = unchanged.map(|quota| (key_of(quota), quota)).collect();

    let mut copied = Vec::new();
    for quota in source {
        if dropped.remove(&key_of(quota)).is_some() || current_value(draft, quota).is_none() {
            copied.push(quota.clone());
        }
    }

    let removals = dropped.into_values().map(|quota| change(quota, None));
    let updates = copied.iter().map(|quota| change(quota, quota.value));
    for change in removals.chain(updates) {
        quotas::change_one(draft, &change)?;
    }

    Ok(copied)
}

fn current_value(draft: &Draft, quota: &ClientQuota) -> Option<QuotaValue> {
    draft.image().quotas().get(&quota.entity)?.get(quota.key)
}

fn key_of(quota: &ClientQuota) -> (QuotaEntity, &'static str) {
    (quota.entity.clone(), quota.key.name())
}

fn change(quota: &ClientQuota, value: Option<QuotaValue>) -> QuotaChange {
    QuotaChange { entity: quota.entity.clone(), limits: vec![(quota.key, value)] }
}
