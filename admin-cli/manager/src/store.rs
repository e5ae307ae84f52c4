//! Durable records of one kind of resource. Each resource owns a directory:
//!
//! ```text
//! <data directory>/<kind>s/<name>/record.json    the record
//!                                 …              the resource's other files and processes
//! ```
//! A directory gets and loses its name by a rename, so a crash leaves a resource either complete or absent.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::error::{Context, Error, Result};
use crate::record_file::RecordFiles;
use crate::{files, name};

const RECORD: &str = "record.json";
/// The prefix of directories that are being created or deleted. No resource name starts with a dot.
const TEMPORARY: &str = ".tmp-";
/// Resources of one kind.
pub const MAX_RECORDS: usize = 1000;

/// What a [`Store`] holds.
pub trait Record: Serialize + DeserializeOwned + Clone + PartialEq + Send + Sync + 'static {}

impl<T: Serialize + DeserializeOwned + Clone + PartialEq + Send + Sync + 'static> Record for T {}

/// Records by name. A change is on disk before it is visible.
pub struct Store<T> {
    kind: &'static str,
    root: PathBuf,
    record_files: RecordFiles,
    records: Mutex<BTreeMap<String, T>>,
    changes: watch::Sender<()>,
}

impl<T: Record> Store<T> {
    /// Loads the records of a `kind`, such as `cluster` or `worker configuration`.
    ///
    /// # Errors
    /// If a record is missing, damaged or in a newer format. Ignoring it would abandon its processes and data.
    pub fn open(data_dir: &Path, kind: &'static str) -> Result<Store<T>> {
        let root = data_dir.join(format!("{}s", kind.replace(' ', "-")));
        files::create_dir(&root)?;
        files::sync(data_dir)?;

        let record_files = RecordFiles::open(data_dir)?;
        let mut records = BTreeMap::new();
        for entry in fs::read_dir(&root).at(&root)? {
            let entry = entry.at(&root)?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let dir = entry.path();
            if name.starts_with(TEMPORARY) {
                files::remove_dir(&dir)?;
            } else if dir.is_dir() {
                let missing = || Error::Failed(format!("{} has no {RECORD}", dir.display()));
                let record = record_files.read(&dir.join(RECORD)).and_then(|record| record.ok_or_else(missing));
                let remedy = "restore the file, or stop the resource's processes and move its directory away";
                let record = record.map_err(|error| match error {
                    Error::Conflict(_) => error,
                    _ => Error::Failed(format!("{error}; {remedy}")),
                });
                records.insert(name, record?);
            }
        }

        Ok(Store { kind, root, record_files, records: Mutex::new(records), changes: watch::Sender::new(()) })
    }

