//! The clusters through which an ACL, a quota, a topic or a group's setting has been copied.
//!
//! A Millrace source sends them with the items, and a link leaves out what has passed through its own cluster.
//! Otherwise two clusters that copy each other would restore what one of them has deleted.
//!
//! What a promoted link has copied belongs to its cluster, and a later link may copy it back. Its origins are therefore
//! sent as `<cluster id>@<time of the promotion>`. A deleted link leaves them behind in that form.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_metadata::acl::{Acl, Permission};
use millrace_metadata::limits::LINK_ACLS_MAX;
use millrace_metadata::link::{Link, LinkState};
use millrace_metadata::quota::ClientQuota;
use millrace_metadata::{Image, ResourceKind};
use millrace_wire::extensions::{CopyOrigin, CopyOrigins, Details, Tagged, TaggedFields};
use millrace_wire::messages::describe_configs_response::DescribeConfigsResult;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::access::patterns::{covers, matching, names_one};
use crate::documents;
use crate::error::LinkError;
use crate::host::LinkHost;

/// The names of the documents that have the origins as the source has sent them.
pub(crate) const ACLS: &str = "origins/acls";
pub(crate) const QUOTAS: &str = "origins/quotas";
pub(crate) const TOPICS: &str = "origins/topics";
pub(crate) const SETTINGS: &str = "origins/group-settings";
pub(crate) const OWNED_SETTINGS: &str = "group-settings";

pub(crate) const NOT_RETURNED: &str = "not copied, because it has come from this cluster, which no longer has it";

/// By group and setting: the value that the link has set, and during a change also the one before.
pub(crate) type OwnedSettings = BTreeMap<String, BTreeMap<String, BTreeSet<String>>>;

/// Cluster ids by item.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origins(BTreeMap<String, BTreeSet<String>>);

impl Origins {
    pub fn add_from(&mut self, response: &TaggedFields) {
        for origin in CopyOrigins::among(response).unwrap_or_default().origins {
            self.0.entry(origin.item).or_default().extend(origin.cluster_ids);
        }
    }

    pub fn is_from(&self, image: &Image, item: &str) -> bool {
        self.0.get(item).is_some_and(|clusters| clusters.contains(&*image.cluster_id))
    }

    /// Whether the item has come from this cluster through a link that was promoted after the creation of `link`.
    fn was_from(&self, image: &Image, link: &Link, item: &str) -> bool {
        let mut ended = self.0.get(item).into_iter().flatten().filter_map(|origin| origin.split_once('@'));
        ended.any(|(cluster, ms)| cluster == &*image.cluster_id && ms.parse().is_ok_and(|ms: i64| ms > link.created_ms))
    }

    /// Those of `unmarked`, the source's other items, that it has had ever since it named this cluster as their origin.
    pub async fn remember_own(
        &self,
        host: &dyn LinkHost,
        link: &Link,
        name: &str,
        unmarked: BTreeSet<String>,
    ) -> Result<BTreeSet<String>, LinkError> {
        let image = host.image();
        let mut own = BTreeSet::new();

        documents::update(host, link, &format!("{name}/own"), |stored: &mut BTreeSet<String>| {
            stored.extend(self.0.keys().filter(|item| self.was_from(&image, link, item)).cloned());
            stored.retain(|item| unmarked.contains(item));
            own.clone_from(stored);
            stored.extend(self.0.keys().filter(|item| self.is_from(&image, item)).cloned());
        })
        .await?;
        Ok(own)
    }

    /// Call it before the items change. Those that the source no longer has keep their origins while they are here.
    pub async fn store(
        &self,
        host: &dyn LinkHost,
        link: &Link,
        name: &str,
        outdated: BTreeSet<String>,
    ) -> Result<(), LinkError> {
        let image = host.image();

        documents::update(host, link, name, |stored: &mut Origins| {
            stored.0.retain(|item, _| outdated.contains(item));
            stored.0.extend(self.0.clone().into_iter().filter(|(item, _)| !self.is_from(&image, item)));
        })
        .await
    }

    fn add(&mut self, image: &Image, link: &Link, name: &str, items: impl Iterator<Item = String>) {
        let mut earlier: Origins = documents::read(image, link, name).unwrap_or_default();
        let promoted_ms = image.copies(link.id).map(|(_, copy)| copy.since_ms).max().unwrap_or(i64::MAX);

        for item in items {
            let clusters = earlier.0.remove(&item).unwrap_or_default();
            let origins = clusters
                .into_iter()
                .chain([link.source_cluster_id.clone()])
                .map(|origin| if link.state == LinkState::Promoted { ended_by(&origin, promoted_ms) } else { origin });
            self.0.entry(item).or_default().extend(origins);
        }
    }

    fn of_deleted_links(image: &Image, name: &str) -> Origins {
        documents::read_at(image, &documents::lasting_key(name)).unwrap_or_default()
    }

    fn into_fields(self) -> TaggedFields {
        let origins = self.0.into_iter().map(|(item, ids)| CopyOrigin { item, cluster_ids: Vec::from_iter(ids) });
        CopyOrigins { origins: origins.collect() }.tagged()
    }
}

