//! ListFragments and GetClip.

use std::sync::Arc;

use millrace_aws::{Call, Error, Response, Timestamp, paging, streaming_response, validate};
use millrace_security::Operation;
use serde::Deserialize;
use serde_json::json;

use super::lookup::StreamRef;
use super::shapes::FragmentSelector;
use crate::clip::MAX_CLIP_FRAGMENTS;
use crate::index::Entry;
use crate::mp4;
use crate::search::Selector;
use crate::service::Video;

const DEFAULT_PAGE: usize = 100;
const MAX_PAGE: usize = 1000;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListInput {
    #[serde(flatten)]
    stream: StreamRef,
    max_results: Option<usize>,
    next_token: Option<String>,
    fragment_selector: Option<FragmentSelector>,
}

pub async fn list_fragments(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: ListInput = call.input()?;
    let storage = video.storage(input.stream.authorize(&video, &call, Operation::Read).await?);
    let limit = validate::number("maxResults", input.max_results.unwrap_or(DEFAULT_PAGE), 1..=MAX_PAGE)?;
    let (selector, from) = match (input.next_token, input.fragment_selector) {
        (Some(token), _) => {
            paging::parse_token(&token).map(|(selector, from): (_, i64)| (selector, Some(from.max(0))))?
        }
        (None, Some(selector)) => (selector.selector(None)?, None),
        (None, None) => (Selector::ALL, None),
    };

    let entries = storage.select(selector, from, limit + 1).await?;
    let describe = |entry: &Entry| {
        json!({
            "FragmentNumber": entry.number.to_string(),
            "FragmentSizeInBytes": entry.bytes,
            "ProducerTimestamp": Timestamp(entry.producer_ms),
            "ServerTimestamp": Timestamp(entry.server_ms()),
            "FragmentLengthInMilliseconds": entry.duration_ms(),
        })
    };

    let token = entries.get(limit).map(|next| paging::token(&(selector, next.offset)));
    call.reply(&json!({"Fragments": Vec::from_iter(entries.iter().take(limit).map(describe)), "NextToken": token}))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ClipInput {
    #[serde(flatten)]
    stream: StreamRef,
    clip_fragment_selector: FragmentSelector,
}

pub async fn get_clip(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: ClipInput = call.input()?;
    let stream = video.open(input.stream.authorize(&video, &call, Operation::Read).await?, call.holder())?;
    stream.storage.view.require_retention()?;
    let selector = input.clip_fragment_selector.selector(None)?;
    let entries = selector.ordered(stream.storage.select(selector, None, MAX_CLIP_FRAGMENTS).await?);
    Ok(streaming_response(mp4::CONTENT_TYPE, video.clip(stream, entries).await?))
}
