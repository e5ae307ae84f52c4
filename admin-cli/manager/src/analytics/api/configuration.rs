//! Applies an `ApplicationConfiguration` to a spec. `ApplicationConfigurationUpdate` has the same shape under other names.
//! Unknown fields are refused, because they would have no effect.

use millrace_aws::{Error, validate};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::code::CodeConfiguration;
use super::request::{aws_error, one_of, refuse};
use crate::analytics::spec::{Checkpoints, Monitoring, Spec};
use crate::secrets;
use crate::settings::Settings;

const RUNTIMES: [&str; 2] = ["FLINK-2_2", "SQL-1_0"];
/// The slots of the embedded cluster.
const MAX_PARALLELISM: u32 = 64;
/// A transaction stays open for one interval, and times out after 15 minutes.
const MAX_CHECKPOINT_MS: u64 = 600_000;
/// Flink's limit.
const MIN_CHECKPOINT_MS: u64 = 10;
const MAX_GROUPS: usize = 50;
const MAX_GROUP_ID_CHARS: usize = 50;
const MAX_GROUP_PROPERTIES: usize = 50;
/// AWS allows 2,048, which is too few for a certificate chain.
const MAX_PROPERTY_BYTES: usize = 16_384;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct Configuration {
    #[serde(alias = "ApplicationCodeConfigurationUpdate")]
    pub application_code_configuration: Option<CodeConfiguration>,
    #[serde(alias = "FlinkApplicationConfigurationUpdate")]
    flink_application_configuration: Option<Flink>,
    #[serde(alias = "EnvironmentPropertyUpdates")]
    environment_properties: Option<Environment>,
    #[serde(alias = "ApplicationSnapshotConfigurationUpdate")]
    application_snapshot_configuration: Option<Snapshots>,
    #[serde(alias = "ApplicationSystemRollbackConfigurationUpdate")]
    application_system_rollback_configuration: Option<Rollback>,
    #[serde(alias = "SqlApplicationConfigurationUpdate")]
    sql_application_configuration: Option<IgnoredAny>,
    #[serde(alias = "VpcConfigurationUpdates")]
    vpc_configurations: Option<Vec<IgnoredAny>>,
    #[serde(alias = "ZeppelinApplicationConfigurationUpdate")]
    zeppelin_application_configuration: Option<IgnoredAny>,
    #[serde(alias = "ApplicationEncryptionConfigurationUpdate")]
    application_encryption_configuration: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Flink {
    #[serde(alias = "CheckpointConfigurationUpdate")]
    checkpoint_configuration: Option<CheckpointInput>,
    #[serde(alias = "MonitoringConfigurationUpdate")]
    monitoring_configuration: Option<MonitoringInput>,
    #[serde(alias = "ParallelismConfigurationUpdate")]
    parallelism_configuration: Option<ParallelismInput>,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Type {
    Default,
    Custom,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct CheckpointInput {
    #[serde(alias = "ConfigurationTypeUpdate")]
    configuration_type: Option<Type>,
    #[serde(alias = "CheckpointingEnabledUpdate")]
    checkpointing_enabled: Option<bool>,
    #[serde(alias = "CheckpointIntervalUpdate")]
    checkpoint_interval: Option<u64>,
    #[serde(alias = "MinPauseBetweenCheckpointsUpdate")]
    min_pause_between_checkpoints: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct MonitoringInput {
    #[serde(alias = "ConfigurationTypeUpdate")]
    configuration_type: Option<Type>,
    #[serde(alias = "MetricsLevelUpdate")]
    metrics_level: Option<String>,
    #[serde(alias = "LogLevelUpdate")]
    log_level: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct ParallelismInput {
    #[serde(alias = "ConfigurationTypeUpdate")]
    configuration_type: Option<Type>,
    #[serde(alias = "ParallelismUpdate")]
    parallelism: Option<u32>,
    #[serde(rename = "ParallelismPerKPU", alias = "ParallelismPerKPUUpdate")]
    _per_kpu: Option<u32>,
    #[serde(alias = "AutoScalingEnabledUpdate")]
    auto_scaling_enabled: Option<bool>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Environment {
    property_groups: Vec<Group>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Group {
    property_group_id: String,
    property_map: Settings,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Snapshots {
    #[serde(alias = "SnapshotsEnabledUpdate")]
    snapshots_enabled: bool,
    #[serde(alias = "SnapshotModeUpdate")]
    snapshot_mode: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Rollback {
    #[serde(alias = "RollbackEnabledUpdate")]
    rollback_enabled: bool,
}

pub fn runtime(value: String) -> Result<String, Error> {
    one_of("RuntimeEnvironment", value, &RUNTIMES)
}

/// `None` selects the defaults. As in AWS, values count only with the type CUSTOM, so others are refused without it.
fn custom<T: PartialEq>(
    field: &str,
    given: Option<Type>,
    old: Option<T>,
    new: T,
    default: T,
) -> Result<Option<T>, Error> {
    if given.map_or(old.is_some(), |given| given == Type::Custom) {
        return Ok(Some(new));
    }
    if new == default || Some(new) == old {
        Ok(None)
    } else {
        Err(Error::invalid_argument(format!("{field} needs the ConfigurationType CUSTOM for these values.")))
    }
}

impl Configuration {
    /// Applies all but the code.
    pub fn apply(self, spec: &mut Spec) -> Result<(), Error> {
        let in_sql = "name topics and streams as tables in Flink SQL";
        refuse(self.sql_application_configuration.is_some(), "SqlApplicationConfiguration", in_sql)?;
        refuse(self.vpc_configurations.is_some_and(|list| !list.is_empty()), "VpcConfigurations", "remove it")?;
        refuse(self.zeppelin_application_configuration.is_some(), "ZeppelinApplicationConfiguration", "remove it")?;

        let encrypt = "encrypt the file system of the data directory";
        refuse(self.application_encryption_configuration.is_some(), "ApplicationEncryptionConfiguration", encrypt)?;
        if let Some(flink) = self.flink_application_configuration {
            flink.apply(spec)?;
        }
        if let Some(environment) = self.environment_properties {
            environment.apply(spec)?;
        }
        if let Some(Snapshots { snapshots_enabled, snapshot_mode }) = self.application_snapshot_configuration {
            snapshot_mode.map(|mode| one_of("SnapshotMode", mode, &["APPLICATION_SNAPSHOTS_LEGACY"])).transpose()?;
            spec.snapshots_disabled = !snapshots_enabled;
        }
        if let Some(rollback) = self.application_system_rollback_configuration {
            spec.rollback_disabled = !rollback.rollback_enabled;
        }
        Ok(())
    }
}

impl Flink {
    fn apply(self, spec: &mut Spec) -> Result<(), Error> {
        if let Some(input) = self.checkpoint_configuration {
            let old = spec.checkpoints.unwrap_or_default();
            let interval_ms = input.checkpoint_interval.unwrap_or(old.interval_ms);
            let min_pause_ms = input.min_pause_between_checkpoints.unwrap_or(old.min_pause_ms);
            let new = Checkpoints {
                enabled: input.checkpointing_enabled.unwrap_or(old.enabled),
                interval_ms: validate::number(
                    "checkpointInterval",
                    interval_ms,
                    MIN_CHECKPOINT_MS..=MAX_CHECKPOINT_MS,
                )?,
                min_pause_ms: validate::number("minPauseBetweenCheckpoints", min_pause_ms, 0..=MAX_CHECKPOINT_MS)?,
            };

            spec.checkpoints = custom(
                "CheckpointConfiguration",
                input.configuration_type,
                spec.checkpoints,
                new,
                Checkpoints::default(),
            )?;
        }

        if let Some(input) = self.monitoring_configuration {
            let old = spec.monitoring.clone().unwrap_or_default();
            let metrics_levels = ["APPLICATION", "TASK", "OPERATOR", "PARALLELISM"];
            let new = Monitoring {
                log_level: one_of(
                    "LogLevel",
                    input.log_level.unwrap_or(old.log_level),
                    &["DEBUG", "INFO", "WARN", "ERROR"],
                )?,
                metrics_level: one_of(
                    "MetricsLevel",
                    input.metrics_level.unwrap_or(old.metrics_level),
                    &metrics_levels,
                )?,
            };

            spec.monitoring = custom(
                "MonitoringConfiguration",
                input.configuration_type,
                spec.monitoring.take(),
                new,
                Monitoring::default(),
            )?;
        }

        if let Some(input) = self.parallelism_configuration {
            refuse(
                input.auto_scaling_enabled == Some(true),
                "AutoScalingEnabled",
                "change Parallelism with an update",
            )?;
            let new = validate::number(
                "parallelism",
                input.parallelism.or(spec.parallelism).unwrap_or(1),
                1..=MAX_PARALLELISM,
            )?;
            spec.parallelism = custom("ParallelismConfiguration", input.configuration_type, spec.parallelism, new, 1)?;
        }

        Ok(())
    }
}

impl Environment {
    /// Replaces all groups. A secret that comes back masked keeps its value.
    fn apply(self, spec: &mut Spec) -> Result<(), Error> {
        validate::length("propertyGroups", self.property_groups.len(), 0..=MAX_GROUPS)?;
        let old = std::mem::take(&mut spec.groups);
        for Group { property_group_id: id, property_map: properties } in self.property_groups {
            validate::name("propertyGroupId", &id, MAX_GROUP_ID_CHARS)?;
            validate::length("propertyMap", properties.0.len(), 1..=MAX_GROUP_PROPERTIES)?;
            for (key, value) in &properties.0 {
                validate::length("propertyMap.key", key.len(), 1..=MAX_PROPERTY_BYTES)?;
                validate::length("propertyMap.value", value.len(), 0..=MAX_PROPERTY_BYTES)?;
            }
            let properties = secrets::unmask(properties, old.get(&id).unwrap_or(&Settings::default()));
            spec.groups.entry(id).or_default().0.extend(properties.map_err(aws_error)?.0);
        }

        Ok(())
    }
}
