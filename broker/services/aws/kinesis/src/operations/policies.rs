//! The resource policies of streams and consumers.

use std::sync::Arc;

use millrace_aws::{Call, Empty, Error, Response, resource_policy};
use millrace_aws_model::kinesis::{
    DeleteResourcePolicyInput, GetResourcePolicyInput, GetResourcePolicyOutput, PutResourcePolicyInput,
};
use millrace_security::Operation;

use super::names::Resource;
use crate::service::{Kinesis, View};
use crate::stream::Stream;

/// What AWS returns for a resource without a policy.
const NO_POLICY: &str = "{}";

pub async fn put(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: PutResourcePolicyInput = call.decode()?;
    let resource = Resource::parse(&input.resource_arn)?.authorize(&call, Operation::AlterConfigs)?;
    resource_policy::check(&input.policy)?;
    kinesis.require_keys_and_policies().await?;

    replace(&kinesis, &resource, Some(&input.policy)).await?;
    call.reply(&Empty {})
}

pub async fn delete(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: DeleteResourcePolicyInput = call.decode()?;
    let resource = Resource::parse(&input.resource_arn)?.authorize(&call, Operation::AlterConfigs)?;

    replace(&kinesis, &resource, None).await?;
    call.reply(&Empty {})
}

pub async fn get(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: GetResourcePolicyInput = call.decode()?;
    let resource = Resource::parse(&input.resource_arn)?.authorize(&call, Operation::Describe)?;

    let view = kinesis.current(resource.stream).await?;
    let policy = if let Some(consumer) = &resource.consumer { &consumer.find(&view)?.policy } else { &view.policy };
    call.reply(&GetResourcePolicyOutput { policy: policy.as_deref().unwrap_or(NO_POLICY).to_owned() })
}

async fn replace(kinesis: &Kinesis, resource: &Resource<'_>, policy: Option<&str>) -> Result<(), Error> {
    let edit = |view: &View, stream: &mut Stream| {
        let stored = match resource.consumer_mut(view, &mut stream.consumers)? {
            Some(consumer) => &mut consumer.policy,
            None => &mut stream.policy,
        };
        *stored = policy.map(str::to_owned);
        Ok(None)
    };
    kinesis.update(resource.stream, edit).await
}
