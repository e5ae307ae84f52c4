//! Who a directory belongs to: a small file in each one, compared on every start before anything in it is opened. A new
//! directory is claimed first, and gets its file when the node has found or begun its cluster: wherever there is one,
//! there was metadata.
//!
//! ```text
//! <dir>/millrace.properties
//!     version=1                 format of the directory
//!     cluster.id=…              22 characters
//!     node.id=1
//!     directory.id=…            22 characters, of this directory alone
//! <dir>/.lock                   held while a node uses the directory
//! ```

use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use millrace_config::BrokerConfig;
use millrace_core::storage::layout::{IDENTITY, METADATA, RESTORED_METADATA, STORE, add_former_id};
use millrace_metadata::config::properties;
use millrace_metadata::{DirId, NodeId};
use rustix::fs::{FlockOperation, flock};

use super::{StartError, ballast};

/// Format of data directories that this version reads and writes.
const FORMAT: u32 = 1;
const LOCK: &str = ".lock";
/// Free bytes without which no start is tried: the metadata log keeps half of it in reserve, and a database that is
/// opened on a full disk leaves half-written files behind.
const LEAST_FREE: u64 = 16 << 20;
/// The same file of Apache Kafka: its directories are not ours to touch.
const KAFKA_IDENTITY: &str = "meta.properties";

/// A directory that the settings name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    pub path: PathBuf,
    /// The setting that names it.
    pub setting: &'static str,
    /// Holds partitions.
    pub data: bool,
    /// Holds the metadata log.
    pub metadata: bool,
}

/// The directories of a node: a broker's `log.dirs`, and where a controller has its metadata log.
pub fn places(config: &BrokerConfig) -> Vec<Place> {
    let data = config.log_dirs.iter().filter(|_| config.roles.broker);
    let data = data.map(|path| Place { path: path.clone(), setting: "log.dirs", data: true, metadata: false });
    let mut places: Vec<Place> = data.collect();
    if config.roles.controller {
        let path = &config.metadata_dir;
        match places.iter_mut().find(|place| is_same(&place.path, path)) {
            Some(place) => place.metadata = true,
            None => {
                let setting = if config.log_dirs.contains(path) { "log.dirs" } else { "metadata.log.dir" };
                places.push(Place { path: path.clone(), setting, data: false, metadata: true });
            }
        }
    }
    places
}

fn is_same(a: &Path, b: &Path) -> bool {
    a == b || matches!((a.canonicalize(), b.canonicalize()), (Ok(a), Ok(b)) if a == b)
}

/// A directory that is ours, locked until dropped.
#[derive(Debug)]
pub struct DataDir {
    pub place: Place,
    pub id: DirId,
    /// The cluster that it belonged to before this start; `None` if it is new.
    pub cluster_id: Option<String>,
    _lock: File,
}

/// All directories of a node.
#[derive(Debug)]
pub struct DataDirs {
    pub cluster_id: String,
    /// Those for partitions.
    pub dirs: Vec<DataDir>,
    /// One for the metadata log alone.
    pub metadata: Option<DataDir>,
}

impl DataDirs {
    pub fn paths(&self) -> Vec<PathBuf> {
        self.dirs.iter().chain(&self.metadata).map(|dir| dir.place.path.clone()).collect()
    }

    /// Where the metadata log is, if it has a directory of its own.
    pub fn metadata_path(&self) -> Option<PathBuf> {
        self.metadata.as_ref().map(|dir| dir.place.path.clone())
    }
}

/// Directories that are locked and checked; nothing was written to them.
#[derive(Debug)]
pub struct Claimed {
    node_id: NodeId,
    /// The cluster that they belong to, or that the user asked for; `None` until the controllers say it.
    pub cluster_id: Option<String>,
    /// Those for partitions.
    pub dirs: Vec<DataDir>,
    metadata: Option<DataDir>,
}

/// What is to be, or what was found.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Identity {
    cluster_id: String,
    node_id: NodeId,
    directory_id: DirId,
}

