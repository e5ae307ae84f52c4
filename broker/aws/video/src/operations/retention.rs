//! UpdateDataRetention. The retention is the topic's `retention.ms`.

use std::sync::Arc;

use millrace_aws::cluster::ClusterError;
use millrace_aws::{Call, Empty, Error, Response};
use millrace_aws_model::video::{UpdateDataRetentionInput, UpdateDataRetentionOperation};
use millrace_metadata::command::{ConfigChange, ConfigOp, ConfigOpKind};
use millrace_metadata::{Command, ConfigResource, Reply};
use millrace_security::Operation;

use super::lookup::StreamRef;
use super::shapes::next_version;
use crate::service::Video;
use crate::stream::{MAX_RETENTION_HOURS, RETENTION_CONFIG, View, retention_ms};

pub async fn update(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: UpdateDataRetentionInput = call.decode()?;
    let change = match input.operation {
        UpdateDataRetentionOperation::IncreaseDataRetention => input.data_retention_change_in_hours,
        UpdateDataRetentionOperation::DecreaseDataRetention => -input.data_retention_change_in_hours,
    };
    let hours = |view: &View| view.retention_hours() + change;

    // The version changes first, so that only one of two concurrent calls proceeds.
    let edit = |view: &View| match (next_version(view, &input.current_version)?, hours(view)) {
        (stream, 0..=MAX_RETENTION_HOURS) => Ok(view.replace(&stream)?),
        (_, hours) => Err(Error::invalid_argument(format!(
            "The retention would be {hours} hours; it must be between 0 and {MAX_RETENTION_HOURS}."
        ))),
    };

    let target = StreamRef::new(&input.stream_name, &input.stream_arn);
    let view = target.change(&video, &call, Operation::AlterConfigs, edit).await?;
    let value = Some(retention_ms(hours(&view)).to_string());
    let ops = vec![ConfigOp { key: RETENTION_CONFIG.to_owned(), op: ConfigOpKind::Set, value }];
    let changes = vec![ConfigChange { resource: ConfigResource::topic(&*view.topic.name), ops, replace: false }];
    if let Reply::AlterConfigs(results) =
        video.cluster.submit(Command::AlterConfigs { changes, validate_only: false }).await?
    {
        for (_, result) in results {
            result.map_err(ClusterError::from)?;
        }
    }
    call.reply(&Empty {})
}
