//! Stores contexts in `millrace/contexts.yaml` in the user's config directory. The file holds passwords, so only its
//! owner may read it.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use etcetera::base_strategy::{BaseStrategy, Xdg};
use serde::{Deserialize, Serialize};

use super::Properties;
use crate::error::Error;

/// Mode bits for group and other users.
const OTHERS: u32 = 0o077;

/// The file's contents.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Contexts {
    /// The default context.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    /// Kafka client settings by context name.
    #[serde(default)]
    pub contexts: BTreeMap<String, Properties>,
}

impl Contexts {
    /// The file's path under `$XDG_CONFIG_HOME` or `~/.config`.
    pub fn path() -> Result<PathBuf, Error> {
        let base = Xdg::new().map_err(|error| {
            Error::failed(format!("cannot locate the contexts file: {error}"), "Set HOME or XDG_CONFIG_HOME.")
        })?;
        Ok(base.config_dir().join("millrace/contexts.yaml"))
    }

    /// Reads the file. A missing file has no contexts.
    ///
    /// # Errors
    /// If it is unreadable, or accessible to other users.
    pub fn read() -> Result<Contexts, Error> {
        // Without a home directory there are no contexts.
        let Ok(path) = Contexts::path() else { return Ok(Contexts::default()) };
        Contexts::read_from(&path)
    }

    fn read_from(path: &Path) -> Result<Contexts, Error> {
        let failed = |why: String, remedy: &str| Error::failed(format!("{}: {why}", path.display()), remedy);
        let text = match fs::read(path) {
            Ok(bytes) => millrace_metadata::text::decode(&bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Contexts::default()),
            Err(error) => return Err(failed(error.to_string(), "")),
        };
        let mode = fs::metadata(path).map_err(|error| failed(error.to_string(), ""))?.permissions().mode();
        if mode & OTHERS != 0 {
            let remedy =
                format!("Run chmod 600 {}, and change the passwords if others may have read them.", path.display());
            return Err(failed("contains passwords but is accessible to other users".to_owned(), &remedy));
        }
        serde_saphyr::from_str(&text).map_err(|error| failed(error.to_string(), ""))
    }

    /// Replaces the file atomically.
    pub fn write(&self) -> Result<(), Error> {
        self.write_to(&Contexts::path()?)
    }

    fn write_to(&self, path: &Path) -> Result<(), Error> {
        let failed = |error: String| Error::failed(format!("{}: {error}", path.display()), "");
        let text = serde_saphyr::to_string(self).map_err(|error| failed(error.to_string()))?;
        let dir = path.parent().unwrap_or(Path::new("."));
        fs::create_dir_all(dir)
            .and_then(|()| millrace_files::replace_private(path, text))
            .map_err(|error: io::Error| failed(error.to_string()))
    }

    /// The settings and origin of the named context, or of the default context if there is one.
    ///
    /// # Errors
    /// If the named context does not exist.
    pub fn properties(&self, name: Option<&str>) -> Result<(Properties, String), Error> {
        let Some(name) = name.or(self.current.as_deref()) else { return Ok((Properties::new(), String::new())) };
        match self.contexts.get(name) {
            Some(properties) => Ok((properties.clone(), format!("context {name}"))),
            None => Err(unknown(name)),
        }
    }
}

/// The error for an unknown context.
pub fn unknown(name: &str) -> Error {
    Error::usage(
        format!("there is no context {name}"),
        "Run `millrace context list` to see the contexts, or `millrace context add` to create one.",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contexts_round_trip_in_a_private_file() {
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
    fn unquoted_numbers_are_valid_settings() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("contexts.yaml");
        fs::write(&path, "contexts:\n  a:\n    request.timeout.ms: 7000\n").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        let read = Contexts::read_from(&path).unwrap();
        assert_eq!(read.properties(Some("a")).unwrap().0["request.timeout.ms"], "7000");
    }
}
