//! Follows the source's client quotas, if the link asks for them.

use std::collections::BTreeMap;

use millrace_metadata::Image;
use millrace_metadata::link::LinkCommand;
use millrace_metadata::quota::{ClientQuota, QuotaValue};

use super::missing::is_source_lost;
use crate::context::Context;
use crate::error::LinkError;
use crate::findings::Findings;
use crate::origins::{self, NOT_RETURNED, quota_item};
use crate::source::access::{self, entity_name};
use crate::source::snapshot::Snapshot;

pub(super) async fn follow(cx: &Context, snapshot: &Snapshot) -> Result<Findings, LinkError> {
    let mut findings = Findings::default();
    if !cx.settings.follows_quotas {
        return Ok(findings);
    }

    let image = cx.host.image();
    let link = image.link_by_id(cx.link.id).unwrap_or(&cx.link);
    let (mut quotas, origins) = access::quotas(&snapshot.client, &image, &mut findings).await?;

    let own = origins.remember_own(&*cx.host, link, origins::QUOTAS, quotas.iter().map(quota_item).collect()).await?;
    for quota in quotas.extract_if(.., |quota| own.contains(&quota_item(quota)) && current(&image, quota).is_none()) {
        let what = format!("{} is {NOT_RETURNED}", quota.key.name());
        findings.warning(&entity_name(&quota.entity), what, "Set it here, or delete it at the source.");
    }

    let mut dropped: BTreeMap<String, &ClientQuota> = link.quotas.iter().map(|it| (quota_item(it), it)).collect();
    let mut is_changed = false;
    for quota in &quotas {
        let owned = dropped.remove(&quota_item(quota)).and_then(|owned| owned.value);
        let here = current(&image, quota);

        is_changed |= here.is_none() || (owned.is_some() && owned != quota.value);
        if here.is_some() && here != owned && here != quota.value {
            let what = format!("{} is not copied, because it has another value here", quota.key.name());
            findings.warning(&entity_name(&quota.entity), what, "Delete the quota here to follow the source.");
        }
    }

    if dropped.is_empty() || is_source_lost(cx, &image, snapshot)? || !snapshot.is_current().await? {
        quotas.extend(dropped.values().copied().cloned());
    } else {
        is_changed = true;
    }

    origins.store(&*cx.host, link, origins::QUOTAS, dropped.into_keys().collect()).await?;
    if is_changed {
        cx.submit(LinkCommand::SetAccess { version: cx.link.version, acls: None, quotas: Some(quotas) }).await?;
    }
    Ok(findings)
}

fn current(image: &Image, quota: &ClientQuota) -> Option<QuotaValue> {
    image.quotas().get(&quota.entity)?.get(quota.key)
}
