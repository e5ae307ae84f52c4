//! A record on disk: its JSON, or `{"encrypted": …}` if the data directory has master keys.

use std::path::{Path, PathBuf};

use millrace_security::encryption::{Encrypted, MasterKeys};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::{Context, Error, Result};
use crate::files;

/// Usually a symbolic link to a file on another volume.
const KEY_FILE: &str = "master-keys";
const CONTEXT: &str = "manager record";

#[derive(Serialize, Deserialize)]
struct Envelope {
    encrypted: Option<Encrypted>,
}

pub struct RecordFiles {
    key_file: PathBuf,
    keys: MasterKeys,
}

impl RecordFiles {
    pub fn open(data_dir: &Path) -> Result<RecordFiles> {
        let key_file = data_dir.join(KEY_FILE);
        // A link without a target is an error, and does not turn encryption off.
        let is_configured = key_file.symlink_metadata().is_ok();

        let keys = is_configured.then(|| MasterKeys::load(&key_file)).transpose().map_err(Error::Failed)?;
        Ok(RecordFiles { key_file, keys: keys.unwrap_or_default() })
    }

    /// Also rewrites the file unless the current key encrypts it. `None` if it does not exist.
    pub fn read<T: Serialize + DeserializeOwned>(&self, path: &Path) -> Result<Option<T>> {
        if !path.try_exists().at(path)? {
            return Ok(None);
        }

        let mut json = std::fs::read(path).at(path)?;
        let encrypted = serde_json::from_slice(&json).ok().and_then(|envelope: Envelope| envelope.encrypted);
        if let Some(encrypted) = &encrypted {
            json = self.keys.decrypt(CONTEXT, encrypted).at(&self.key_file)?;
        }

        let record = serde_json::from_slice(&json).at(path)?;
        if encrypted.as_ref().map(|encrypted| &*encrypted.master_key_id) != self.keys.current_id() {
            self.write(path, &record)?;
        }
        Ok(Some(record))
    }

    pub fn write(&self, path: &Path, record: &impl Serialize) -> Result<()> {
        let json = serde_json::to_vec_pretty(record).at(path)?;
        match self.keys.encrypt(CONTEXT, &json).at(path)? {
            None => files::write(path, json),
            encrypted => files::write_json(path, &Envelope { encrypted }),
        }
    }
}
