//! Locks data directories and checks their identity files before anything else in them is opened. A new directory is
//! formatted only after the node has joined or bootstrapped its cluster, so an identity file proves that metadata
//! existed.
//!
//! ```text
//! <dir>/millrace.properties
//!     version=1                 directory format
//!     cluster.id=…              22 characters
//!     node.id=1
//!     directory.id=…            22 characters, unique to the directory
//! <dir>/.lock                   held while a node uses the directory
//! ```

use std::fs::{File, OpenOptions};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use millrace_config::BrokerConfig;
use millrace_core::storage::layout::{IDENTITY, METADATA, RESTORED_METADATA, STORE, add_former_id};
use millrace_metadata::config::properties;
use millrace_metadata::{DirId, NodeId};
use rustix::fs::{FlockOperation, flock};

use super::{StartError, ballast};

/// The directory format that this version reads and writes.
const FORMAT: u32 = 1;
const LOCK: &str = ".lock";
/// Free space required to start. The metadata log reserves half of it, and a database opened on a full disk leaves
/// half-written files behind.
const MIN_FREE_BYTES: u64 = 16 << 20;
/// Apache Kafka's identity file. A directory that has one is rejected.
const KAFKA_IDENTITY: &str = "meta.properties";

/// A configured directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfiguredDir {
    pub path: PathBuf,
    /// The setting that names it, for error messages.
    pub setting: &'static str,
    /// Holds partitions.
    pub data: bool,
    /// Holds the metadata log.
    pub metadata: bool,
}

/// A node's directories: a broker's `log.dirs` and a controller's metadata log directory.
pub fn configured_dirs(config: &BrokerConfig) -> Vec<ConfiguredDir> {
    let data = config.log_dirs.iter().filter(|_| config.roles.broker);
    let data = data.map(|path| ConfiguredDir { path: path.clone(), setting: "log.dirs", data: true, metadata: false });
    let mut configured_dirs: Vec<ConfiguredDir> = data.collect();
    if config.roles.controller {
        let path = &config.metadata_dir;
        match configured_dirs.iter_mut().find(|config_dir| is_same(&config_dir.path, path)) {
            Some(config_dir) => config_dir.metadata = true,
            None => {
                let setting = if config.log_dirs.contains(path) { "log.dirs" } else { "metadata.log.dir" };
                configured_dirs.push(ConfiguredDir { path: path.clone(), setting, data: false, metadata: true });
            }
        }
    }

    configured_dirs
}

fn is_same(a: &Path, b: &Path) -> bool {
    a == b || matches!((a.canonicalize(), b.canonicalize()), (Ok(a), Ok(b)) if a == b)
}

/// A checked directory, locked until dropped.
#[derive(Debug)]
pub struct DataDir {
    pub config_dir: ConfiguredDir,
    pub id: DirId,
    /// The cluster id found at startup; `None` for a new directory.
    pub cluster_id: Option<String>,
    _lock: File,
}

/// All directories of a node.
#[derive(Debug)]
pub struct DataDirs {
    pub cluster_id: String,
    /// The directories that hold partitions.
    pub dirs: Vec<DataDir>,
    /// The directory that holds only the metadata log, if any.
    pub metadata: Option<DataDir>,
}

impl DataDirs {
    pub fn paths(&self) -> Vec<PathBuf> {
        self.dirs.iter().chain(&self.metadata).map(|dir| dir.config_dir.path.clone()).collect()
    }

    /// The metadata log's directory, unless it also holds partitions.
    pub fn metadata_path(&self) -> Option<PathBuf> {
        self.metadata.as_ref().map(|dir| dir.config_dir.path.clone())
    }
}

/// Directories that are locked and checked, but not yet formatted.
#[derive(Debug)]
pub struct Claimed {
    node_id: NodeId,
    /// The stored or requested cluster id; `None` until the controllers supply one.
    pub cluster_id: Option<String>,
    /// The directories that hold partitions.
    pub dirs: Vec<DataDir>,
    metadata: Option<DataDir>,
}