/// Locks and checks every directory.
///
/// `wanted` is the cluster id that the user asked for. `random` makes the ids of what is new.
pub fn claim(
    places: Vec<Place>,
    node_id: NodeId,
    wanted: Option<&str>,
    random: &mut dyn FnMut() -> [u8; 16],
) -> Result<Claimed, StartError> {
    let mut found = Vec::with_capacity(places.len());
    for place in places {
        let lock = lock(&place)?;
        let identity = read(&place)?;
        if let Some(identity) = &identity {
            check_node(&place, identity, node_id)?;
        }
        // A restore that ran as another user must not pass for a new, empty cluster.
        let restored = place.path.join(RESTORED_METADATA);
        if let Some(error) = File::open(&restored).err().filter(|_| restored.symlink_metadata().is_ok()) {
            let why = format!("cannot be read ({error}); give the restored files to the user that runs the node");
            return Err(StartError::path(&restored, why));
        }
        if ballast::free_bytes(&place.path).is_ok_and(|free| free < LEAST_FREE) {
            ballast::release(&place.path);
        }
        found.push((place, lock, identity));
    }
    // Another directory that is full takes nothing, and goes on serving reads.
    if let Some((place, ..)) = found.iter().find(|(place, ..)| place.metadata).or(found.first()) {
        check_space(place)?;
    }
    let cluster_id = agree(&found, wanted)?;
    let mut dirs: Vec<DataDir> = Vec::with_capacity(found.len());
    for (place, lock, identity) in found {
        let id = identity.as_ref().map_or_else(|| DirId::from_random(random()), |identity| identity.directory_id);
        if let Some(twin) = dirs.iter().find(|d| d.id == id) {
            let why = format!(
                "it is the same directory as {}; name each one once in {}",
                twin.place.path.display(),
                place.setting
            );
            return Err(StartError::path(&place.path, why));
        }
        let cluster_id = identity.map(|identity| identity.cluster_id);
        dirs.push(DataDir { place, id, cluster_id, _lock: lock });
    }
    let metadata = dirs.pop_if(|dir| !dir.place.data);
    Ok(Claimed { node_id, cluster_id, dirs, metadata })
}

impl Claimed {
    /// Whether the node was part of a cluster before, so that there is metadata somewhere.
    pub fn was_used(&self) -> bool {
        self.dirs.iter().chain(&self.metadata).any(|dir| dir.cluster_id.is_some())
    }

    /// Gives new directories their identity.
    ///
    /// # Errors
    /// The directories belong to another cluster, or cannot be written to.
    pub fn format(self, cluster_id: &str) -> Result<DataDirs, StartError> {
        let Claimed { node_id, dirs, metadata, .. } = self;
        for DataDir { place, id, cluster_id: theirs, .. } in dirs.iter().chain(&metadata) {
            match theirs {
                Some(theirs) if theirs != cluster_id => {
                    let why = format!(
                        "it belongs to cluster {theirs}, but the controllers to {cluster_id}; correct controller.quorum.voters or controller.quorum.bootstrap.servers, or choose another directory with {}",
                        place.setting
                    );
                    return Err(StartError::path(&place.path, why));
                }
                Some(_) => {}
                None => format(place, cluster_id, node_id, *id)?,
            }
            // The controllers have the metadata now.
            let restored = place.path.join(RESTORED_METADATA);
            if restored.exists() {
                std::fs::remove_file(restored).map_err(|e| unusable(place, &e, "written to"))?;
            }
        }
        Ok(DataDirs { cluster_id: cluster_id.to_owned(), dirs, metadata })
    }
}

fn lock(place: &Place) -> Result<File, StartError> {
    let Place { path, setting, .. } = place;
    std::fs::create_dir_all(path).map_err(|e| unusable(place, &e, "created"))?;
    let file = OpenOptions::new().create(true).truncate(false).write(true).open(path.join(LOCK));
    let file = file.map_err(|e| unusable(place, &e, "written to"))?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(rustix::io::Errno::WOULDBLOCK) => {
            let why = format!("another broker is using this directory; stop it, or choose another one with {setting}");
            Err(StartError::path(path, why))
        }
        Err(error) => Err(StartError::path(path, format!("it cannot be locked: {error}"))),
    }
}

