//! A record on disk: its JSON with a format version, inside `{"encrypted": …}` if the data directory has master keys.

use std::path::{Path, PathBuf};

use millrace_security::encryption::{Encrypted, MasterKeys};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::{Context, Error, Result};
use crate::files;

/// Usually a symbolic link to a file on another volume.
const KEY_FILE: &str = "master-keys";
const CONTEXT: &str = "manager record";
/// Raise it when a release that ignores a change would misread the record.
const FORMAT_VERSION: u64 = 1;
/// A top-level field, because release 0.2.0 refuses unknown fields further down. Without it, the version is 1.
const VERSION_FIELD: &str = "format_version";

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
    ///
    /// # Errors
    /// [`Error::Conflict`] if the record has a newer format.
    pub fn read<T: DeserializeOwned>(&self, path: &Path) -> Result<Option<T>> {
        if !path.try_exists().at(path)? {
            return Ok(None);
        }

        let mut json = std::fs::read(path).at(path)?;
        let encrypted = serde_json::from_slice(&json).ok().and_then(|envelope: Envelope| envelope.encrypted);
        if let Some(encrypted) = &encrypted {
            json = self.keys.decrypt(CONTEXT, encrypted).at(&self.key_file)?;
        }

        check_version(path, &json)?;
        let record = serde_json::from_slice(&json).at(path)?;
        if encrypted.as_ref().map(|encrypted| &*encrypted.master_key_id) != self.keys.current_id() {
            self.write_bytes(path, &json)?;
        }
        Ok(Some(record))
    }

    pub fn write(&self, path: &Path, record: &impl Serialize) -> Result<()> {
        let mut json = serde_json::to_value(record).at(path)?;
        if let Some(fields) = json.as_object_mut() {
            fields.insert(VERSION_FIELD.into(), FORMAT_VERSION.into());
        }
        self.write_bytes(path, &serde_json::to_vec_pretty(&json).at(path)?)
    }

    fn write_bytes(&self, path: &Path, json: &[u8]) -> Result<()> {
        match self.keys.encrypt(CONTEXT, json).at(path)? {
            None => files::write(path, json),
            encrypted => files::write_json(path, &Envelope { encrypted }),
        }
    }
}

fn check_version(path: &Path, json: &[u8]) -> Result<()> {
    let record: Value = serde_json::from_slice(json).at(path)?;
    let version = record.get(VERSION_FIELD).map_or(Ok(1), u64::deserialize).at(path)?;
    if version > FORMAT_VERSION {
        return Err(Error::Conflict(format!(
            "{} has format version {version}, and this release reads up to version {FORMAT_VERSION}; \
             run the newer release of millrace that wrote it",
            path.display()
        )));
    }
    Ok(())
}

#[cfg(test)]
pub mod tests {
    use std::fs;
    use std::path::PathBuf;
    use std::process::Command;

    use super::*;

    /// The archives in `tests/compat`, each with the manager's data directory inside it.
    const RECORDINGS: [(&str, &str); 3] = [
        ("8babb661/manager.tar.zst", ".local/share/millrace/manager"),
        ("2e4504e9/manager.tar.zst", ".local/share/millrace/manager"),
        KUBERNETES,
    ];
    pub const KUBERNETES: (&str, &str) = ("2e4504e9/kubernetes.tar.zst", "records");

    /// Unpacks a recording into `dir`, and returns its data directory.
    pub fn unpack(recording: (&str, &str), dir: &Path) -> PathBuf {
        let (archive, data_dir) = recording;
        let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/compat").join(archive);
        fs::write(dir.join("manager.tar"), zstd::decode_all(fs::File::open(archive).unwrap()).unwrap()).unwrap();

        assert!(Command::new("tar").args(["-xf", "manager.tar"]).current_dir(dir).status().unwrap().success());
        dir.join(data_dir)
    }

    /// Every recorded record in the folder `kind`.
    fn released_records(kind: &str) -> Vec<Value> {
        let mut records = Vec::new();
        for recording in RECORDINGS {
            let dir = tempfile::tempdir().unwrap();
            for resource in fs::read_dir(unpack(recording, dir.path()).join(kind)).into_iter().flatten() {
                records.push(files::read_json(&resource.unwrap().path().join("record.json")).unwrap().unwrap());
            }
        }
        records
    }

    /// Skips enums, whose keys are capitalized, empty maps, and an application's groups, which the user names.
    fn add_unknown_fields(value: &mut Value) {
        let Value::Object(fields) = value else { return };
        for (_, field) in fields.iter_mut().filter(|(name, _)| *name != "groups") {
            add_unknown_fields(field);
        }
        if fields.keys().any(|key| key.starts_with(char::is_lowercase)) {
            fields.insert("future".into(), "value".into());
        }
    }

    /// Checks an upgrade from each release, a rollback to it, and a rollback from a release with more fields.
    pub fn assert_compatible<T: Serialize + DeserializeOwned>(kind: &str) {
        let records = released_records(kind);
        assert!(records.len() >= 2, "too few recorded {kind}");
        for record in &records {
            assert_round_trip::<T>(record);
        }
    }

    fn assert_round_trip<T: Serialize + DeserializeOwned>(released: &Value) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("record.json");
        let records = RecordFiles::open(dir.path()).unwrap();

        files::write_json(&path, released).unwrap();
        let record: T = records.read(&path).unwrap().unwrap();
        records.write(&path, &record).unwrap();

        let mut written: Value = files::read_json(&path).unwrap().unwrap();
        assert_eq!(written[VERSION_FIELD], FORMAT_VERSION);
        for (name, value) in released.as_object().unwrap() {
            assert_eq!(written.get(name), Some(value), "{name}");
        }

        add_unknown_fields(&mut written);
        files::write_json(&path, &written).unwrap();
        assert!(records.read::<T>(&path).unwrap().is_some());
    }
}
