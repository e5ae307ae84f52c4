//! What the start scripts of the Apache, Confluent, Bitnami and wurstmeister images do before they start Kafka. The
//! scripts of Millrace's image parse nothing; they run the broker with `--container`.

mod commands;
mod storage_format;
mod stores;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use self::storage_format::Format;
use crate::error::ConfigError;

type Variables = BTreeMap<String, String>;

/// Where the images expect a mounted `server.properties`. The first that exists applies.
const PROPERTIES: [&str; 4] = [
    "mnt/shared/config/server.properties",
    "bitnami/kafka/config/server.properties",
    "opt/bitnami/kafka/config/server.properties",
    "opt/kafka/config/server.properties",
];
/// Templates often set these to nothing, which means unset.
const OPTIONAL: [&str; 5] = [
    "KAFKA_ADVERTISED_LISTENERS",
    "KAFKA_ALLOW_SASL_WITHOUT_TLS",
    "KAFKA_BROKER_RACK",
    "KAFKA_LISTENERS",
    "KAFKA_LOG_DIRS",
];
const DATA: &str = "/var/lib/kafka/data";
/// The volumes of other images, and a data directory on each.
const OTHER_VOLUMES: [(&str, &str); 4] = [
    ("/bitnami/kafka/data", "/bitnami/kafka/data"),
    ("/bitnami/kafka", "/bitnami/kafka/data"),
    ("/bitnami", "/bitnami/kafka/data"),
    ("/kafka", "/kafka/kafka-logs"),
];

/// The input of a container, in the broker's own terms.
#[derive(Debug)]
pub struct Container {
    pub variables: Vec<(String, String)>,
    /// The mounted `server.properties`.
    pub file: Option<PathBuf>,
    /// The `--add-scram` arguments of `kafka-storage.sh format`.
    pub add_scram: Vec<String>,
    /// The cluster id given to `kafka-storage.sh format`. Scripts generate another at each start, so it applies only to
    /// a new node.
    pub new_cluster_id: Option<String>,
}

impl Container {
    /// Translates the variables and files of the container whose file system is at `root`.
    ///
    /// # Errors
    /// A file that a variable names cannot be read, or a command in a variable fails.
    pub fn read(root: &Path, variables: Vec<(String, String)>) -> Result<Container, ConfigError> {
        let mut variables = Variables::from_iter(variables);
        variables.retain(|name, value| !(value.is_empty() && OPTIONAL.contains(&name.as_str())));
        commands::substitute(&mut variables).map_err(ConfigError::Invalid)?;
        let file = PROPERTIES.iter().map(|path| root.join(path)).find(|path| path.exists());
        stores::translate(root, file.as_deref(), &mut variables).map_err(ConfigError::Invalid)?;
        let Format { add_scram, cluster_id, voters } = Format::read(root, &variables).map_err(ConfigError::Invalid)?;
        variables.extend(voters.map(|voters| ("KAFKA_CONTROLLER_QUORUM_VOTERS".to_owned(), voters)));
        Ok(Container { variables: Vec::from_iter(variables), file, add_scram, new_cluster_id: cluster_id })
    }
}

/// The default of `log.dirs`. If a volume is mounted where another image keeps its data, the data goes there: anywhere
/// else it would be lost with the container.
pub(crate) fn data_dir() -> &'static str {
    let is_in_use = std::fs::read_dir(DATA).is_ok_and(|mut entries| entries.next().is_some());
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let is_mounted = |path: &str| mounts.lines().any(|mount| mount.split(' ').nth(1) == Some(path));
    OTHER_VOLUMES.iter().find(|(volume, _)| !is_in_use && is_mounted(volume)).map_or(DATA, |(_, dir)| dir)
}

#[cfg(test)]
mod tests;