fn check_space(place: &Place) -> Result<(), StartError> {
    let Place { path, setting, .. } = place;
    let free = ballast::free_bytes(path).map_err(|e| unusable(place, &e, "examined"))?;
    if free >= LEAST_FREE {
        return Ok(());
    }
    let why = format!(
        "no space left ({free} bytes free, {LEAST_FREE} needed to start); free some space, or choose another directory with {setting}"
    );
    Err(StartError::path(path, why))
}

fn unusable(place: &Place, error: &std::io::Error, what: &str) -> StartError {
    let remedy = match error.kind() {
        ErrorKind::PermissionDenied => "give this user the right to write there, or choose another directory",
        ErrorKind::StorageFull => "free some space, or choose another directory",
        ErrorKind::ReadOnlyFilesystem => "choose a directory on another file system",
        ErrorKind::NotADirectory | ErrorKind::AlreadyExists => "a file is in the way; choose another directory",
        _ => "choose another directory",
    };
    StartError::path(&place.path, format!("it cannot be {what}: {error}; {remedy} with {}", place.setting))
}

fn read(place: &Place) -> Result<Option<Identity>, StartError> {
    let path = &place.path;
    let bad = |why: String| StartError::path(&path.join(IDENTITY), why);
    let text = match std::fs::read_to_string(path.join(IDENTITY)) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            if path.join(KAFKA_IDENTITY).exists() {
                let why = format!(
                    "it holds data of Apache Kafka, which stays untouched; choose an empty directory with {}",
                    place.setting
                );
                return Err(StartError::path(path, why));
            }
            return Ok(None);
        }
        Err(error) => return Err(unusable(&Place { path: path.join(IDENTITY), ..place.clone() }, &error, "read")),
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
                "it has format {version}, written by a newer version; this one reads up to {FORMAT}: use the newer version"
            ),
        ));
    }
    let cluster_id = value("cluster.id").filter(|v| !v.is_empty()).ok_or_else(damaged)?.to_owned();
    let node_id = value("node.id").and_then(|v| v.parse().ok()).ok_or_else(damaged)?;
    let directory_id = value("directory.id").and_then(|v| v.parse().ok()).ok_or_else(damaged)?;
    Ok(Some(Identity { cluster_id, node_id, directory_id }))
}

fn check_node(place: &Place, identity: &Identity, node_id: NodeId) -> Result<(), StartError> {
    if identity.node_id == node_id {
        return Ok(());
    }
    let theirs = identity.node_id;
    let why = format!(
        "it belongs to node {theirs}, not to node {node_id}; set node.id={theirs}, or choose another directory with {}",
        place.setting
    );
    Err(StartError::path(&place.path, why))
}

type Found = (Place, File, Option<Identity>);

/// The one cluster id that all directories and the user agree on, if anybody has one.
fn agree(found: &[Found], wanted: Option<&str>) -> Result<Option<String>, StartError> {
    let mut agreed = wanted.map(|id| (id.to_owned(), "the cluster id that was asked for".to_owned()));
    for (place, _, identity) in found {
        let Some(identity) = identity else { continue };
        match &agreed {
            Some((id, whose)) if *id != identity.cluster_id => {
                let why = format!(
                    "it belongs to cluster {}, but {whose} is {id}; choose another directory with {}, or leave out --cluster-id and CLUSTER_ID",
                    identity.cluster_id, place.setting
                );
                return Err(StartError::path(&place.path, why));
            }
            Some(_) => {}
            None => agreed = Some((identity.cluster_id.clone(), format!("that of {}", place.path.display()))),
        }
    }
    Ok(agreed.map(|(id, _)| id))
}

