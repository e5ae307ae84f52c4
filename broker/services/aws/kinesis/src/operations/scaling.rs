//! SplitShard, MergeShards and UpdateShardCount.

use std::sync::Arc;

use millrace_aws::{Call, Empty, Error, Response};
use millrace_aws_model::kinesis::{MergeShardsInput, SplitShardInput, UpdateShardCountInput, UpdateShardCountOutput};
use millrace_security::Operation;

use super::names::{StreamRef, hash_key, shard_id, stream_arn};
use crate::plan;
use crate::reshard::reshard;
use crate::service::{Kinesis, View};
use crate::stream::{Shard, ShardId, State};

fn check_provisioned(view: &View) -> Result<(), Error> {
    if view.on_demand {
        Err(Error::validation(format!("Stream {} is ON_DEMAND; change it with UpdateStreamMode first.", view.name())))
    } else {
        Ok(())
    }
}

fn open_shard(view: &View, id: ShardId) -> Result<&Shard, Error> {
    check_provisioned(view)?;
    let closed =
        || Error::invalid_argument(format!("{id} of stream {} has already been split or merged.", view.name()));
    Some(view.retained(id)?).filter(|shard| shard.state == State::Open).ok_or_else(closed)
}

pub async fn split(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: SplitShardInput = call.decode()?;
    let name = StreamRef::new(&input.stream_name, &input.stream_arn).authorize(&call, Operation::Alter)?;
    let id = shard_id(&input.shard_to_split)?;
    let key = hash_key("newStartingHashKey", &input.new_starting_hash_key)?;
    call.charge_partitions(1)?;

    let target = |view: &View| {
        let Shard { low, high, .. } = *open_shard(view, id)?;
        if key <= low || key > high {
            return Err(Error::invalid_argument(format!("NewStartingHashKey must be above {low} and at most {high}.")));
        }
        Ok(plan::boundaries(view).into_iter().chain([key]).collect())
    };

    reshard(&kinesis, name, target).await?;
    call.reply(&Empty {})
}

pub async fn merge(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: MergeShardsInput = call.decode()?;
    let name = StreamRef::new(&input.stream_name, &input.stream_arn).authorize(&call, Operation::Alter)?;
    let first = shard_id(&input.shard_to_merge)?;
    let second = shard_id(&input.adjacent_shard_to_merge)?;

    let target = |view: &View| {
        let a = open_shard(view, first)?;
        let b = open_shard(view, second)?;
        let boundary = a.low.max(b.low);
        if a.high.min(b.high).checked_add(1) != Some(boundary) {
            return Err(Error::invalid_argument(format!("{first} and {second} of stream {name} are not adjacent.")));
        }
        Ok(plan::boundaries(view).into_iter().filter(|key| *key != boundary).collect())
    };

    reshard(&kinesis, name, target).await?;
    call.reply(&Empty {})
}

pub async fn update_count(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: UpdateShardCountInput = call.decode()?;
    let stream_name = StreamRef::new(&input.stream_name, &input.stream_arn).authorize(&call, Operation::Alter)?;
    let target_shard_count = input.target_shard_count;

    let current_shard_count = kinesis.current(stream_name).await?.open_shards().len();
    let target = |view: &View| {
        check_provisioned(view)?;
        let current = view.open_shards().len();
        let least = current.div_ceil(2);
        let most = current * 2;
        if !(least..=most).contains(&target_shard_count) {
            let why = format!(
                "One call can halve or double the {current} open shards; choose a count from {least} to {most}."
            );
            return Err(Error::limit_exceeded(why));
        }
        Ok(plan::uniform_boundaries(view, target_shard_count))
    };

    call.charge_partitions(target_shard_count.saturating_sub(current_shard_count).min(current_shard_count))?;
    reshard(&kinesis, stream_name, target).await?;
    let stream_arn = stream_arn(&call, stream_name);
    call.reply(&UpdateShardCountOutput {
        stream_name: Some(stream_name.to_owned()),
        stream_arn: Some(stream_arn),
        current_shard_count: Some(current_shard_count),
        target_shard_count: Some(target_shard_count),
    })
}
