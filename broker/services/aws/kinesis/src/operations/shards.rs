//! ListShards.

use std::sync::Arc;

use millrace_aws::{Call, Error, Response, Timestamp, paging};
use millrace_aws_model::kinesis::{ListShardsInput, ListShardsOutput, ShardFilterType};
use millrace_security::Operation;
use serde::{Deserialize, Serialize};

use super::names::{self, StreamRef};
use super::shapes;
use crate::service::Kinesis;
use crate::stream::{Shard, ShardId};

const PAGE: usize = 1000;

/// The content of a `NextToken`.
#[derive(Serialize, Deserialize)]
struct Listing {
    stream: String,
    /// In seconds, the precision that every SDK keeps.
    created: Option<i64>,
    after: String,
    /// Selects the shards that were open at this time,
    time_ms: i64,
    /// and those that opened later.
    and_later: bool,
}

impl Listing {
    fn of(input: ListShardsInput) -> Result<Listing, Error> {
        if let Some(token) = &input.next_token {
            return match input.stream_name {
                Some(_) => Err(Error::invalid_argument("NextToken and StreamName cannot be provided together.")),
                None => Ok(paging::parse_token(token)?),
            };
        }

        let mut after = input.exclusive_start_shard_id;
        let (time_ms, and_later) =
            match input.shard_filter.map(|filter| (filter.kind, filter.shard_id, filter.timestamp)) {
                None | Some((ShardFilterType::FromTrimHorizon, ..)) => (0, true),
                Some((ShardFilterType::AtTrimHorizon, ..)) => (0, false),
                Some((ShardFilterType::AtLatest, ..)) => (i64::MAX - 1, false),
                Some((ShardFilterType::AtTimestamp, _, Some(at))) => (at.0.min(i64::MAX - 1), false),
                Some((ShardFilterType::FromTimestamp, _, Some(at))) => (at.0.min(i64::MAX - 1), true),
                Some((ShardFilterType::AfterShardId, Some(id), _)) => {
                    after = after.max(Some(id));
                    (0, true)
                }
                Some(_) => {
                    let why =
                        "The filter AFTER_SHARD_ID needs a ShardId; AT_TIMESTAMP and FROM_TIMESTAMP need a Timestamp.";
                    return Err(Error::invalid_argument(why));
                }
            };

        let stream = StreamRef::new(&input.stream_name, &input.stream_arn).name()?.to_owned();
        let created = input.stream_creation_timestamp.map(Timestamp::seconds);
        Ok(Listing { stream, created, after: after.unwrap_or_default(), time_ms, and_later })
    }
}

pub async fn list(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: ListShardsInput = call.decode()?;
    let limit = input.max_results.unwrap_or(PAGE).min(PAGE);
    let mut listing = Listing::of(input)?;
    names::authorize(&call, &listing.stream, Operation::Describe)?;

    let view = kinesis.current(&listing.stream).await?;
    let created = Timestamp(view.created_ms).seconds();
    if listing.created.is_some_and(|other| other != created) {
        return Err(Error::not_found(format!("Stream {} with that creation time not found.", listing.stream)));
    }

    let time = listing.time_ms.max(view.horizon_ms()).max(view.created_ms);
    let is_listed = |shard: &&Shard| {
        shard.closed_ms() > time
            && (listing.and_later || shard.opened_ms <= time)
            && ShardId(shard.id).to_string() > listing.after
    };
    let listed = view.shards.iter().filter(is_listed).map(|shard| shapes::shard(&view, shard));
    let (shards, has_more) = paging::page(listed, limit);
    listing.created = Some(created);

    let last = shards.last().filter(|_| has_more);
    let next_token = last.map(|last| paging::token(&Listing { after: last.shard_id.clone(), ..listing }));
    call.reply(&ListShardsOutput { shards: Some(shards), next_token })
}