/// Call it before the link is deleted, because its ACLs, quotas and group settings stay.
pub(crate) async fn keep_after_deletion(host: &dyn LinkHost, link: &Link) -> Result<(), LinkError> {
    let image = host.image();
    let now_ms = host.now_ms();
    let owned: OwnedSettings = documents::read(&image, link, OWNED_SETTINGS).unwrap_or_default();
    let settings = owned.iter().flat_map(|(group, keys)| keys.keys().map(|key| setting_item(group, key)));
    let kinds: [(&str, Vec<String>); 3] = [
        (ACLS, link.acls.iter().map(acl_item).collect()),
        (QUOTAS, link.quotas.iter().map(quota_item).collect()),
        (SETTINGS, settings.collect()),
    ];

    for (name, items) in kinds {
        let mut left = Origins::default();
        left.add(&image, link, name, items.into_iter());

        documents::update_at(host, documents::lasting_key(name), |stored: &mut Origins| {
            stored.0.extend(
                left.0
                    .iter()
                    .map(|(item, origins)| (item.clone(), origins.iter().map(|it| ended_by(it, now_ms)).collect())),
            );
            if stored.0.len() > LINK_ACLS_MAX {
                stored.0.retain(|item, _| left.0.contains_key(item));
            }
        })
        .await?;
    }
    Ok(())
}

/// The origin for a link that has ended at `at_ms`, unless an earlier one had ended before.
fn ended_by(origin: &str, at_ms: i64) -> String {
    let (cluster, earlier_ms) = origin.split_once('@').unwrap_or((origin, ""));
    format!("{cluster}@{}", earlier_ms.parse().map_or(at_ms, |ms: i64| ms.min(at_ms)))
}

pub(crate) fn acl_item(acl: &Acl) -> String {
    let codes = [acl.kind.code(), acl.pattern.code(), acl.operation.code(), acl.permission.code()];
    json!([codes, acl.name, acl.principal, acl.host]).to_string()
}

pub(crate) fn quota_item(quota: &ClientQuota) -> String {
    json!([quota.entity.parts(), quota.key.name()]).to_string()
}

pub(crate) fn setting_item(group: &str, key: &str) -> String {
    json!([group, key]).to_string()
}

pub(crate) fn request() -> TaggedFields {
    Details { is_wanted: true }.tagged()
}

/// Whether a request with these fields comes from a link.
pub fn are_requested(request: &TaggedFields) -> bool {
    Details::among(request).is_some_and(|details| details.is_wanted)
}

/// The fields of a DescribeAcls response.
pub fn of_acls(image: &Image) -> TaggedFields {
    let mut origins = Origins::of_deleted_links(image, ACLS);

    for link in image.links().values() {
        let promoted =
            image.copies(link.id).filter(|(_, copy)| !copy.is_read_only() && link.state != LinkState::Promoted);
        let promoted: BTreeSet<&str> = promoted.map(|(topic, _)| &*topic.name).collect();
        origins.add(image, link, ACLS, link.acls.iter().filter(|acl| !is_promoted(acl, &promoted)).map(acl_item));
    }
    origins.into_fields()
}

/// The grants of a promoted topic belong to this cluster, and so do all denials that limit them.
fn is_promoted(acl: &Acl, promoted: &BTreeSet<&str>) -> bool {
    (names_one(acl) || acl.permission == Permission::Deny)
        && matching(acl, promoted).next().is_some_and(|topic| covers(acl, topic))
}

/// The fields of a DescribeClientQuotas response.
pub fn of_quotas(image: &Image) -> TaggedFields {
    let mut origins = Origins::of_deleted_links(image, QUOTAS);

    for link in image.links().values() {
        origins.add(image, link, QUOTAS, link.quotas.iter().map(quota_item));
    }
    origins.into_fields()
}

/// The fields of a DescribeConfigs response, which was built between the two images.
pub fn of_configs(images: &[Arc<Image>; 2], results: &[DescribeConfigsResult]) -> TaggedFields {
    let groups: BTreeSet<&str> = described(results, ResourceKind::Group).collect();
    let mut origins = Origins::of_deleted_links(&images[1], SETTINGS);
    origins.0.retain(|item, _| serde_json::from_str::<[String; 2]>(item).is_ok_and(|it| groups.contains(&*it[0])));

    for image in images {
        for link in image.links().values() {
            let copies = described(results, ResourceKind::Topic).filter(|name| {
                let copy = image.topic(name).and_then(|topic| topic.copy.as_ref());
                copy.is_some_and(|copy| copy.link == link.id && copy.is_read_only())
            });
            origins.add(image, link, TOPICS, copies.map(str::to_owned));

            let owned: OwnedSettings = documents::read(image, link, OWNED_SETTINGS).unwrap_or_default();
            let groups = described(results, ResourceKind::Group).filter_map(|group| owned.get_key_value(group));
            let settings = groups.flat_map(|(group, keys)| keys.keys().map(|key| setting_item(group, key)));
            origins.add(image, link, SETTINGS, settings);
        }
    }
    origins.into_fields()
}

fn described(results: &[DescribeConfigsResult], kind: ResourceKind) -> impl Iterator<Item = &str> {
    let described = results.iter().filter(move |result| result.error_code == 0 && result.resource_type == kind.code());
    described.map(|result| result.resource_name.as_str())
}
