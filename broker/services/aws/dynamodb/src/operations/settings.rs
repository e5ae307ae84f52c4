//! A table's tags, and the settings that are only described.

use std::sync::Arc;

use millrace_aws::{Call, Empty, Error, Response, tags};
use millrace_aws_model::dynamodb::{
    ContinuousBackupsDescription, ContinuousBackupsStatus, DescribeContinuousBackupsInput,
    DescribeContinuousBackupsOutput, DescribeTimeToLiveInput, DescribeTimeToLiveOutput, ListTagsOfResourceInput,
    ListTagsOfResourceOutput, PointInTimeRecoveryDescription, PointInTimeRecoveryStatus, Tag, TagResourceInput,
    TimeToLiveDescription, TimeToLiveStatus, UntagResourceInput, UpdateContinuousBackupsInput,
    UpdateContinuousBackupsOutput,
};
use millrace_security::Operation;

use super::definition::Table;
use crate::names::{authorize, decode, invalid};
use crate::service::DynamoDb;

const DEFAULT_RECOVERY_DAYS: i64 = 35;

pub async fn list_tags(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: ListTagsOfResourceInput = decode(&mut call)?;
    let name = authorize(&call, &input.resource_arn, Operation::Describe)?;

    let tags = Table::find(&service, &name).await?.details.tags.into_iter().map(|(key, value)| Tag { key, value });
    call.reply(&ListTagsOfResourceOutput { tags: Some(tags.collect()), next_token: None })
}

pub async fn tag(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: TagResourceInput = decode(&mut call)?;
    let name = authorize(&call, &input.resource_arn, Operation::Read)?;

    let given = || input.tags.iter().map(|tag| (tag.key.clone(), tag.value.clone()));
    Table::alter(&service, &name, |table| tags::add(&mut table.details.tags, given()).map_err(invalid)).await?;
    call.reply(&Empty {})
}

pub async fn untag(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: UntagResourceInput = decode(&mut call)?;
    let name = authorize(&call, &input.resource_arn, Operation::Read)?;

    let edit = |table: &mut Table| {
        table.details.tags.retain(|key, _| !input.tag_keys.contains(key));
        Ok(())
    };
    Table::alter(&service, &name, edit).await?;
    call.reply(&Empty {})
}

pub async fn describe_time_to_live(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: DescribeTimeToLiveInput = decode(&mut call)?;
    let name = authorize(&call, &input.table_name, Operation::Describe)?;
    Table::find(&service, &name).await?;

    let disabled =
        TimeToLiveDescription { time_to_live_status: Some(TimeToLiveStatus::Disabled), attribute_name: None };
    call.reply(&DescribeTimeToLiveOutput { time_to_live_description: Some(disabled) })
}

pub async fn describe_backups(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: DescribeContinuousBackupsInput = decode(&mut call)?;
    let name = authorize(&call, &input.table_name, Operation::Describe)?;

    let table = Table::find(&service, &name).await.map_err(table_not_found)?;
    call.reply(&DescribeContinuousBackupsOutput { continuous_backups_description: Some(backups(&table)) })
}

pub async fn update_backups(service: Arc<DynamoDb>, mut call: Call) -> Result<Response, Error> {
    let input: UpdateContinuousBackupsInput = decode(&mut call)?;
    let name = authorize(&call, &input.table_name, Operation::Read)?;

    let wanted = input.point_in_time_recovery_specification;
    let edit = |table: &mut Table| {
        let days = wanted.recovery_period_in_days.unwrap_or(DEFAULT_RECOVERY_DAYS);
        table.details.recovery_days = wanted.point_in_time_recovery_enabled.then_some(days);
        Ok(())
    };
    let table = Table::alter(&service, &name, edit).await.map_err(table_not_found)?;
    call.reply(&UpdateContinuousBackupsOutput { continuous_backups_description: Some(backups(&table)) })
}

fn table_not_found(error: Error) -> Error {
    error.renamed("ResourceNotFoundException", "TableNotFoundException")
}

/// It has no restorable time.
fn backups(table: &Table) -> ContinuousBackupsDescription {
    let days = table.details.recovery_days;
    let status = if days.is_some() { PointInTimeRecoveryStatus::Enabled } else { PointInTimeRecoveryStatus::Disabled };
    ContinuousBackupsDescription {
        continuous_backups_status: ContinuousBackupsStatus::Enabled,
        point_in_time_recovery_description: Some(PointInTimeRecoveryDescription {
            point_in_time_recovery_status: Some(status),
            recovery_period_in_days: days,
            ..Default::default()
        }),
    }
}
