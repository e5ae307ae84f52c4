//! The source's ACLs and client quotas, without those that have come from this cluster.

use millrace_client::Client;
use millrace_client::admin::acls::ALL_ACLS;
use millrace_metadata::acl::Acl;
use millrace_metadata::quota::{ClientQuota, QuotaEntity, QuotaKey};
use millrace_metadata::{ErrorCode, Image};

use crate::error::LinkError;
use crate::findings::Findings;
use crate::origins::{self, Origins, acl_item, quota_item};

pub(crate) const RIGHTS_REMEDY: &str = "Allow the link's user Describe and DescribeConfigs on the source's cluster.";

/// `None` if the source has no authorizer.
pub(crate) async fn acls(client: &Client, image: &Image) -> Result<Option<(Vec<Acl>, Origins)>, LinkError> {
    let (mut acls, fields) = match client.describe_acls_with(&ALL_ACLS, origins::request()).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => return Ok(None),
        described => described?,
    };

    let mut origins = Origins::default();
    origins.add_from(&fields);
    acls.retain(|acl| !origins.is_from(image, &acl_item(acl)));
    Ok(Some((acls, origins)))
}

pub(crate) async fn quotas(
    client: &Client,
    image: &Image,
    findings: &mut Findings,
) -> Result<(Vec<ClientQuota>, Origins), LinkError> {
    let (described, fields) = client.describe_quotas_with(None, origins::request()).await?;
    let mut origins = Origins::default();
    origins.add_from(&fields);

    for error in described.iter().filter_map(|quota| quota.as_ref().err()) {
        findings.warning("", format!("a quota is not copied: {error}"), "Set another one with `millrace quota set`.");
    }

    let mut quotas = Vec::new();
    for quota in described.into_iter().flatten() {
        for (name, value) in quota.limits {
            match QuotaKey::of(&quota.entity, &name).and_then(|key| Ok((key, key.value(value)?))) {
                Ok((key, value)) => quotas.push(ClientQuota { entity: quota.entity.clone(), key, value: Some(value) }),
                Err(why) => {
                    let what = format!("the quota {name} is not copied: {why}");
                    findings.warning(&entity_name(&quota.entity), what, "Set another one with `millrace quota set`.");
                }
            }
        }
    }

    quotas.retain(|quota| !origins.is_from(image, &quota_item(quota)));
    Ok((quotas, origins))
}

pub(crate) fn entity_name(entity: &QuotaEntity) -> String {
    let parts =
        entity.parts().into_iter().map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("<default>")));
    Vec::from_iter(parts).join(" ")
}
