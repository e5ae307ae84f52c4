//! Clusters by name, with their settings: `millrace/contexts.yaml` in the user's folder of settings. It holds passwords,
//! so that nobody but its owner may read it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use etcetera::base_strategy::{BaseStrategy, Xdg};
use serde::{Deserialize, Serialize};

use super::Properties;
use crate::error::Error;

/// What others may do with the file.
const OTHERS: u32 = 0o077;

/// The file.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Contexts {
    /// The one that is used where nothing else is said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    /// Settings of a Kafka client, by the name of the cluster.
    #[serde(default)]
    pub contexts: BTreeMap<String, Properties>,
}

impl Contexts {
    /// Where the file is: `$XDG_CONFIG_HOME`, or `~/.config`.
    pub fn path() -> Result<PathBuf, Error> {
        let base = Xdg::new().map_err(|error| {
            Error::failed(format!("contexts have no place: {error}"), "Set HOME or XDG_CONFIG_HOME.")
        })?;
        Ok(base.config_dir().join("millrace/contexts.yaml"))
    }

    /// What the file says; nothing if there is none.
    ///
    /// # Errors
    /// If it cannot be read, or if others could.
    pub fn read() -> Result<Contexts, Error> {
        // Who has no home has no contexts.
        let Ok(path) = Contexts::path() else { return Ok(Contexts::default()) };
        Contexts::read_from(&path)
    }

    fn read_from(path: &Path) -> Result<Contexts, Error> {
        let failed = |why: String, remedy: &str| Error::failed(format!("{}: {why}", path.display()), remedy);
        let text = match fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Contexts::default()),
            Err(error) => return Err(failed(error.to_string(), "")),
        };
        let mode = fs::metadata(path).map_err(|error| failed(error.to_string(), ""))?.permissions().mode();
        if mode & OTHERS != 0 {
            let remedy = format!("Change its passwords if others were there, and do: chmod 600 {}", path.display());
            return Err(failed("holds passwords, and others may read it".to_owned(), &remedy));
        }
        serde_saphyr::from_str(&text).map_err(|error| failed(error.to_string(), ""))
    }

    /// Replaces the file, whole or not at all.
    pub fn write(&self) -> Result<(), Error> {
        self.write_to(&Contexts::path()?)
    }

    fn write_to(&self, path: &Path) -> Result<(), Error> {
        let failed = |error: String| Error::failed(format!("{}: {error}", path.display()), "");
        let text = serde_saphyr::to_string(self).map_err(|error| failed(error.to_string()))?;
        let dir = path.parent().unwrap_or(Path::new("."));
        let replace = || {
            fs::create_dir_all(dir)?;
            // Only its owner can read it from the beginning.
            let mut file = tempfile::NamedTempFile::new_in(dir)?;
            file.write_all(text.as_bytes())?;
            file.as_file().sync_all()?;
            file.persist(path).map_err(|error| error.error)
        };
        replace().map(|_| ()).map_err(|error: io::Error| failed(error.to_string()))
    }

    /// The settings of a context, or of the one in use; none if there is none. With the place that they come from.
    ///
    /// # Errors
    /// If no context has that name.
    pub fn properties(&self, name: Option<&str>) -> Result<(Properties, String), Error> {
        let Some(name) = name.or(self.current.as_deref()) else { return Ok((Properties::new(), String::new())) };
        match self.contexts.get(name) {
            Some(properties) => Ok((properties.clone(), format!("context {name}"))),
            None => Err(unknown(name)),
        }
    }
}

/// No context has this name.
pub fn unknown(name: &str) -> Error {
    Error::usage(
        format!("there is no context {name}"),
        "`millrace context list` shows them, `millrace context add` makes one.",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_and_is_for_its_owner_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("millrace/contexts.yaml");
        let settings =
            [("bootstrap.servers", "a:1,b:2"), ("request.timeout.ms", "7000"), ("sasl.jaas.config", "x y=\"'#: \";")];
        let settings: Properties = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let contexts = BTreeMap::from([("007".to_owned(), settings.clone())]);
        Contexts { current: Some("007".to_owned()), contexts }.write_to(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let read = Contexts::read_from(&path).unwrap();
        assert_eq!(read.properties(None).unwrap(), (settings, "context 007".to_owned()));
        assert!(read.properties(Some("prod")).unwrap_err().to_string().contains("no context prod"));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        assert!(Contexts::read_from(&path).unwrap_err().to_string().contains("chmod 600"));
    }

    #[test]
    fn a_number_that_somebody_typed_is_a_setting_like_others() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("contexts.yaml");
        fs::write(&path, "contexts:\n  a:\n    request.timeout.ms: 7000\n").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        let read = Contexts::read_from(&path).unwrap();
        assert_eq!(read.properties(Some("a")).unwrap().0["request.timeout.ms"], "7000");
    }
}
