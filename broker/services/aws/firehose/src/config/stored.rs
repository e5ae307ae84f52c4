//! A destination as the metadata log holds it. Its secrets are reachable only through the master keys.

use millrace_security::encryption::{DecryptError, EncryptError, Encrypted, MasterKeys};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::destination::{Destination, Kind};

#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "Encoded", into = "Encoded")]
pub struct StoredDestination {
    /// Has the secrets only if there is no `encrypted`.
    unencrypted: Destination,
    /// All members, bound to the delivery stream's id. From `millrace.version` 11 on.
    encrypted: Option<Encrypted>,
}

/// A stored format.
#[derive(Serialize, Deserialize)]
struct Encoded {
    kind: Kind,
    members: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    encrypted: Option<Encrypted>,
}

impl StoredDestination {
    /// Encrypts a destination that has secrets, unless `keys` is empty.
    pub fn new(
        destination: &Destination,
        keys: &MasterKeys,
        stream_id: &str,
    ) -> Result<StoredDestination, EncryptError> {
        let public = destination.without_secrets();
        let mut encrypted = None;
        if public != *destination {
            encrypted = keys.encrypt(stream_id, destination.to_json().to_string().as_bytes())?;
        }

        let unencrypted = if encrypted.is_some() { public } else { destination.clone() };
        Ok(StoredDestination { unencrypted, encrypted })
    }

    pub fn kind(&self) -> Kind {
        self.unencrypted.kind()
    }

    pub fn with_secrets(&self, keys: &MasterKeys, stream_id: &str) -> Result<Destination, DecryptError> {
        let Some(encrypted) = &self.encrypted else { return Ok(self.unencrypted.clone()) };

        let members = keys.decrypt(stream_id, encrypted)?;
        parse(self.kind(), &members).map_err(|_| DecryptError::WrongKey(encrypted.master_key_id.clone()))
    }

    pub fn without_secrets(&self) -> Destination {
        self.unencrypted.without_secrets()
    }

    /// Whether it has secrets that the current master key does not protect.
    pub fn needs_encryption(&self, keys: &MasterKeys) -> bool {
        match &self.encrypted {
            Some(encrypted) => keys.current_id() != Some(&encrypted.master_key_id),
            None => self.without_secrets() != self.unencrypted,
        }
    }
}

impl From<StoredDestination> for Encoded {
    fn from(stored: StoredDestination) -> Encoded {
        Encoded { kind: stored.kind(), members: stored.unencrypted.to_json(), encrypted: stored.encrypted }
    }
}

impl TryFrom<Encoded> for StoredDestination {
    type Error = serde_json::Error;

    fn try_from(encoded: Encoded) -> serde_json::Result<StoredDestination> {
        let unencrypted = parse(encoded.kind, encoded.members.to_string().as_bytes())?;
        Ok(StoredDestination { unencrypted, encrypted: encoded.encrypted })
    }
}

/// It reads bytes, as requests do, so that each structure's decoder is compiled once.
fn parse(kind: Kind, members: &[u8]) -> serde_json::Result<Destination> {
    match kind {
        Kind::ExtendedS3 => serde_json::from_slice(members).map(Destination::ExtendedS3),
        Kind::Redshift => serde_json::from_slice(members).map(Destination::Redshift),
        Kind::Elasticsearch => serde_json::from_slice(members).map(Destination::Elasticsearch),
        Kind::Amazonopensearchservice => serde_json::from_slice(members).map(Destination::Amazonopensearchservice),
        Kind::Splunk => serde_json::from_slice(members).map(Destination::Splunk),
        Kind::HttpEndpoint => serde_json::from_slice(members).map(Destination::HttpEndpoint),
    }
}
