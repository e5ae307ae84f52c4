//! The stored form of a source's security settings: a JSON object, encrypted if the broker has a key file.

use std::collections::BTreeMap;

use millrace_metadata::link::{Link, StoredCredentials};
use millrace_security::encryption::{Encrypted, MasterKeys};
use millrace_tasks::blocking;

use super::connection::SourceConnection;
use crate::error::LinkError;
use crate::host::LinkHost;

fn unusable(cause: impl std::fmt::Display) -> LinkError {
    LinkError::Settings(format!("the link's credentials: {cause}"))
}

/// The file is read for each use, so that a new key needs no restart.
async fn keys(host: &dyn LinkHost) -> Result<MasterKeys, LinkError> {
    match host.settings().key_file {
        Some(path) => blocking(move || MasterKeys::load(&path)).await.map_err(unusable),
        None => Ok(MasterKeys::default()),
    }
}

/// Credentials decrypt only for their link and its servers.
fn context(link: u64, bootstrap_servers: &str) -> String {
    format!("link/{link}/{bootstrap_servers}")
}

pub(crate) async fn store(
    host: &dyn LinkHost,
    link: u64,
    connection: &SourceConnection,
) -> Result<StoredCredentials, LinkError> {
    if connection.security.is_empty() {
        return Ok(StoredCredentials::default());
    }

    let text = serde_json::to_string(&connection.security).map_err(unusable)?;
    let encrypted = keys(host).await?.encrypt(&context(link, &connection.bootstrap_servers), text.as_bytes());

    Ok(match encrypted.map_err(unusable)? {
        Some(Encrypted { master_key_id, bytes }) => {
            StoredCredentials { master_key_id: Some(master_key_id), text: bytes }
        }
        None => StoredCredentials { master_key_id: None, text },
    })
}

pub(crate) async fn load(host: &dyn LinkHost, link: &Link) -> Result<SourceConnection, LinkError> {
    let bootstrap_servers = link.spec.bootstrap_servers.clone();
    let StoredCredentials { master_key_id, text } = link.spec.credentials.clone();
    if text.is_empty() {
        return Ok(SourceConnection { bootstrap_servers, security: BTreeMap::new() });
    }

    let mut json = text.clone().into_bytes();
    if let Some(master_key_id) = master_key_id {
        let encrypted = Encrypted { master_key_id, bytes: text };
        let remedy = "restore the key in secrets.keys.location, or run `millrace link alter --source`";
        let decrypted = keys(host).await?.decrypt(&context(link.id, &bootstrap_servers), &encrypted);
        json = decrypted.map_err(|error| unusable(format!("{error}; {remedy}")))?;
    }

    // The parser's error could quote a secret.
    let security = serde_json::from_slice(&json).map_err(|_| unusable("their stored form is invalid"))?;
    Ok(SourceConnection { bootstrap_servers, security })
}

/// The credentials under the current master key, if they are not stored so.
pub(crate) async fn rotated(host: &dyn LinkHost, link: &Link) -> Result<Option<StoredCredentials>, LinkError> {
    let stored = &link.spec.credentials;
    if stored.text.is_empty() {
        return Ok(None);
    }

    let keys = keys(host).await?;
    if keys.current_id().is_none_or(|current| stored.master_key_id.as_deref() == Some(current)) {
        return Ok(None);
    }
    store(host, link.id, &load(host, link).await?).await.map(Some)
}
