//! ListFragments and GetClip.

use std::sync::Arc;

use millrace_aws::{Call, Error, Response, Timestamp, paging, streaming_response};
use millrace_aws_model::video_archive::{Fragment, GetClipInput, ListFragmentsInput, ListFragmentsOutput};
use millrace_security::Operation;

use super::lookup::StreamRef;
use super::shapes;
use crate::clip::MAX_CLIP_FRAGMENTS;
use crate::index::Entry;
use crate::mp4;
use crate::search::Selector;
use crate::service::Video;

const DEFAULT_PAGE: usize = 100;

pub async fn list_fragments(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: ListFragmentsInput = call.decode()?;
    let target = StreamRef::new(&input.stream_name, &input.stream_arn);
    let storage = video.storage(target.authorize(&video, &call, Operation::Read).await?);
    let limit = input.max_results.unwrap_or(DEFAULT_PAGE);
    let (selector, from) = match (input.next_token, input.fragment_selector) {
        (Some(token), _) => {
            paging::parse_token(&token).map(|(selector, from): (_, i64)| (selector, Some(from.max(0))))?
        }
        (None, Some(selector)) => (shapes::selector(selector, None)?, None),
        (None, None) => (Selector::ALL, None),
    };

    let entries = storage.select(selector, from, limit + 1).await?;
    let next_token = entries.get(limit).map(|next| paging::token(&(selector, next.offset)));
    call.reply(&ListFragmentsOutput { fragments: entries.iter().take(limit).map(describe).collect(), next_token })
}

fn describe(entry: &Entry) -> Fragment {
    Fragment {
        fragment_number: entry.number.to_string(),
        fragment_size_in_bytes: entry.bytes,
        producer_timestamp: Some(Timestamp(entry.producer_ms)),
        server_timestamp: Timestamp(entry.server_ms()),
        fragment_length_in_milliseconds: Some(entry.duration_ms()),
    }
}

pub async fn get_clip(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: GetClipInput = call.decode()?;
    let target = StreamRef::new(&input.stream_name, &input.stream_arn);
    let stream = video.open(target.authorize(&video, &call, Operation::Read).await?, call.holder())?;
    stream.storage.view.require_retention()?;
    let selector = shapes::selector(input.clip_fragment_selector, None)?;
    let entries = selector.ordered(stream.storage.select(selector, None, MAX_CLIP_FRAGMENTS).await?);
    Ok(streaming_response(mp4::CONTENT_TYPE, video.clip(stream, entries).await?))
}
