//! An application as `ApplicationDetail`.

use millrace_aws::Call;
use serde_json::{Value, json};

use super::request::{arn, timestamp};
use crate::analytics::application::{Application, Restore};
use crate::analytics::spec::{Code, Spec};
use crate::secrets::mask;

/// Changes whenever the version does.
pub fn conditional_token(application: &Application) -> String {
    format!("{}-{}", application.id, application.version)
}

pub fn summary(call: &Call, application: &Application) -> Value {
    json!({
        "ApplicationName": application.name,
        "ApplicationARN": arn(call, &application.name),
        "ApplicationStatus": application.status,
        "ApplicationVersionId": application.version,
        "RuntimeEnvironment": application.spec.runtime,
        "ApplicationMode": "STREAMING",
    })
}

pub fn detail(call: &Call, application: &Application) -> Value {
    let spec = &application.spec;
    let (restore_type, snapshot) = match &application.restore {
        Restore::Latest => ("RESTORE_FROM_LATEST_SNAPSHOT", None),
        Restore::Named(name) => ("RESTORE_FROM_CUSTOM_SNAPSHOT", Some(name)),
        Restore::Skip => ("SKIP_RESTORE_FROM_SNAPSHOT", None),
    };
    let mut detail = summary(call, application);
    detail["ApplicationDescription"] = json!(application.description);
    detail["ServiceExecutionRole"] = json!(spec.role);
    detail["CreateTimestamp"] = json!(timestamp(application.created_ms));
    detail["LastUpdateTimestamp"] = json!(timestamp(application.updated_ms));
    detail["ConditionalToken"] = json!(conditional_token(application));

    detail["ApplicationConfigurationDescription"] = json!({
        "ApplicationCodeConfigurationDescription": spec.code.as_ref().map(code),
        "FlinkApplicationConfigurationDescription": flink(spec),
        "EnvironmentPropertyDescriptions": {"PropertyGroupDescriptions": groups(spec)},
        "ApplicationSnapshotConfigurationDescription": {"SnapshotsEnabled": !spec.snapshots_disabled},
        "ApplicationSystemRollbackConfigurationDescription": {"RollbackEnabled": !spec.rollback_disabled},
        "RunConfigurationDescription": {
            "ApplicationRestoreConfigurationDescription": {"ApplicationRestoreType": restore_type, "SnapshotName": snapshot},
            "FlinkRunConfigurationDescription": {"AllowNonRestoredState": application.allow_non_restored_state},
        },
    });

    detail
}

fn code(code: &Code) -> Value {
    match code {
        Code::Sql(text) => json!({"CodeContentType": "PLAINTEXT", "CodeContentDescription": {"TextContent": text}}),
        Code::Jar { bytes, source, .. } => {
            let location = source.as_ref().map(|source| source.location());
            let location = location.map(|(bucket, key)| json!({"BucketARN": bucket, "FileKey": key}));
            let content = json!({"CodeSize": bytes, "S3ApplicationCodeLocationDescription": location});
            json!({"CodeContentType": "ZIPFILE", "CodeContentDescription": content})
        }
    }
}

fn flink(spec: &Spec) -> Value {
    let kind = |is_custom| if is_custom { "CUSTOM" } else { "DEFAULT" };
    let checkpoints = spec.checkpoints.unwrap_or_default();
    let monitoring = spec.monitoring.clone().unwrap_or_default();
    json!({
        "CheckpointConfigurationDescription": {
            "ConfigurationType": kind(spec.checkpoints.is_some()),
            "CheckpointingEnabled": checkpoints.enabled,
            "CheckpointInterval": checkpoints.interval_ms,
            "MinPauseBetweenCheckpoints": checkpoints.min_pause_ms,
        },
        "MonitoringConfigurationDescription": {
            "ConfigurationType": kind(spec.monitoring.is_some()),
            "LogLevel": monitoring.log_level,
            "MetricsLevel": monitoring.metrics_level,
        },
        "ParallelismConfigurationDescription": {
            "ConfigurationType": kind(spec.parallelism.is_some()),
            "Parallelism": spec.parallelism.unwrap_or(1),
            "CurrentParallelism": spec.parallelism.unwrap_or(1),
            "AutoScalingEnabled": false,
        },
    })
}

fn groups(spec: &Spec) -> Vec<Value> {
    spec.groups.iter().map(|(id, group)| json!({"PropertyGroupId": id, "PropertyMap": mask(group)})).collect()
}
