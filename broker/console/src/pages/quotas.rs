//! Client quotas.

use millrace_admin::error::Error;
use millrace_admin::units::plain_value;
use millrace_metadata::quota::{CLIENT_ID, IP, QuotaEntity, QuotaKey, USER};
use serde_json::json;

use crate::context::Cx;
use crate::params::invalid;
use crate::reply::Reply;
use crate::table::Table;

/// Stands for the default entity, as in Kafka's tools.
const DEFAULT: &str = "<default>";

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let mut rows = Vec::new();
    for quota in cx.client.describe_quotas(None).await? {
        for (key, value) in &quota.limits {
            let mut row = json!({ "key": key, "value": value });
            for (kind, name) in quota.entity.parts() {
                row[kind] = name.as_deref().unwrap_or(DEFAULT).into();
            }
            rows.push(row);
        }
    }

    let keys = QuotaKey::ALL.map(QuotaKey::name);
    Reply::page("quotas.html", json!({ "table": Table::new(rows, cx.params, USER)?, "keys": keys }))
}

/// Sets a quota, or with the field `unset` removes it.
pub async fn alter(cx: &Cx<'_>) -> Result<Reply, Error> {
    let names = if cx.params.get("new").is_some() { &cx.params.trimmed() } else { cx.params };
    let part = |kind: &str| names.get(kind).map(|name| (kind.to_owned(), (name != DEFAULT).then(|| name.to_owned())));
    let entity = QuotaEntity::from_parts([USER, CLIENT_ID, IP].into_iter().filter_map(part))
        .map_err(|why| Error::usage(why, "Enter a user, a client id, both, or an IP address."))?;
    let key = cx.params.required("key")?;

    let value = match cx.params.get("unset") {
        Some(_) => None,
        None => {
            let plain = plain_value(key, cx.params.required("value")?.trim()).map_err(|why| invalid("value", why))?;
            Some(plain.parse().map_err(|_| invalid("value", "must be a number"))?)
        }
    };

    cx.client.alter_quotas(&entity, &[(key.to_owned(), value)], false).await?;
    Reply::done("quotas", &[], if value.is_some() { "changed" } else { "deleted" })
}
