//! GetShardIterator and GetRecords. An iterator is an encoded [`Cursor`], so any broker can continue it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_aws::paging::{self, TokenError};
use millrace_aws::{Call, Error, Response};
use millrace_aws_model::kinesis::{
    GetRecordsInput, GetRecordsOutput, GetShardIteratorInput, GetShardIteratorOutput, StartingPosition,
};
use millrace_security::Operation;

use super::names::{self, StreamRef, stop_dry_run};
use super::shapes;
use crate::reader::{Cursor, MAX_RECORDS, Page, RECORD_OVERHEAD, encoded_bytes};
use crate::service::Kinesis;
use crate::stream::MAX_RECORD_BYTES;

/// The first fetch of a call reserves no memory, and is small enough for a reader at the tip.
const FIRST_FETCH_BYTES: usize = 256 << 10;
/// What a response takes besides its records.
const RESPONSE_OVERHEAD: usize = 512;

pub async fn get_shard_iterator(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: GetShardIteratorInput = call.decode()?;
    let name = StreamRef::new(&input.stream_name, &input.stream_arn).authorize(&call, Operation::Read)?;
    let shard = names::shard_id(&input.shard_id)?;
    let view = kinesis.local(name, |view| view.retained(shard).map(drop)).await?;

    let position = StartingPosition {
        kind: input.shard_iterator_type,
        sequence_number: input.starting_sequence_number,
        timestamp: input.timestamp,
    };
    let cursor = Cursor::at(&kinesis, &view, shard, &position).await?;
    stop_dry_run(input.dry_run)?;
    call.reply(&GetShardIteratorOutput { shard_iterator: Some(paging::token(&cursor)) })
}

fn parse_iterator(iterator: &str) -> Result<Cursor, Error> {
    // AWS's tutorial passes it with the quotes of the CLI's JSON output.
    paging::parse_token(iterator.trim_matches('"')).map_err(|error| match error {
        TokenError::Invalid => Error::invalid_argument("Invalid ShardIterator; get one from GetShardIterator."),
        TokenError::Expired => Error::new(
            "ExpiredIteratorException",
            "The iterator is older than 300 seconds; get a new one after the last sequence number that you read.",
        ),
    })
}

pub async fn get_records(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: GetRecordsInput = call.decode()?;
    let limit = input.limit.unwrap_or(MAX_RECORDS);
    let mut cursor = parse_iterator(&input.shard_iterator)?;
    let name = names::check(&cursor.stream)?.to_owned();
    StreamRef::new(&Some(name), &input.stream_arn).authorize(&call, Operation::Read)?;

    let mut view = cursor.view(&kinesis).await?;
    let is_rate_limited = (kinesis.is_rate_limited)();
    stop_dry_run(input.dry_run)?;
    if is_rate_limited && !view.traffic(cursor.shard, |traffic| traffic.admit_read(Instant::now())) {
        return Err(view.throughput_exceeded(cursor.shard));
    }

    let start = cursor.clone();
    let mut page = Page::default();
    view = cursor.read(&kinesis, &mut page, limit, FIRST_FETCH_BYTES.min(limit << 12), Duration::ZERO).await?;
    if page.bytes > FIRST_FETCH_BYTES || (page.has_more && page.records.len() < limit) {
        // A large response: read again once there is memory for the size that these records suggest.
        let record_bytes = page.bytes / page.records.len().max(1) + RECORD_OVERHEAD;
        let max_bytes = (record_bytes * if page.has_more { limit } else { page.records.len() }).min(MAX_RECORD_BYTES);
        cursor = start;
        page = Page::default();
        call.reserve(max_bytes * 2).await?;
        view = cursor.read(&kinesis, &mut page, limit, max_bytes, Duration::ZERO).await?;
    }

    page.count(&view, cursor.shard);
    if is_rate_limited {
        view.traffic(cursor.shard, |traffic| traffic.read_bytes.take(page.bytes, Instant::now()));
    }

    let response_bytes = page.records.iter().map(encoded_bytes).sum::<usize>() + RESPONSE_OVERHEAD;
    let output = GetRecordsOutput {
        millis_behind_latest: Some(page.millis_behind()),
        next_shard_iterator: (!page.is_last).then(|| paging::token(&cursor)),
        child_shards: page.is_last.then(|| shapes::children(&view, cursor.shard)),
        records: page.records,
    };
    call.reply_with_capacity(&output, response_bytes)
}
