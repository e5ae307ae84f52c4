//! A stream's data key, which a master key encrypts.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use millrace_aws::Error;
use millrace_security::encryption::{DecryptError, Encrypted, MasterKeys};
use serde::{Deserialize, Serialize};

pub const SETTING: &str = "aws.video.keys.location";

pub fn load_master_keys(path: &Path) -> Result<MasterKeys, String> {
    MasterKeys::load(path).map_err(|why| format!("{SETTING}={why}"))
}

/// A stream's key, as it is stored.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DataKey {
    /// `None` if `bytes` is the key in plain text.
    pub master_key_id: Option<String>,
    /// In base64.
    bytes: String,
}

impl DataKey {
    /// Encrypts the data key of `stream` with the current master key, if there is one.
    pub fn wrap(keys: &MasterKeys, stream: &str, key: &[u8]) -> Result<DataKey, Error> {
        Ok(match keys.encrypt(stream, key)? {
            Some(Encrypted { master_key_id, bytes }) => DataKey { master_key_id: Some(master_key_id), bytes },
            None => DataKey { master_key_id: None, bytes: STANDARD.encode(key) },
        })
    }

    pub fn unwrap_key(&self, keys: &MasterKeys, stream: &str) -> Result<Vec<u8>, Error> {
        let Some(id) = &self.master_key_id else {
            return STANDARD.decode(&self.bytes).map_err(|_| Error::internal("The stream's data key is not base64."));
        };

        keys.decrypt(stream, &Encrypted { master_key_id: id.clone(), bytes: self.bytes.clone() }).map_err(|error| {
            let (code, cause) = match error {
                DecryptError::MissingKey(_) => ("KMSNotFoundException", "is not in this broker's"),
                DecryptError::WrongKey(_) => ("KMSInvalidStateException", "has another value in this broker's"),
            };
            let remedy = "Restore the key; the stream's data is intact.";
            Error::new(
                code,
                format!("Stream {stream} is encrypted under the master key {id}, which {cause} {SETTING}. {remedy}"),
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use millrace_security::encryption::KEY_BYTES;

    use super::*;

    fn line(id: &str, byte: u8) -> String {
        format!("{id}={}", STANDARD.encode([byte; KEY_BYTES]))
    }

    #[test]
    fn a_data_key_needs_its_master_key_and_its_stream() {
        let keys = |text: String| MasterKeys::parse(text.as_bytes()).unwrap();
        let wrapped = DataKey::wrap(&keys(line("a", 1)), "s", b"data key").unwrap();
        let code = |keys: MasterKeys, stream| wrapped.unwrap_key(&keys, stream).unwrap_err().code;
        assert_eq!(wrapped.unwrap_key(&keys([line("b", 2), line("a", 1)].join("\n")), "s").unwrap(), b"data key");
        assert_eq!(code(MasterKeys::default(), "s"), "KMSNotFoundException");
        assert_eq!(code(keys(line("a", 2)), "s"), "KMSInvalidStateException");
        assert_eq!(code(keys(line("a", 1)), "t"), "KMSInvalidStateException");
    }
}
