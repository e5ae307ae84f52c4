//! Applies an `ApplicationConfiguration` to a spec. `ApplicationConfigurationUpdate` has the same shape under other names.

use millrace_aws::{Error, Volumes};
use millrace_aws_model::analytics::{self as model, ConfigurationType};

use super::descriptive;
use super::request::{aws_error, one_of};
use crate::analytics::spec::{Checkpoints, Monitoring, Spec};
use crate::secrets;
use crate::settings::Settings;

/// Flink 1.20 also runs the jars for its predecessors.
const RUNTIMES: [&str; 6] = ["FLINK-2_2", "FLINK-1_20", "FLINK-1_19", "FLINK-1_18", "FLINK-1_15", "SQL-1_0"];

pub fn runtime(value: String) -> Result<String, Error> {
    one_of("RuntimeEnvironment", value, &RUNTIMES)
}

/// `None` selects the defaults. As in AWS, values count only with the type CUSTOM, so others are refused without it.
fn custom<T: PartialEq>(
    field: &str,
    given: Option<ConfigurationType>,
    old: Option<T>,
    new: T,
    default: T,
) -> Result<Option<T>, Error> {
    if given.map_or(old.is_some(), |given| given == ConfigurationType::Custom) {
        return Ok(Some(new));
    }
    if new == default || Some(new) == old {
        Ok(None)
    } else {
        Err(Error::invalid_argument(format!("{field} needs the ConfigurationType CUSTOM for these values.")))
    }
}

/// Applies all but the code.
pub fn apply(input: model::ApplicationConfiguration, spec: &mut Spec, volumes: Volumes) -> Result<(), Error> {
    for vpc in input.vpc_configurations.unwrap_or_default() {
        descriptive::set_vpc(&mut spec.descriptive, vpc)?;
    }
    if let Some(encryption) = input.application_encryption_configuration {
        spec.descriptive.encryption = Some(descriptive::read_encryption(encryption, volumes)?);
    }

    if let Some(flink) = input.flink_application_configuration {
        apply_flink(flink, spec)?;
    }
    if let Some(environment) = input.environment_properties {
        apply_environment(environment, spec)?;
    }
    if let Some(snapshots) = input.application_snapshot_configuration {
        snapshots
            .snapshot_mode
            .map(|mode| one_of("SnapshotMode", mode, &["APPLICATION_SNAPSHOTS_LEGACY"]))
            .transpose()?;
        spec.snapshots_disabled = !snapshots.snapshots_enabled;
    }
    if let Some(rollback) = input.application_system_rollback_configuration {
        spec.rollback_disabled = !rollback.rollback_enabled;
    }
    Ok(())
}

fn apply_flink(flink: model::FlinkApplicationConfiguration, spec: &mut Spec) -> Result<(), Error> {
    if let Some(input) = flink.checkpoint_configuration {
        let old = spec.checkpoints.unwrap_or_default();
        let new = Checkpoints {
            enabled: input.checkpointing_enabled.unwrap_or(old.enabled),
            interval_ms: input.checkpoint_interval.unwrap_or(old.interval_ms),
            min_pause_ms: input.min_pause_between_checkpoints.unwrap_or(old.min_pause_ms),
        };

        spec.checkpoints =
            custom("CheckpointConfiguration", input.configuration_type, spec.checkpoints, new, Checkpoints::default())?;
    }

    if let Some(input) = flink.monitoring_configuration {
        let old = spec.monitoring.clone().unwrap_or_default();
        let metrics_levels = ["APPLICATION", "TASK", "OPERATOR", "PARALLELISM"];
        let new = Monitoring {
            log_level: one_of(
                "LogLevel",
                input.log_level.unwrap_or(old.log_level),
                &["DEBUG", "INFO", "WARN", "ERROR"],
            )?,
            metrics_level: one_of("MetricsLevel", input.metrics_level.unwrap_or(old.metrics_level), &metrics_levels)?,
        };

        spec.monitoring = custom(
            "MonitoringConfiguration",
            input.configuration_type,
            spec.monitoring.take(),
            new,
            Monitoring::default(),
        )?;
    }

    if let Some(input) = flink.parallelism_configuration {
        let new = input.parallelism.or(spec.parallelism).unwrap_or(1);
        spec.parallelism = custom("ParallelismConfiguration", input.configuration_type, spec.parallelism, new, 1)?;

        let descriptive = &mut spec.descriptive;
        descriptive.auto_scaling = input.auto_scaling_enabled.unwrap_or(descriptive.auto_scaling);
        descriptive.parallelism_per_kpu = input.parallelism_per_kpu.or(descriptive.parallelism_per_kpu);
    }

    Ok(())
}

/// Replaces all groups. A secret that comes back masked keeps its value.
fn apply_environment(input: model::EnvironmentProperties, spec: &mut Spec) -> Result<(), Error> {
    let old = std::mem::take(&mut spec.groups);
    for model::PropertyGroup { property_group_id: id, property_map } in input.property_groups {
        let properties = secrets::unmask(Settings(property_map), old.get(&id).unwrap_or(&Settings::default()));
        spec.groups.entry(id).or_default().0.extend(properties.map_err(aws_error)?.0);
    }

    Ok(())
}