/// The contents of an identity file.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Identity {
    cluster_id: String,
    node_id: NodeId,
    directory_id: DirId,
}

/// Locks and checks every directory.
///
/// `requested` is the cluster id that the user passed. `random` generates ids for new directories.
pub fn claim(
    configured_dirs: Vec<ConfiguredDir>,
    node_id: NodeId,
    requested: Option<&str>,
    random: &mut dyn FnMut() -> [u8; 16],
) -> Result<Claimed, StartError> {
    let mut found = Vec::with_capacity(configured_dirs.len());
    for config_dir in configured_dirs {
        let lock = lock(&config_dir)?;
        let identity = read(&config_dir)?;
        if let Some(identity) = &identity {
            check_node(&config_dir, identity, node_id)?;
        }

        if ballast::free_bytes(&config_dir.path).is_ok_and(|free| free < MIN_FREE_BYTES) {
            ballast::release(&config_dir.path);
        }
        found.push((config_dir, lock, identity));
    }

    // Any other directory may be full: it rejects writes and still serves reads.
    if let Some((config_dir, ..)) = found.iter().find(|(config_dir, ..)| config_dir.metadata).or(found.first()) {
        check_space(config_dir)?;
    }

    let cluster_id = common_cluster_id(&found, requested)?;
    let mut dirs: Vec<DataDir> = Vec::with_capacity(found.len());
    for (config_dir, lock, identity) in found {
        let id = identity.as_ref().map_or_else(|| DirId::from_random(random()), |identity| identity.directory_id);
        if let Some(duplicate) = dirs.iter().find(|d| d.id == id) {
            let why = format!(
                "it is the same directory as {}; list each directory only once in {}",
                duplicate.config_dir.path.display(),
                config_dir.setting
            );
            return Err(StartError::path(&config_dir.path, why));
        }
        let cluster_id = identity.map(|identity| identity.cluster_id);
        dirs.push(DataDir { config_dir, id, cluster_id, _lock: lock });
    }

    let metadata = dirs.pop_if(|dir| !dir.config_dir.data);
    Ok(Claimed { node_id, cluster_id, dirs, metadata })
}

impl Claimed {
    /// Whether the node has been part of a cluster, which implies that metadata exists.
    pub fn was_used(&self) -> bool {
        self.dirs.iter().chain(&self.metadata).any(|dir| dir.cluster_id.is_some())
    }

    /// Writes the identity files of new directories.
    ///
    /// # Errors
    /// A directory belongs to another cluster or is not writable.
    pub fn format(self, cluster_id: &str) -> Result<DataDirs, StartError> {
        let Claimed { node_id, dirs, metadata, .. } = self;
        for DataDir { config_dir, id, cluster_id: stored, .. } in dirs.iter().chain(&metadata) {
            match stored {
                Some(stored) if stored != cluster_id => {
                    let why = format!(
                        "it belongs to cluster {stored}, but the controllers belong to {cluster_id}; correct controller.quorum.voters or controller.quorum.bootstrap.servers, or choose another directory with {}",
                        config_dir.setting
                    );
                    return Err(StartError::path(&config_dir.path, why));
                }
                Some(_) => {}
                None => format(config_dir, cluster_id, node_id, *id)?,
            }

            // The controllers have the metadata now.
            let restored = config_dir.path.join(RESTORED_METADATA);
            if restored.exists() {
                std::fs::remove_file(restored).map_err(|e| unusable(config_dir, &e, "written to"))?;
            }
        }

        Ok(DataDirs { cluster_id: cluster_id.to_owned(), dirs, metadata })
    }
}

