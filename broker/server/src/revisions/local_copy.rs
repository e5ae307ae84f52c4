//! This node's copy of the revision, and what became of its last attempt to start with another one: one small file, replaced
//! as a whole.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use millrace_config::{BrokerConfig, ConfigError, Settings};
use millrace_metadata::config::revision;
use millrace_metadata::configuration::RevisionId;
use serde::{Deserialize, Serialize};

use crate::error::StartError;

const FILE: &str = "configuration.json";
const ENDED: &str = "the process ended before the node took part";

/// A revision with what it says.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stored {
    pub configuration: String,
    pub number: i32,
    pub properties: String,
}

impl Stored {
    pub fn id(&self) -> RevisionId {
        RevisionId { configuration: self.configuration.clone(), number: self.number }
    }
}

/// `None` as a revision is no configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Next {
    revision: Option<Stored>,
    /// A process has begun to start with it.
    begun: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Refused {
    revision: Option<Stored>,
    why: String,
    /// No process has started since. Whoever starts the node once more wants it to try again.
    new: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct State {
    runs: Option<Stored>,
    next: Option<Next>,
    refused: Option<Refused>,
}

/// See the module.
#[derive(Debug, Clone)]
pub struct OwnCopy {
    path: PathBuf,
    state: State,
}

impl OwnCopy {
    /// Reads the copy of the node with these settings.
    ///
    /// # Errors
    /// The file is none of ours.
    pub fn read(config: &BrokerConfig) -> Result<OwnCopy, StartError> {
        let dir = if config.roles.broker { config.log_dirs.first() } else { None };
        OwnCopy::at(dir.unwrap_or(&config.metadata_dir))
    }

    fn at(dir: &Path) -> Result<OwnCopy, StartError> {
        let path = dir.join(FILE);
        let state = match std::fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| {
                let why = format!("{error}; remove the file to start without the cluster's configuration");
                StartError::path(&path, why)
            })?,
            // Whether the directory can be used is found out when it is opened, and others may do without it.
            Err(_) => State::default(),
        };
        Ok(OwnCopy { path, state })
    }

    /// What the node runs, or would start with.
    pub fn runs(&self) -> Option<&Stored> {
        self.state.runs.as_ref()
    }

    /// What it did not start with, and why.
    pub fn refused(&self) -> Option<(Option<&Stored>, &str)> {
        self.state.refused.as_ref().map(|refused| (refused.revision.as_ref(), &*refused.why))
    }

    /// Whether this process starts with a revision that the node has not run before.
    pub fn is_trial(&self) -> bool {
        self.state.next.as_ref().is_some_and(|next| next.begun)
    }

    /// The settings under the revision that the next start would take.
    ///
    /// # Errors
    /// See [`Settings::under`].
    pub fn over(&self, settings: Settings) -> Result<Settings, ConfigError> {
        let stored = match &self.state.next {
            Some(next) => next.revision.as_ref(),
            None => self.state.runs.as_ref(),
        };
        match stored {
            Some(stored) => settings.under(&stored.id().to_string(), revision::parts(&stored.properties).at_start),
            None => Ok(settings),
        }
    }

    /// A process begins to start. An attempt that another one did not survive is over.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn begin(&mut self) -> Result<(), StartError> {
        let before = self.state.clone();
        if self.is_trial() {
            self.give_up(ENDED);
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

    /// The node takes part: what it was started with is what it runs.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn keep(&mut self) -> Result<(), StartError> {
        if !self.is_trial() {
            return Ok(());
        }
        self.state.runs = self.state.next.take().and_then(|next| next.revision);
        self.write()
    }

    /// The node does not start with the new revision: the next start takes the former one.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn refuse(&mut self, why: &str) -> Result<(), StartError> {
        self.give_up(why);
        self.write()
    }

    fn give_up(&mut self, why: &str) {
        if let Some(next) = self.state.next.take() {
            self.state.refused = Some(Refused { revision: next.revision, why: why.to_owned(), new: true });
        }
    }

    /// This node cannot run the revision, as is known without a restart.
    pub(super) fn refuse_at_once(&mut self, revision: Option<Stored>, why: &str) -> Result<(), StartError> {
        self.state.refused = Some(Refused { revision, why: why.to_owned(), new: false });
        self.write()
    }

    /// The node runs this now, without a restart.
    pub(super) fn take(&mut self, revision: Option<Stored>) -> Result<(), StartError> {
        (self.state.runs, self.state.refused) = (revision, None);
        self.write()
    }

    /// The next start takes this one.
    pub(super) fn plan(&mut self, revision: Option<Stored>) -> Result<(), StartError> {
        self.state.next = Some(Next { revision, begun: false });
        self.write()
    }

    fn write(&self) -> Result<(), StartError> {
        let written = || {
            let temporary = self.path.with_extension("new");
            let mut file = File::create(&temporary)?;
            file.write_all(&serde_json::to_vec_pretty(&self.state)?)?;
            file.sync_all()?;
            std::fs::rename(&temporary, &self.path)?;
            self.path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
        };
        written().map_err(|error: std::io::Error| StartError::path(&self.path, error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn revision(number: i32) -> Stored {
        Stored { configuration: "c".to_owned(), number, properties: format!("num.partitions={number}") }
    }

    fn partitions(copy: &OwnCopy) -> Option<String> {
        let settings = Settings::gather(None, std::iter::empty(), &["num.partitions=9".to_owned()]).unwrap();
        copy.over(settings).unwrap().own("num.partitions").map(|set| format!("{} {}", set.value, set.source))
    }

    #[test]
    fn a_node_starts_with_what_it_ran_last() {
        let dir = tempfile::tempdir().unwrap();
        let again = || OwnCopy::at(dir.path()).unwrap();
        let mut copy = again();
        copy.begin().unwrap();
        assert_eq!(partitions(&copy).as_deref(), Some("9 --override"));
        assert!(!dir.path().join(FILE).exists(), "without a configuration there is nothing to keep");
        copy.plan(Some(revision(1))).unwrap();
        let mut copy = again();
        copy.begin().unwrap();
        assert!(copy.is_trial());
        assert_eq!(partitions(&copy).as_deref(), Some("1 configuration c:1"));
        copy.keep().unwrap();
        let mut copy = again();
        copy.begin().unwrap();
        assert_eq!((copy.runs(), copy.is_trial()), (Some(&revision(1)), false));
        copy.plan(None).unwrap();
        assert_eq!(partitions(&again()).as_deref(), Some("9 --override"));
    }

    #[test]
    fn after_a_failure_it_comes_back_with_the_former_one() {
        let dir = tempfile::tempdir().unwrap();
        let again = || OwnCopy::at(dir.path()).unwrap();
        let mut copy = again();
        copy.take(Some(revision(1))).unwrap();
        copy.plan(Some(revision(2))).unwrap();
        let mut copy = again();
        copy.begin().unwrap();
        // Killed. The next process is told nothing but what the file says.
        let mut copy = again();
        copy.begin().unwrap();
        assert_eq!((copy.refused(), copy.is_trial()), (Some((Some(&revision(2)), ENDED)), false));
        assert_eq!(partitions(&copy).as_deref(), Some("1 configuration c:1"));
        copy.plan(Some(revision(3))).unwrap();
        let mut copy = again();
        copy.begin().unwrap();
        copy.refuse("no port").unwrap();
        let mut copy = again();
        copy.begin().unwrap();
        assert_eq!(copy.refused(), Some((Some(&revision(3)), "no port")));
        let mut copy = again();
        copy.begin().unwrap();
        assert_eq!(copy.refused(), None, "whoever starts it again wants another attempt");
    }
}