    pub fn kind(&self) -> &'static str {
        self.kind
    }

    /// The directory of an existing resource.
    pub fn dir(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    pub fn get(&self, name: &str) -> Result<T> {
        self.records.lock().get(name).cloned().ok_or_else(|| self.not_found(name))
    }

    /// Sorted.
    pub fn names(&self) -> Vec<String> {
        self.records.lock().keys().cloned().collect()
    }

    /// Sorted by name.
    pub fn list(&self) -> Vec<T> {
        self.records.lock().values().cloned().collect()
    }

    /// Checks that [`Store::create`] would accept the name.
    pub fn check_new(&self, name: &str) -> Result<()> {
        self.check_absent(&self.records.lock(), name)
    }

    pub fn create(&self, name: &str, record: T) -> Result<()> {
        self.create_with(name, record, |_| Ok(()))
    }

    /// Creates a resource together with the files that `fill` writes into the directory it is given.
    pub fn create_with(&self, name: &str, record: T, fill: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
        let mut records = self.records.lock();
        self.check_absent(&records, name)?;
        let staged = self.temporary();
        let created = files::create_dir(&staged)
            .and_then(|()| fill(&staged))
            .and_then(|()| self.record_files.write(&staged.join(RECORD), &record))
            .and_then(|()| files::rename(&staged, &self.dir(name)));
        if created.is_err() {
            // The next start removes what is left.
            let _ = files::remove_dir(&staged);
            return created;
        }

        records.insert(name.to_owned(), record);
        self.changes.send_replace(());
        Ok(())
    }

    /// Changes a record atomically. Nothing changes if `change` fails, and nothing is written if it changes nothing.
    /// `change` must not call this store.
    pub fn update<R>(&self, name: &str, change: impl FnOnce(&mut T) -> Result<R>) -> Result<R> {
        let mut records = self.records.lock();
        let stored = records.get_mut(name).ok_or_else(|| self.not_found(name))?;
        let mut record = stored.clone();
        let result = change(&mut record)?;
        if record != *stored {
            self.record_files.write(&self.dir(name).join(RECORD), &record)?;
            *stored = record;
            self.changes.send_replace(());
        }
        Ok(result)
    }

    /// Like [`Store::update`], for a change that cannot fail.
    pub fn set(&self, name: &str, change: impl FnOnce(&mut T)) -> Result<()> {
        self.update(name, |record| {
            change(record);
            Ok(())
        })
    }

    /// Removes a resource and its directory. Stop its processes first.
    pub async fn remove(&self, name: &str) -> Result<()> {
        let removed = self.temporary();
        {
            let mut records = self.records.lock();
            records.get(name).ok_or_else(|| self.not_found(name))?;
            files::rename(&self.dir(name), &removed)?;
            records.remove(name);
        }
        self.changes.send_replace(());
        files::blocking(move || files::remove_dir(&removed)).await
    }

    /// Notifies of each change to any record.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    fn check_absent(&self, records: &BTreeMap<String, T>, name: &str) -> Result<()> {
        let kind = self.kind;
        name::check(kind, name)?;
        if records.contains_key(name) {
            return Err(Error::Conflict(format!("{kind} {name} already exists")));
        }
        if records.len() >= MAX_RECORDS {
            return Err(Error::Invalid(format!("the limit of {MAX_RECORDS} {kind}s is reached; delete one first")));
        }
        Ok(())
    }

    fn temporary(&self) -> PathBuf {
        self.root.join(format!("{TEMPORARY}{}", uuid::Uuid::new_v4()))
    }

    fn not_found(&self, name: &str) -> Error {
        Error::NotFound(format!("{} {name} does not exist", self.kind))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_complete_changes_survive_a_reopen() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::<u32>::open(dir.path(), "thing").unwrap();
        store.create("a", 1).unwrap();
        store.create("b", 2).unwrap();
        assert!(matches!(store.create("a", 3), Err(Error::Conflict(_))));
        assert!(matches!(store.create("../c", 3), Err(Error::Invalid(_))));
        assert!(store.create_with("d", 4, |_| Err(Error::Invalid("no".into()))).is_err());
        store.set("a", |value| *value = 5).unwrap();
        let failed = store.update("a", |value| {
            *value = 6;
            Err::<(), _>(Error::Invalid("no".into()))
        });
        assert!(failed.is_err());
        store.remove("b").await.unwrap();
        files::create_dir(&store.temporary()).unwrap();

        let store = Store::<u32>::open(dir.path(), "thing").unwrap();
        assert_eq!((store.names(), store.list()), (vec!["a".to_owned()], vec![5]));
        assert_eq!(fs::read_dir(dir.path().join("things")).unwrap().count(), 1);
    }

    #[test]
    fn a_damaged_record_is_reported_and_kept() {
        let dir = tempfile::tempdir().unwrap();
        Store::<u32>::open(dir.path(), "thing").unwrap().create("a", 1).unwrap();
        let file = dir.path().join("things/a/record.json");
        fs::write(&file, "{").unwrap();
        let error = Store::<u32>::open(dir.path(), "thing").err().unwrap().to_string();
        assert!(error.contains("things/a/record.json") && file.exists(), "{error}");
    }

    #[test]
    fn a_record_in_a_newer_format_is_refused_and_kept() {
        let dir = tempfile::tempdir().unwrap();
        Store::<u32>::open(dir.path(), "thing").unwrap().create("a", 1).unwrap();
        let file = dir.path().join("things/a/record.json");
        let newer = r#"{"format_version": 2}"#;
        fs::write(&file, newer).unwrap();

        let error = Store::<u32>::open(dir.path(), "thing").err().unwrap().to_string();
        assert!(error.contains("has format version 2") && !error.contains("restore"), "{error}");
        assert_eq!(fs::read_to_string(file).unwrap(), newer);
    }
}