fn lock(config_dir: &ConfiguredDir) -> Result<File, StartError> {
    let ConfiguredDir { path, setting, .. } = config_dir;
    std::fs::create_dir_all(path).map_err(|e| unusable(config_dir, &e, "created"))?;
    let file = OpenOptions::new().create(true).truncate(false).write(true).open(path.join(LOCK));
    let file = file.map_err(|e| unusable(config_dir, &e, "written to"))?;

    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(rustix::io::Errno::WOULDBLOCK) => {
            let why = format!("another broker is using this directory; stop it, or choose another one with {setting}");
            Err(StartError::path(path, why))
        }
        Err(error) => Err(StartError::path(path, format!("it cannot be locked: {error}"))),
    }
}

fn check_space(config_dir: &ConfiguredDir) -> Result<(), StartError> {
    let ConfiguredDir { path, setting, .. } = config_dir;
    let free = ballast::free_bytes(path).map_err(|e| unusable(config_dir, &e, "examined"))?;
    if free >= MIN_FREE_BYTES {
        return Ok(());
    }
    let why = format!(
        "no space left ({free} bytes free, {MIN_FREE_BYTES} needed to start); free some space, or choose another directory with {setting}"
    );
    Err(StartError::path(path, why))
}

fn unusable(config_dir: &ConfiguredDir, error: &std::io::Error, what: &str) -> StartError {
    let remedy = match error.kind() {
        ErrorKind::PermissionDenied => "grant this user write permission, or choose another directory",
        ErrorKind::StorageFull => "free some space, or choose another directory",
        ErrorKind::ReadOnlyFilesystem => "choose a directory on another file system",
        ErrorKind::NotADirectory | ErrorKind::AlreadyExists => {
            "the path contains a regular file; choose another directory"
        }
        _ => "choose another directory",
    };
    StartError::path(&config_dir.path, format!("it cannot be {what}: {error}; {remedy} with {}", config_dir.setting))
}

fn read(config_dir: &ConfiguredDir) -> Result<Option<Identity>, StartError> {
    let path = &config_dir.path;
    let bad = |why: String| StartError::path(&path.join(IDENTITY), why);
    let text = match std::fs::read_to_string(path.join(IDENTITY)) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            if path.join(KAFKA_IDENTITY).exists() {
                let why = format!(
                    "it holds Apache Kafka data, which is left unchanged; choose an empty directory with {}",
                    config_dir.setting
                );
                return Err(StartError::path(path, why));
            }
            return Ok(None);
        }
        Err(error) => {
            return Err(unusable(&ConfiguredDir { path: path.join(IDENTITY), ..config_dir.clone() }, &error, "read"));
        }
    };

    let entries = properties::parse(&text).map_err(bad)?;
    let value = |key: &str| entries.iter().rev().find(|e| e.key == key).map(|e| e.value.trim());
    let damaged = || {
        bad("it is damaged; restore it from a backup, or delete it to register the directory as a new disk".to_owned())
    };
    let version: u32 = value("version").and_then(|v| v.parse().ok()).ok_or_else(damaged)?;

    if version > FORMAT {
        return Err(StartError::path(
            path,
            format!(
                "it has format {version}, but this version reads only up to {FORMAT}; use the newer version that wrote it"
            ),
        ));
    }

    let cluster_id = value("cluster.id").filter(|v| !v.is_empty()).ok_or_else(damaged)?.to_owned();
    let node_id = value("node.id").and_then(|v| v.parse().ok()).ok_or_else(damaged)?;
    let directory_id = value("directory.id").and_then(|v| v.parse().ok()).ok_or_else(damaged)?;
    Ok(Some(Identity { cluster_id, node_id, directory_id }))
}

fn check_node(config_dir: &ConfiguredDir, identity: &Identity, node_id: NodeId) -> Result<(), StartError> {
    if identity.node_id == node_id {
        return Ok(());
    }
    let stored = identity.node_id;
    let why = format!(
        "it belongs to node {stored}, not to node {node_id}; set node.id={stored}, or choose another directory with {}",
        config_dir.setting
    );
    Err(StartError::path(&config_dir.path, why))
}

