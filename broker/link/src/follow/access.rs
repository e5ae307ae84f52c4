//! Follows the source's ACLs and client quotas, if the link asks for them.

use std::collections::BTreeSet;

use millrace_client::Client;
use millrace_client::admin::acls::ALL_ACLS;
use millrace_metadata::acl::{Acl, Operation, Pattern, ResourceKind, WILDCARD};
use millrace_metadata::link::{Link, LinkCommand};
use millrace_metadata::quota::{ClientQuota, QuotaKey};
use millrace_metadata::{ErrorCode, Image};

use crate::context::Context;
use crate::error::LinkError;
use crate::settings::LinkSettings;

pub(super) async fn follow(cx: &Context, client: &Client) -> Result<(), LinkError> {
    let acls = if cx.settings.follows_acls { Some(source_acls(client, &cx.settings).await?) } else { None };
    let quotas = if cx.settings.follows_quotas { Some(source_quotas(client).await?) } else { None };

    let image = cx.host.image();
    let Some(link) = image.link_by_id(cx.link.id) else { return Ok(()) };
    let acls = acls.filter(|acls| needs_acls(&image, link, acls));
    let quotas = quotas.filter(|quotas| needs_quotas(&image, link, quotas));

    if acls.is_some() || quotas.is_some() {
        cx.submit(LinkCommand::SetAccess { version: cx.link.version, acls, quotas }).await?;
    }
    Ok(())
}

/// The ACLs that a link with these settings copies. Empty if the source has no authorizer.
pub(crate) async fn source_acls(client: &Client, settings: &LinkSettings) -> Result<Vec<Acl>, LinkError> {
    let mut acls = match client.describe_acls(&ALL_ACLS).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Vec::new(),
        acls => acls?,
    };

    acls.retain(|acl| is_copied(acl, settings));
    Ok(acls)
}

/// Rights on the cluster stay behind, so that the source's administrators and brokers do not control this one.
fn is_copied(acl: &Acl, settings: &LinkSettings) -> bool {
    let is_one_name = acl.pattern == Pattern::Literal && acl.name != WILDCARD;

    match acl.kind {
        ResourceKind::Topic => !is_one_name || settings.selects_topic(&acl.name),
        ResourceKind::Group => !is_one_name || settings.selects_group(&acl.name),
        ResourceKind::TransactionalId => true,
        ResourceKind::Cluster => acl.operation == Operation::IdempotentWrite,
        _ => false,
    }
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
    let identity =
        |quota: &ClientQuota| (quota.entity.clone(), quota.key.name(), quota.value.map(|it| it.get().to_bits()));
    let is_unset = |quota: &ClientQuota| image.quotas().get(&quota.entity).and_then(|it| it.get(quota.key)).is_none();

    let wanted: BTreeSet<_> = source.iter().map(identity).collect();
    source.iter().any(is_unset) || link.quotas.iter().any(|quota| !wanted.contains(&identity(quota)))
}
