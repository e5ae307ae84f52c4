//! A destination as the metadata log holds it. Its secrets are reachable only through the master keys.

use millrace_security::encryption::{DecryptError, EncryptError, Encrypted, MasterKeys};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::destination::{Destination, Kind};

/// A stored format.
#[derive(Clone, Serialize, Deserialize)]
pub struct StoredDestination {
    kind: Kind,
    /// Has the secrets only if there is no `encrypted`.
    members: Value,
    /// All members, bound to the delivery stream's id. From `millrace.version` 11 on.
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
            encrypted = keys.encrypt(stream_id, destination.members.to_string().as_bytes())?;
        }

        let members = if encrypted.is_some() { public.members } else { destination.members.clone() };
        Ok(StoredDestination { kind: destination.kind, members, encrypted })
    }

    pub fn with_secrets(&self, keys: &MasterKeys, stream_id: &str) -> Result<Destination, DecryptError> {
        let Some(encrypted) = &self.encrypted else { return Ok(self.unencrypted()) };

        let members = serde_json::from_slice(&keys.decrypt(stream_id, encrypted)?);
        let members = members.map_err(|_| DecryptError::WrongKey(encrypted.master_key_id.clone()))?;
        Ok(Destination { kind: self.kind, members })
    }

    pub fn without_secrets(&self) -> Destination {
        self.unencrypted().without_secrets()
    }

    /// Whether it has secrets that the current master key does not protect.
    pub fn needs_encryption(&self, keys: &MasterKeys) -> bool {
        match &self.encrypted {
            Some(encrypted) => keys.current_id() != Some(&encrypted.master_key_id),
            None => self.without_secrets().members != self.members,
        }
    }

    fn unencrypted(&self) -> Destination {
        Destination { kind: self.kind, members: self.members.clone() }
    }
}
