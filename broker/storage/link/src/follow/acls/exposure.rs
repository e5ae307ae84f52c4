//! The new topics that wait for their ACLs, in a round that has not copied those.

use std::collections::BTreeSet;

use millrace_client::name_of;
use millrace_metadata::Image;
use millrace_metadata::acl::{Acl, Permission};

use crate::access::patterns::{covers, is_topic_grant, share_principal};
use crate::context::Context;
use crate::follow::siblings::siblings;
use crate::source::access;
use crate::source::snapshot::Snapshot;

/// Those that a grant from this source or this cluster's default would open, while a denial is unknown or not here.
pub(crate) async fn exposed_topics<'a>(cx: &Context, image: &Image, snapshot: &'a Snapshot) -> BTreeSet<&'a str> {
    let link = image.link_by_id(cx.link.id).unwrap_or(&cx.link);
    let selected = snapshot.metadata.topics.iter().map(name_of);
    let mut new: BTreeSet<&str> =
        selected.filter(|name| image.topic(name).is_none() && !link.has_deleted(name)).collect();
    if cx.settings.follows_acls && cx.host.allows_everyone() {
        return new;
    }

    let mut grants: Vec<&Acl> = image.acls().iter().map(|acl| &**acl).filter(|acl| is_topic_grant(acl)).collect();
    new.retain(|name| grants.iter().any(|grant| covers(grant, name)));
    if new.is_empty() {
        return new;
    }

    let copied: BTreeSet<&Acl> = siblings(image, link).chain([link]).flat_map(|it| &it.acls).collect();
    let Ok(described) = access::acls(&snapshot.client, image).await else {
        // A grant may also be that of a deleted link.
        new.retain(|name| {
            grants.iter().any(|grant| covers(grant, name) && (cx.settings.follows_acls || copied.contains(grant)))
        });
        return new;
    };

    let (mut source, _) = described.unwrap_or_default();
    grants.retain(|grant| copied.contains(grant) || source.binary_search(grant).is_ok());
    source.retain(|acl| acl.permission == Permission::Deny && !image.acls().contains(acl));
    new.retain(|name| {
        let mut denials = source.iter().filter(|denial| covers(denial, name));
        denials.any(|denial| grants.iter().any(|grant| covers(grant, name) && share_principal(grant, denial)))
    });
    new
}
