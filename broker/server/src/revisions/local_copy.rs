//! This node's copy of its revision and the outcome of its last attempt to start with another. One small JSON file,
//! replaced atomically; the field names below are its format.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use millrace_config::{BrokerConfig, ConfigError, Settings, Source};
use millrace_core::storage::layout::IDENTITY;
use millrace_metadata::Image;
use millrace_metadata::config::revision;
use millrace_metadata::named_config::RevisionId;
use serde::{Deserialize, Serialize};

use crate::error::StartError;

const FILE: &str = "configuration.json";
pub(super) const EXITED_DURING_TRIAL: &str = "the process exited before the node joined the cluster";

/// A revision and its properties.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRevision {
    pub configuration: String,
    pub number: i32,
    pub properties: String,
}

impl StoredRevision {
    pub(super) fn of(image: &Image, id: Option<&RevisionId>) -> Option<StoredRevision> {
        let id = id?;
        let properties = image.configurations().revision(id)?.properties.clone();
        Some(StoredRevision { configuration: id.configuration.clone(), number: id.number, properties })
    }

    pub fn id(&self) -> RevisionId {
        RevisionId { configuration: self.configuration.clone(), number: self.number }
    }
}

/// The revision for the next start. `None` means no cluster configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Next {
    revision: Option<StoredRevision>,
    /// A process has attempted to start with it.
    begun: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Refused {
    revision: Option<StoredRevision>,
    why: String,
    /// No process has started since the failure. Any later start is manual, and asks for a retry.
    new: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct State {
    runs: Option<StoredRevision>,
    next: Option<Next>,
    refused: Option<Refused>,
}

#[derive(Debug, Clone)]
pub struct LocalRevision {
    path: PathBuf,
    state: State,
}

impl LocalRevision {
    /// Reads the node's copy, which is in the first log directory that works.
    ///
    /// # Errors
    /// The file cannot be parsed.
    pub fn read(config: &BrokerConfig) -> Result<LocalRevision, StartError> {
        let dirs = if config.roles.broker { &config.log_dirs[..] } else { &[] };
        let usable = dirs.iter().find(|dir| File::options().write(true).open(dir.join(IDENTITY)).is_ok());
        LocalRevision::at(usable.or(dirs.first()).unwrap_or(&config.metadata_dir))
    }

    fn at(dir: &Path) -> Result<LocalRevision, StartError> {
        let path = dir.join(FILE);
        let state = match std::fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| {
                let why = format!("{error}; remove the file to start without the cluster's configuration");
                StartError::path(&path, why)
            })?,
            // Directory errors are reported when the directory is opened, and the node may run on its other ones.
            Err(_) => State::default(),
        };
        Ok(LocalRevision { path, state })
    }

    /// The revision that the node runs, or would start with.
    pub fn running(&self) -> Option<&StoredRevision> {
        self.state.runs.as_ref()
    }

    /// The revision that failed, and the reason.
    pub fn rejected(&self) -> Option<(Option<&StoredRevision>, &str)> {
        self.state.refused.as_ref().map(|refused| (refused.revision.as_ref(), &*refused.why))
    }

    /// Whether this process starts with a revision that the node has not run before.
    pub fn is_trial(&self) -> bool {
        self.state.next.as_ref().is_some_and(|next| next.begun)
    }

    /// Whether this process has stored a revision for the next one.
    pub(crate) fn awaits_restart(&self) -> bool {
        self.state.next.as_ref().is_some_and(|next| !next.begun)
    }

    /// Whether a start with `other` would give the same `settings`.
    pub(super) fn is_equivalent(&self, settings: &Settings, other: Option<&StoredRevision>) -> bool {
        // The settings decide, because another directory may have had the copy when this process started.
        let running = settings.iter().filter_map(|(key, setting)| match &setting.source {
            Source::Revision(name) => Some((key.to_string(), name)),
            _ => None,
        });
        let running: BTreeMap<String, &String> = running.collect();
        let name = other.map(|other| other.id().to_string());
        if self.for_start() == other && !running.is_empty() && running.values().all(|it| Some(*it) == name.as_ref()) {
            return true;
        }

        let wanted = other.map(|other| revision::parts(&other.properties).at_start).unwrap_or_default();
        let mut keys = running.keys().chain(wanted.keys());
        keys.all(|key| settings.agrees_with_revision(key, wanted.get(key).map(String::as_str)))
    }

    fn for_start(&self) -> Option<&StoredRevision> {
        match &self.state.next {
            Some(next) => next.revision.as_ref(),
            None => self.state.runs.as_ref(),
        }
    }

    /// Overlays `settings` with the revision for the next start.
    ///
    /// # Errors
    /// See [`Settings::with_revision`].
    pub fn overlay(&self, settings: Settings) -> Result<Settings, ConfigError> {
        match self.for_start() {
            Some(stored) => {
                let id = stored.id();
                let parts = revision::parts(&stored.properties);
                for key in parts.node_only.iter().filter(|key| settings.explicit(key).is_none()) {
                    tracing::warn!("{key} in configuration {id} is ignored; set it in this node's own configuration");
                }
                settings.with_revision(&id.to_string(), parts.at_start)
            }
            None => Ok(settings),
        }
    }

    /// Records that a process is starting. An attempt that the previous process did not survive counts as failed.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn record_start(&mut self) -> Result<(), StartError> {
        let before = self.state.clone();
        if self.is_trial() {
            self.fail_trial(EXITED_DURING_TRIAL);
        }
        match &mut self.state.refused {
            Some(refused) if refused.new => refused.new = false,
            _ => self.state.refused = None,
        }
        if let Some(next) = &mut self.state.next {
            next.begun = true;
        }
        if self.state == before { Ok(()) } else { self.write() }
    }

    /// Confirms the revision on trial after the node has joined the cluster.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn confirm(&mut self) -> Result<(), StartError> {
        if !self.is_trial() {
            return Ok(());
        }
        self.state.runs = self.state.next.take().and_then(|next| next.revision);
        self.write()
    }

    /// Rejects the revision on trial, so that the next start uses the previous one.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn reject(&mut self, why: &str) -> Result<(), StartError> {
        self.fail_trial(why);
        self.write()
    }

    fn fail_trial(&mut self, why: &str) {
        if let Some(next) = self.state.next.take() {
            self.state.refused = Some(Refused { revision: next.revision, why: why.to_owned(), new: true });
        }
    }

    /// Rejects a revision that is known to be unusable without a restart.
    pub(super) fn reject_without_restart(
        &mut self,
        revision: Option<StoredRevision>,
        why: &str,
    ) -> Result<(), StartError> {
        self.state.refused = Some(Refused { revision, why: why.to_owned(), new: false });
        self.write()
    }

    /// Records a revision that was applied without a restart.
    pub(super) fn set_running(&mut self, revision: Option<StoredRevision>) -> Result<(), StartError> {
        self.state.runs = revision;
        self.state.refused = None;
        self.write()
    }

    /// Sets the revision for the next start.
    pub(super) fn set_next(&mut self, revision: Option<StoredRevision>) -> Result<(), StartError> {
        self.state.next = Some(Next { revision, begun: false });
        self.write()
    }

    fn write(&self) -> Result<(), StartError> {
        let written = || millrace_files::replace(&self.path, serde_json::to_vec_pretty(&self.state)?);
        written().map_err(|error: std::io::Error| StartError::path(&self.path, error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn revision(number: i32) -> StoredRevision {
        StoredRevision { configuration: "c".to_owned(), number, properties: format!("num.partitions={number}") }
    }

    fn partitions(copy: &LocalRevision) -> Option<String> {
        let settings = Settings::load(None, std::iter::empty(), &["num.partitions=9".to_owned()]).unwrap();
        copy.overlay(settings).unwrap().explicit("num.partitions").map(|set| format!("{} {}", set.value, set.source))
    }

    #[test]
    fn a_node_starts_with_its_last_revision() {
        let dir = tempfile::tempdir().unwrap();
        let reload = || LocalRevision::at(dir.path()).unwrap();
        let mut copy = reload();
        copy.record_start().unwrap();
        assert_eq!(partitions(&copy).as_deref(), Some("9 --override"));
        assert!(!dir.path().join(FILE).exists(), "without a configuration there is nothing to keep");
        copy.set_next(Some(revision(1))).unwrap();
        let mut copy = reload();
        copy.record_start().unwrap();
        assert!(copy.is_trial());
        assert_eq!(partitions(&copy).as_deref(), Some("1 configuration c:1"));
        copy.confirm().unwrap();
        let mut copy = reload();
        copy.record_start().unwrap();
        assert_eq!((copy.running(), copy.is_trial()), (Some(&revision(1)), false));
        copy.set_next(None).unwrap();
        assert_eq!(partitions(&reload()).as_deref(), Some("9 --override"));
    }

    #[test]
    fn a_failed_start_rolls_back_to_the_previous_revision() {
        let dir = tempfile::tempdir().unwrap();
        let reload = || LocalRevision::at(dir.path()).unwrap();
        let mut copy = reload();
        copy.set_running(Some(revision(1))).unwrap();
        copy.set_next(Some(revision(2))).unwrap();
        let mut copy = reload();
        copy.record_start().unwrap();
        // The process is killed. The next one knows only what the file says.
        let mut copy = reload();
        copy.record_start().unwrap();
        assert_eq!((copy.rejected(), copy.is_trial()), (Some((Some(&revision(2)), EXITED_DURING_TRIAL)), false));
        assert_eq!(partitions(&copy).as_deref(), Some("1 configuration c:1"));
        copy.set_next(Some(revision(3))).unwrap();
        let mut copy = reload();
        copy.record_start().unwrap();
        copy.reject("no port").unwrap();
        let mut copy = reload();
        copy.record_start().unwrap();
        assert_eq!(copy.rejected(), Some((Some(&revision(3)), "no port")));
        let mut copy = reload();
        copy.record_start().unwrap();
        assert_eq!(copy.rejected(), None, "a manual restart retries the revision");
    }
}
