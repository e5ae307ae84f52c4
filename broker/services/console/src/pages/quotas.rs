//! Client quotas.

use millrace_admin::error::Error;
use millrace_admin::units::plain_value;
use millrace_metadata::quota::{CLIENT_ID, IP, QuotaEntity, QuotaKey, USER};
use serde::Serialize;

use crate::context::Cx;
use crate::params::invalid;
use crate::reply::Reply;
use crate::table::Table;

/// Stands for the default entity, as in Kafka's tools.
const DEFAULT: &str = "<default>";

#[derive(Serialize)]
struct QuotasPage<'a> {
    table: Table<QuotaRow<'a>>,
    keys: Vec<&'static str>,
}

/// Its fields are also those of the forms that change the quota.
#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct QuotaRow<'a> {
    user: Option<&'a str>,
    client_id: Option<&'a str>,
    ip: Option<&'a str>,
    key: &'a str,
    value: f64,
}

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let quotas = cx.client.describe_quotas(None).await?;
    let mut rows = Vec::new();
    for quota in &quotas {
        let user = entity_name(&quota.entity, USER);
        let client_id = entity_name(&quota.entity, CLIENT_ID);
        let ip = entity_name(&quota.entity, IP);
        for (key, value) in &quota.limits {
            rows.push(QuotaRow { user, client_id, ip, key, value: *value });
        }
    }

    let table = Table::new(rows, cx.params, USER)?;
    Reply::page("quotas.html", QuotasPage { table, keys: QuotaKey::ALL.map(QuotaKey::name).into() })
}

fn entity_name<'a>(entity: &'a QuotaEntity, kind: &str) -> Option<&'a str> {
    let (_, name) = entity.parts().into_iter().find(|(own, _)| *own == kind)?;
    Some(name.as_deref().unwrap_or(DEFAULT))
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