type Found = (ConfiguredDir, File, Option<Identity>);

/// The cluster id of the directories and the user, if any has one. Fails if they differ.
fn common_cluster_id(found: &[Found], requested: Option<&str>) -> Result<Option<String>, StartError> {
    let mut common = requested.map(|id| (id.to_owned(), "the requested cluster id".to_owned()));
    for (config_dir, _, identity) in found {
        let Some(identity) = identity else { continue };
        match &common {
            Some((id, origin)) if *id != identity.cluster_id => {
                let why = format!(
                    "it belongs to cluster {}, but {origin} is {id}; choose another directory with {}, or omit --cluster-id and CLUSTER_ID",
                    identity.cluster_id, config_dir.setting
                );
                return Err(StartError::path(&config_dir.path, why));
            }
            Some(_) => {}
            None => {
                common = Some((identity.cluster_id.clone(), format!("the cluster id of {}", config_dir.path.display())))
            }
        }
    }

    Ok(common.map(|(id, _)| id))
}

/// A stopped node's directory, locked until dropped.
pub struct Stopped {
    config_dir: ConfiguredDir,
    _lock: Option<File>,
}

impl Stopped {
    /// Changes no file.
    pub fn claim(path: &Path) -> Result<Stopped, StartError> {
        if ![IDENTITY, STORE, METADATA].iter().any(|name| path.join(name).exists()) {
            let why = format!("there is no {IDENTITY}; name one directory of log.dirs or metadata.log.dir");
            return Err(StartError::path(path, why));
        }

        let lock = File::open(path.join(LOCK)).ok();
        if lock.as_ref().is_some_and(|file| flock(file, FlockOperation::NonBlockingLockExclusive).is_err()) {
            return Err(StartError::path(path, "a node is using this directory; stop it first".to_owned()));
        }

        Ok(Stopped {
            config_dir: ConfiguredDir { path: path.to_owned(), setting: "log.dirs", data: true, metadata: false },
            _lock: lock,
        })
    }

    /// Fails if the identity file is damaged.
    pub fn check(&self) -> Result<(), StartError> {
        read(&self.config_dir).map(drop)
    }

    /// Makes the controller treat the directory as a replaced disk.
    pub fn replace_id(&self) -> Result<(), StartError> {
        let Some(old) = read(&self.config_dir)? else { return Ok(()) };
        add_former_id(&self.config_dir.path, old.directory_id)
            .map_err(|e| unusable(&self.config_dir, &e, "written to"))?;
        format(&self.config_dir, &old.cluster_id, old.node_id, DirId::from_random(rand::random()))
    }
}

/// Writes the identity file atomically.
pub(super) fn format(
    config_dir: &ConfiguredDir,
    cluster_id: &str,
    node_id: NodeId,
    id: DirId,
) -> Result<(), StartError> {
    let path = &config_dir.path;
    let text = format!("version={FORMAT}\ncluster.id={cluster_id}\nnode.id={node_id}\ndirectory.id={id}\n");
    millrace_files::replace(&path.join(IDENTITY), text).map_err(|e| unusable(config_dir, &e, "written to"))
}

#[doc(hidden)]
pub use crate::compat::in_run_identity::*;

#[cfg(test)]
mod tests {
    use super::*;

    /// Generates ids after `n`. Ids must not repeat within a test.
    fn counter(mut n: u8) -> impl FnMut() -> [u8; 16] {
        move || {
            n += 1;
            [n; 16]
        }
    }

    fn configured_dirs(paths: &[PathBuf]) -> Vec<ConfiguredDir> {
        let config_dir =
            |path: &PathBuf| ConfiguredDir { path: path.clone(), setting: "log.dirs", data: true, metadata: false };
        paths.iter().map(config_dir).collect()
    }

