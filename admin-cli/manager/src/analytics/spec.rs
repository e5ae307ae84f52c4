//! One version of an application: its code and settings.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::reference;
use super::runner::{Job, Mode, Registry, Release};
use crate::error::{Error, Result, ensure};
use crate::settings::Settings;
use crate::source::Source;

/// The property groups that the manager reads: Kafka client settings, Flink settings, reference tables and jars for SQL.
const KAFKA: &str = "kafka";
const FLINK: &str = "flink";
const REFERENCES: &str = "references";
const SQL_JARS: &str = "jars";
/// Prefixes of the Flink settings that recovery depends on.
const MANAGED: [&str; 9] = [
    "execution.checkpointing.dir",
    "execution.checkpointing.externalized",
    "execution.checkpointing.incremental",
    "execution.checkpointing.storage",
    "execution.savepoint.",
    "execution.state-recovery.",
    "execution.target",
    "state.backend",
    "state.checkpoint",
];

/// The directory of an application's jars.
pub const JARS: &str = "jars";

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Spec {
    pub runtime: String,
    /// Only descriptive.
    pub role: String,
    pub code: Option<Code>,
    pub groups: BTreeMap<String, Settings>,
    /// `None` selects the default, here and below.
    pub checkpoints: Option<Checkpoints>,
    pub monitoring: Option<Monitoring>,
    pub parallelism: Option<u32>,
    pub snapshots_disabled: bool,
    pub rollback_disabled: bool,
    #[serde(default, skip_serializing_if = "Descriptive::is_empty")]
    pub descriptive: Descriptive,
}

/// Settings that are stored and described, and have no effect.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Descriptive {
    /// The ARN of each CloudWatch log stream, by the id of its option.
    pub log_streams: BTreeMap<String, String>,
    /// By id.
    pub vpcs: BTreeMap<String, Vpc>,
    pub encryption: Option<Encryption>,
    pub auto_scaling: bool,
    /// On Kubernetes, it is the number of slots of a TaskManager.
    pub parallelism_per_kpu: Option<u32>,
}

impl Descriptive {
    fn is_empty(&self) -> bool {
        *self == Descriptive::default()
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Vpc {
    pub subnets: Vec<String>,
    pub security_groups: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Encryption {
    /// `None` for a key that AWS would own.
    pub key_id: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Code {
    Sql(String),
    /// `number` names the copy in the application's directory.
    Jar {
        number: u64,
        bytes: u64,
        source: Option<Source>,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Checkpoints {
    pub enabled: bool,
    pub interval_ms: u64,
    pub min_pause_ms: u64,
}

/// AWS's defaults.
impl Default for Checkpoints {
    fn default() -> Checkpoints {
        Checkpoints { enabled: true, interval_ms: 60_000, min_pause_ms: 5_000 }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Monitoring {
    pub log_level: String,
    /// Only descriptive.
    pub metrics_level: String,
}

impl Default for Monitoring {
    fn default() -> Monitoring {
        Monitoring { log_level: "INFO".into(), metrics_level: "APPLICATION".into() }
    }
}

pub fn jar_file(application: &Path, number: u64) -> PathBuf {
    application.join(JARS).join(format!("{number}.jar"))
}

fn check_location(what: &str, location: &str) -> Result<()> {
    let is_absolute = location.starts_with('/') || location.starts_with("s3://");
    ensure!(is_absolute, "the location of {what} must be an absolute path or s3://BUCKET/KEY");
    Ok(())
}

impl Spec {
    fn group(&self, id: &str) -> BTreeMap<String, String> {
        self.groups.get(id).cloned().unwrap_or_default().0
    }

    /// The settings of the Kafka clients.
    pub fn kafka(&self) -> Settings {
        Settings(self.group(KAFKA))
    }

    pub fn flink(&self) -> BTreeMap<String, String> {
        self.group(FLINK)
    }

    /// Each reference table's location.
    pub fn references(&self) -> BTreeMap<String, String> {
        self.group(REFERENCES)
    }

    /// The location of each jar that SQL needs.
    pub fn sql_jars(&self) -> Vec<String> {
        self.group(SQL_JARS).into_values().filter(|_| self.jar().is_none()).collect()
    }

    /// SQL always runs on the newest release.
    pub fn release(&self) -> Release {
        if self.jar().is_some() && self.runtime.starts_with("FLINK-1_") { Release::V1_20 } else { Release::V2_2 }
    }

    /// All property groups. `kafka` is the completed [`Spec::kafka`].
    pub fn completed_groups(&self, kafka: Settings) -> BTreeMap<String, Settings> {
        let mut groups = self.groups.clone();
        groups.entry(KAFKA.to_owned()).and_modify(|group| *group = kafka);
        groups
    }

    pub fn uses_existing_cluster(&self) -> bool {
        self.group(FLINK).contains_key("rest.address")
    }

    pub fn jar(&self) -> Option<u64> {
        if let Some(Code::Jar { number, .. }) = self.code { Some(number) } else { None }
    }

    pub fn check(&self) -> Result<()> {
        for (table, location) in self.references() {
            reference::source(&table, &location)?;
            check_location(&format!("the reference table {table}"), &location)?;
        }
        for location in self.sql_jars() {
            check_location(&format!("each entry of the property group {SQL_JARS}"), &location)?;
        }

        match self.group(FLINK).keys().find(|key| MANAGED.iter().any(|prefix| key.starts_with(prefix))) {
            Some(key) => {
                Err(Error::Invalid(format!("the manager sets {key}; remove it from the property group {FLINK}")))
            }
            None => Ok(()),
        }
    }

    /// Says what is missing for a start.
    pub fn check_complete(&self) -> Result<(), String> {
        match &self.code {
            None => Err("the application has no code; add it with UpdateApplication".into()),
            Some(Code::Sql(_)) if !self.group(KAFKA).contains_key("bootstrap.servers") => {
                Err(format!("SQL needs a cluster; set bootstrap.servers in the property group {KAFKA}"))
            }
            Some(_) => Ok(()),
        }
    }

    /// The part of the runner's input that does not depend on the run. `dir` is the application's directory, and
    /// `kafka` is the completed [`Spec::kafka`].
    pub fn job(&self, name: &str, id: &str, dir: &Path, kafka: Settings) -> Job {
        let checkpoints = self.checkpoints.unwrap_or_default();
        let mut flink = BTreeMap::from([
            ("pipeline.name".into(), name.into()),
            ("parallelism.default".into(), self.parallelism.unwrap_or(1).to_string()),
        ]);
        if checkpoints.enabled {
            flink.insert("execution.checkpointing.interval".into(), format!("{} ms", checkpoints.interval_ms));
            flink.insert("execution.checkpointing.min-pause".into(), format!("{} ms", checkpoints.min_pause_ms));
        }
        flink.extend(self.flink());

        let groups = self.completed_groups(kafka.clone());
        let properties = groups.iter().flat_map(|(group, settings)| settings.0.iter().map(move |pair| (group, pair)));
        Job {
            mode: Mode::Application,
            sql: if let Some(Code::Sql(text)) = &self.code { Some(text.clone()) } else { None },
            jar: self.jar().map(|number| jar_file(dir, number)),
            arguments: properties
                .flat_map(|(group, (key, value))| [format!("--{group}.{key}"), value.clone()])
                .collect(),
            registry: Registry::of(&kafka.0),
            kafka: kafka.0,
            flink,
            managed_settings: &MANAGED,
            // Only a checkpoint commits a transaction.
            transactional_id: checkpoints.enabled.then(|| format!("millrace-sql-{name}-{id}")),
            ..Job::default()
        }
    }
}