/// A stopped node's directory, locked until dropped.
pub struct Stopped {
    place: Place,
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
            place: Place { path: path.to_owned(), setting: "log.dirs", data: true, metadata: false },
            _lock: lock,
        })
    }

    /// Fails if the identity file is damaged.
    pub fn check(&self) -> Result<(), StartError> {
        read(&self.place).map(drop)
    }

    /// Makes the controller treat the directory as a replaced disk.
    pub fn replace_id(&self) -> Result<(), StartError> {
        let Some(old) = read(&self.place)? else { return Ok(()) };
        add_former_id(&self.place.path, old.directory_id).map_err(|e| unusable(&self.place, &e, "written to"))?;
        format(&self.place, &old.cluster_id, old.node_id, DirId::from_random(rand::random()))
    }
}

/// Writes the identity so that a crash leaves either nothing or all of it.
pub(super) fn format(place: &Place, cluster_id: &str, node_id: NodeId, id: DirId) -> Result<(), StartError> {
    let path = &place.path;
    let text = format!("version={FORMAT}\ncluster.id={cluster_id}\nnode.id={node_id}\ndirectory.id={id}\n");
    let write = || -> std::io::Result<()> {
        let temporary = path.join(format!("{IDENTITY}.tmp"));
        let mut file = File::create(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        std::fs::rename(&temporary, path.join(IDENTITY))?;
        File::open(path)?.sync_all()
    };
    write().map_err(|e| unusable(place, &e, "written to"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts on from `n`, which must not have been given to a directory of the same test.
    fn counter(mut n: u8) -> impl FnMut() -> [u8; 16] {
        move || {
            n += 1;
            [n; 16]
        }
    }

    fn places(paths: &[PathBuf]) -> Vec<Place> {
        let place = |path: &PathBuf| Place { path: path.clone(), setting: "log.dirs", data: true, metadata: false };
        paths.iter().map(place).collect()
    }

    fn try_open(paths: &[PathBuf], node: NodeId, cluster: Option<&str>) -> Result<DataDirs, StartError> {
        open_from(0, paths, node, cluster)
    }

    fn open_from(n: u8, paths: &[PathBuf], node: NodeId, cluster: Option<&str>) -> Result<DataDirs, StartError> {
        let claimed = claim(places(paths), node, cluster, &mut counter(n))?;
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
    fn strangers_are_refused_and_nothing_is_written() {
        let dir = tempfile::tempdir().unwrap();
        let (a, b) = (dir.path().join("a"), dir.path().join("b"));
        let cluster = try_open(std::slice::from_ref(&a), 1, None).unwrap().cluster_id;
        let says = |r: Result<DataDirs, StartError>, what: &str| {
            let text = r.unwrap_err().to_string();
            assert!(text.contains(what), "{text}");
        };
        says(try_open(&[b.clone(), a.clone()], 2, None), "set node.id=1");
        says(try_open(&[b.clone(), a.clone()], 1, Some("another-cluster")), &cluster);
        assert!(!b.join(IDENTITY).exists());
        std::fs::write(a.join(IDENTITY), "version=9\n").unwrap();
        says(try_open(std::slice::from_ref(&a), 1, None), "newer version");
        std::fs::write(a.join(IDENTITY), "version=1\n").unwrap();
        says(try_open(std::slice::from_ref(&a), 1, None), "damaged");
        std::fs::write(b.join(KAFKA_IDENTITY), "version=1\n").unwrap();
        says(try_open(std::slice::from_ref(&b), 1, None), "Apache Kafka");
        says(try_open(&[a.join(IDENTITY)], 1, None), "log.dirs");
    }

    #[test]
    fn the_controllers_say_which_cluster_new_directories_belong_to() {
        let dir = tempfile::tempdir().unwrap();
        let paths = [dir.path().join("a")];
        let claimed = claim(places(&paths), 1, None, &mut counter(0)).unwrap();
        assert!(claimed.cluster_id.is_none() && !claimed.was_used());
        assert!(!paths[0].join(IDENTITY).exists());
        drop(claimed.format("theirs").unwrap());
        let again = claim(places(&paths), 1, None, &mut counter(0)).unwrap();
        assert!(again.cluster_id.as_deref() == Some("theirs") && again.was_used());
        let refused = again.format("another").unwrap_err().to_string();
        assert!(refused.contains("theirs") && refused.contains("controller.quorum.voters"), "{refused}");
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
