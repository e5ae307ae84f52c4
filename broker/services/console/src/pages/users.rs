//! SCRAM users.

use millrace_admin::error::Error;
use millrace_admin::users::credentials;
use millrace_client::admin::scram::ScramCredentials;
use millrace_security::sasl::Secret;
use serde::Serialize;

use crate::context::Cx;
use crate::lockout;
use crate::reply::Reply;
use crate::table::{Table, TablePage};

#[derive(Serialize)]
struct UserRow {
    name: String,
    mechanisms: Vec<&'static str>,
}

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let rows = cx.client.describe_scram_users(None).await?.into_iter().map(|(name, credentials)| UserRow {
        name,
        mechanisms: credentials.keys().map(|mechanism| mechanism.name()).collect(),
    });
    Reply::page("users.html", TablePage { table: Table::new(rows.collect(), cx.params, "name")? })
}

async fn existing(cx: &Cx<'_>, name: &str) -> Result<ScramCredentials, Error> {
    Ok(cx.client.describe_scram_users(Some(&[name.to_owned()])).await?.remove(name).unwrap_or_default())
}

/// With the field `new`, creates the user.
pub async fn set_password(cx: &Cx<'_>) -> Result<Reply, Error> {
    let name = cx.params.required("name")?;
    let is_new = cx.params.get("new").is_some();
    let name = if is_new { name.trim() } else { name };
    let password = Secret::new(cx.params.required("password")?);
    let before = existing(cx, name).await?;
    if is_new != before.is_empty() {
        let what = format!("user {name} {}", if is_new { "already exists" } else { "does not exist" });
        return Err(Error::failed(what, "Reload the list of users."));
    }
    cx.client.set_scram_password(name, &credentials(&before, &[], None), &password).await?;
    Reply::done("users", &[], if is_new { "created" } else { "changed" })
}

pub async fn delete(cx: &Cx<'_>) -> Result<Reply, Error> {
    let name = cx.params.required("name")?;
    if let Some(warning) = lockout::before_deleting_user(cx, name).await {
        return Ok(warning);
    }

    cx.client.delete_scram_credentials(name, &existing(cx, name).await?).await?;
    Reply::done("users", &[], "deleted")
}
