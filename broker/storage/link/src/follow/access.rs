//! Follows the source's ACLs and client quotas, if the link asks for them.

use std::collections::BTreeSet;

use millrace_client::Client;
use millrace_client::admin::acls::ALL_ACLS;
use millrace_metadata::acl::{Acl, Operation, Pattern, Permission, ResourceKind, WILDCARD};
use millrace_metadata::link::{Link, LinkCommand};
use millrace_metadata::quota::{ClientQuota, QuotaEntity, QuotaKey};
use millrace_metadata::{ErrorCode, Image, TopicImage};

use crate::context::Context;
use crate::error::LinkError;
use crate::settings::LinkSettings;

pub(crate) const RIGHTS_REMEDY: &str = "Allow the link's user Describe and DescribeConfigs on the source's cluster.";

pub(super) async fn follow_acls(cx: &Context, client: &Client) -> Result<(), LinkError> {
    if !cx.settings.follows_acls {
        return Ok(());
    }

    let mut acls = source_acls(client).await?;
    let image = cx.host.image();
    let Some(link) = image.link_by_id(cx.link.id) else { return Ok(()) };
    let scope = AclScope { image: &image, link: Some(link), settings: &cx.settings };
    acls.retain(|acl| scope.contains(acl));

    if needs_acls(&image, link, &acls) {
        cx.submit(LinkCommand::SetAccess { version: cx.link.version, acls: Some(acls), quotas: None }).await?;
    }
    Ok(())
}

pub(super) async fn follow_quotas(cx: &Context, client: &Client) -> Result<(), LinkError> {
    if !cx.settings.follows_quotas {
        return Ok(());
    }

    let quotas = source_quotas(client).await?;
    let image = cx.host.image();

    if image.link_by_id(cx.link.id).is_some_and(|link| needs_quotas(&image, link, &quotas)) {
        cx.submit(LinkCommand::SetAccess { version: cx.link.version, acls: None, quotas: Some(quotas) }).await?;
    }
    Ok(())
}

/// Empty if the source has no authorizer.
pub(crate) async fn source_acls(client: &Client) -> Result<Vec<Acl>, LinkError> {
    match client.describe_acls(&ALL_ACLS).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(Vec::new()),
        acls => Ok(acls?),
    }
}

/// The ACLs of the source that a link copies.
pub(crate) struct AclScope<'a> {
    pub image: &'a Image,
    /// `None` before its creation.
    pub link: Option<&'a Link>,
    pub settings: &'a LinkSettings,
}

impl AclScope<'_> {
    /// Rights on the cluster stay behind, so that the source's administrators and brokers do not control this one.
    /// A DENY outside the link's patterns is copied, because it may limit a wildcard or a prefix.
    pub fn contains(&self, acl: &Acl) -> bool {
        let is_denial = acl.permission == Permission::Deny;

        match acl.kind {
            ResourceKind::Topic if names_one(acl) => match self.image.topic(&acl.name) {
                Some(topic) => self.owns(topic),
                None => is_denial || self.settings.selects_topic(&acl.name),
            },
            ResourceKind::Group if names_one(acl) => is_denial || self.settings.selects_group(&acl.name),
            ResourceKind::Topic | ResourceKind::Group | ResourceKind::TransactionalId => true,
            ResourceKind::Cluster => acl.operation == Operation::IdempotentWrite,
            _ => false,
        }
    }

    fn owns(&self, topic: &TopicImage) -> bool {
        self.link.is_some_and(|link| {
            topic.copy.as_ref().is_some_and(|copy| copy.link == link.id) || link.has_deleted(&topic.name)
        })
    }
}

pub(crate) fn names_one(acl: &Acl) -> bool {
    acl.pattern == Pattern::Literal && acl.name != WILDCARD
}

/// Leaves out the kinds of quotas that this version does not know.
pub(crate) async fn source_quotas(client: &Client) -> Result<Vec<ClientQuota>, LinkError> {
    let mut quotas = Vec::new();

    for quota in client.describe_quotas(None).await? {
        for (name, value) in quota.limits {
            if let Ok(key) = QuotaKey::of(&quota.entity, &name)
                && let Ok(value) = key.value(value)
            {
                quotas.push(ClientQuota { entity: quota.entity.clone(), key, value: Some(value) });
            }
        }
    }
    Ok(quotas)
}

fn needs_acls(image: &Image, link: &Link, source: &[Acl]) -> bool {
    let wanted: BTreeSet<&Acl> = source.iter().collect();
    source.iter().any(|acl| !image.acls().contains(acl)) || link.acls.iter().any(|acl| !wanted.contains(acl))
}

fn needs_quotas(image: &Image, link: &Link, source: &[ClientQuota]) -> bool {
    let wanted: BTreeSet<_> = source.iter().map(quota_identity).collect();
    source.iter().any(|quota| is_unset(image, quota))
        || link.quotas.iter().any(|quota| !wanted.contains(&quota_identity(quota)))
}

fn is_unset(image: &Image, quota: &ClientQuota) -> bool {
    image.quotas().get(&quota.entity).and_then(|it| it.get(quota.key)).is_none()
}

fn quota_identity(quota: &ClientQuota) -> (QuotaEntity, &'static str, Option<u64>) {
    (quota.entity.clone(), quota.key.name(), quota.value.map(|it| it.get().to_bits()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grants_follow_the_patterns_and_denials_do_not() {
        use Operation::{All, IdempotentWrite, Read};
        use Pattern::{Literal, Prefixed};
        use Permission::{Allow, Deny};
        use ResourceKind::{Cluster, Group, Topic, TransactionalId};

        let cases = [
            (Topic, Literal, "orders", Read, Allow, true),
            (Topic, Literal, "other", Read, Allow, false),
            (Topic, Literal, "other", Read, Deny, true),
            (Topic, Literal, WILDCARD, Read, Allow, true),
            (Topic, Prefixed, "o", Read, Allow, true),
            (Group, Literal, "billing", Read, Allow, true),
            (Group, Literal, "orders", Read, Allow, false),
            (Group, Literal, "orders", Read, Deny, true),
            (TransactionalId, Literal, "other", All, Allow, true),
            (Cluster, Literal, "kafka-cluster", IdempotentWrite, Allow, true),
            (Cluster, Literal, "kafka-cluster", All, Allow, false),
        ];
        let values = [("topics", "orders"), ("groups", "billing")].map(|(key, value)| (key.into(), value.into()));
        let settings = LinkSettings::parse(&values.into()).unwrap();
        let scope = AclScope { image: &Image::default(), link: None, settings: &settings };

        for (kind, pattern, name, operation, permission, is_copied) in cases {
            let principal = "User:alice".to_owned();
            let acl = Acl { kind, pattern, name: name.into(), principal, host: WILDCARD.into(), operation, permission };
            assert_eq!(scope.contains(&acl), is_copied, "{acl:?}");
        }
    }
}
