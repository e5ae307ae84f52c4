//! ListShards.

use std::sync::Arc;

use millrace_aws::{Call, Error, Response, Timestamp, paging, validate};
use millrace_security::Operation;
use serde::{Deserialize, Serialize};

use super::names::{self, StreamRef};
use super::shapes;
use crate::service::Kinesis;
use crate::stream::{Shard, ShardId};

const PAGE: i64 = 1000;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Input {
    #[serde(flatten)]
    stream: StreamRef,
    next_token: Option<String>,
    exclusive_start_shard_id: Option<String>,
    max_results: Option<i64>,
    stream_creation_timestamp: Option<Timestamp>,
    shard_filter: Option<ShardFilter>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ShardFilter {
    #[serde(rename = "Type")]
    kind: FilterType,
    shard_id: Option<String>,
    timestamp: Option<Timestamp>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum FilterType {
    AfterShardId,
    AtTrimHorizon,
    FromTrimHorizon,
    AtLatest,
    AtTimestamp,
    FromTimestamp,
}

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

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    shards: Vec<shapes::Shard>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_token: Option<String>,
}

impl Input {
    fn listing(self) -> Result<Listing, Error> {
        if let Some(token) = &self.next_token {
            return match self.stream.name {
                Some(_) => Err(Error::invalid_argument("NextToken and StreamName cannot be provided together.")),
                None => Ok(paging::parse_token(token)?),
            };
        }

        let mut after = self.exclusive_start_shard_id;
        let (time_ms, and_later) =
            match self.shard_filter.map(|filter| (filter.kind, filter.shard_id, filter.timestamp)) {
                None | Some((FilterType::FromTrimHorizon, ..)) => (0, true),
                Some((FilterType::AtTrimHorizon, ..)) => (0, false),
                Some((FilterType::AtLatest, ..)) => (i64::MAX - 1, false),
                Some((FilterType::AtTimestamp, _, Some(at))) => (at.0.min(i64::MAX - 1), false),
                Some((FilterType::FromTimestamp, _, Some(at))) => (at.0.min(i64::MAX - 1), true),
                Some((FilterType::AfterShardId, Some(id), _)) => {
                    after = after.max(Some(id));
                    (0, true)
                }
                Some(_) => {
                    let why =
                        "The filter AFTER_SHARD_ID needs a ShardId; AT_TIMESTAMP and FROM_TIMESTAMP need a Timestamp.";
                    return Err(Error::invalid_argument(why));
                }
            };

        let stream = self.stream.name()?.to_owned();
        let created = self.stream_creation_timestamp.map(Timestamp::seconds);
        Ok(Listing { stream, created, after: after.unwrap_or_default(), time_ms, and_later })
    }
}

pub async fn list(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: Input = call.input()?;
    let limit = validate::number("maxResults", input.max_results.unwrap_or(PAGE), 1..=10_000)?.min(PAGE);
    let mut listing = input.listing()?;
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
    let (shards, has_more) = paging::page(listed, limit as usize);
    listing.created = Some(created);

    let last = shards.last().filter(|_| has_more);
    let next_token = last.map(|last| paging::token(&Listing { after: last.shard_id.to_string(), ..listing }));
    call.reply(&Output { shards, next_token })
}