    fn try_open(paths: &[PathBuf], node: NodeId, cluster: Option<&str>) -> Result<DataDirs, StartError> {
        open_from(0, paths, node, cluster)
    }

    fn open_from(n: u8, paths: &[PathBuf], node: NodeId, cluster: Option<&str>) -> Result<DataDirs, StartError> {
        let claimed = claim(configured_dirs(paths), node, cluster, &mut counter(n))?;
        let id = claimed.cluster_id.clone().unwrap_or_else(|| "new-cluster".to_owned());
        claimed.format(&id)
    }

    #[test]
    fn a_new_directory_keeps_its_identity() {
        let dir = tempfile::tempdir().unwrap();
        let paths = [dir.path().join("a"), dir.path().join("b")];
        let first = try_open(&paths[..1], 1, None).unwrap();
        assert!(first.dirs[0].cluster_id.is_none());
        let (cluster, id) = (first.cluster_id.clone(), first.dirs[0].id);
        drop(first);
        let second = open_from(10, &paths, 1, Some(&cluster)).unwrap();
        assert_eq!(
            (second.dirs[0].id, &second.dirs[0].cluster_id, &second.dirs[1].cluster_id),
            (id, &Some(cluster.clone()), &None)
        );
        assert_ne!(second.dirs[1].id, id);
        assert_eq!(second.cluster_id, cluster);
    }

    #[test]
    fn foreign_directories_are_rejected_before_any_write() {
        let dir = tempfile::tempdir().unwrap();
        let (a, b) = (dir.path().join("a"), dir.path().join("b"));
        let cluster = try_open(std::slice::from_ref(&a), 1, None).unwrap().cluster_id;
        let assert_error = |r: Result<DataDirs, StartError>, what: &str| {
            let text = r.unwrap_err().to_string();
            assert!(text.contains(what), "{text}");
        };
        assert_error(try_open(&[b.clone(), a.clone()], 2, None), "set node.id=1");
        assert_error(try_open(&[b.clone(), a.clone()], 1, Some("another-cluster")), &cluster);
        assert!(!b.join(IDENTITY).exists());
        std::fs::write(a.join(IDENTITY), "version=9\n").unwrap();
        assert_error(try_open(std::slice::from_ref(&a), 1, None), "newer version");
        std::fs::write(a.join(IDENTITY), "version=1\n").unwrap();
        assert_error(try_open(std::slice::from_ref(&a), 1, None), "damaged");
        std::fs::write(b.join(KAFKA_IDENTITY), "version=1\n").unwrap();
        assert_error(try_open(std::slice::from_ref(&b), 1, None), "Apache Kafka");
        assert_error(try_open(&[a.join(IDENTITY)], 1, None), "log.dirs");
    }

    #[test]
    fn new_directories_get_the_controllers_cluster_id() {
        let dir = tempfile::tempdir().unwrap();
        let paths = [dir.path().join("a")];
        let claimed = claim(configured_dirs(&paths), 1, None, &mut counter(0)).unwrap();
        assert!(claimed.cluster_id.is_none() && !claimed.was_used());
        assert!(!paths[0].join(IDENTITY).exists());
        drop(claimed.format("theirs").unwrap());
        let again = claim(configured_dirs(&paths), 1, None, &mut counter(0)).unwrap();
        assert!(again.cluster_id.as_deref() == Some("theirs") && again.was_used());
        let error = again.format("another").unwrap_err().to_string();
        assert!(error.contains("theirs") && error.contains("controller.quorum.voters"), "{error}");
    }

    #[test]
    fn two_brokers_cannot_share_a_directory() {
        let dir = tempfile::tempdir().unwrap();
        let path = [dir.path().to_owned()];
        let first = try_open(&path, 1, None).unwrap();
        assert!(try_open(&path, 1, None).unwrap_err().to_string().contains("another broker"));
        drop(first);
        assert!(try_open(&path, 1, None).is_ok());
    }
}
