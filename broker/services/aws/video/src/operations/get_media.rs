//! GetMedia and GetMediaForFragmentList: fragments as Matroska, each with its header and AWS's tags.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt, TryStreamExt, future, stream};
use millrace_aws::{Call, Error, Response, Timestamp, streaming_response};
use millrace_aws_model::required;
use millrace_aws_model::video_archive::GetMediaForFragmentListInput;
use millrace_aws_model::video_media::{GetMediaInput, StartSelector, StartSelectorType};
use millrace_security::Operation;

use super::lookup::{StreamRef, authorize};
use crate::index::{Clock, Entry, NUMBERS_PER_MS};
use crate::matroska::write_tags;
use crate::search::parse_number;
use crate::service::{Media, OpenStream, Video};
use crate::storage::Storage;

const CONTENT_TYPE: &str = "video/webm";
/// A response ends after this long without a new fragment. It exceeds the longest fragment.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_TIMEOUT: Duration = Duration::from_secs(3);

/// Holds one chunk at a time.
fn fragment(stream: OpenStream, entry: Entry) -> Media {
    let seconds = |ms: i64| format!("{}.{:03}", ms / 1000, ms % 1000);
    let before = write_tags(&[
        ("FRAGMENT_NUMBER", entry.number.to_string()),
        ("SERVER_TIMESTAMP", seconds(entry.server_ms())),
        ("PRODUCER_TIMESTAMP", seconds(entry.producer_ms)),
    ]);
    let behind_ms = (Timestamp::now().0 - entry.server_ms()).max(0);
    let after =
        write_tags(&[("MILLIS_BEHIND_NOW", behind_ms.to_string()), ("CONTINUATION_TOKEN", entry.number.to_string())]);
    let chunks = entry.chunks.len();
    let shared = Arc::new((stream, entry, before));

    let pieces = stream::iter(0..chunks).then(move |index| {
        let shared = shared.clone();
        async move {
            let (stream, entry, before) = &*shared;
            let mut chunk = stream.chunk(entry, index).await?;
            let header = (index == 0)
                .then(|| [&chunk.split_to(entry.cluster_start.min(chunk.len()))[..], before].concat().into());
            Ok::<_, Error>(stream::iter(header.into_iter().chain([chunk])).map(Ok))
        }
    });

    pieces.try_flatten().chain(stream::iter([Ok(after.into())])).boxed()
}

/// The index offset of the first fragment.
async fn start_offset(selector: StartSelector, storage: &Storage) -> Result<i64, Error> {
    let time_ms = required("startTimestamp", selector.start_timestamp).map(|at| at.0);
    let after = match selector.start_selector_type {
        StartSelectorType::Earliest => return storage.offset_at(0).await,
        StartSelectorType::ServerTimestamp => return storage.seek(Clock::ServerTimestamp, time_ms?).await,
        StartSelectorType::ProducerTimestamp => return storage.seek(Clock::ProducerTimestamp, time_ms?).await,
        StartSelectorType::Now => {
            let end = storage.end().await?;
            let is_live = |latest: Entry| latest.is_recent(IDLE_TIMEOUT.as_millis() as i64);
            return Ok(end - i64::from(storage.last_entry(end).await?.is_some_and(is_live)));
        }
        StartSelectorType::FragmentNumber => required("afterFragmentNumber", selector.after_fragment_number)?,
        StartSelectorType::ContinuationToken => required("continuationToken", selector.continuation_token)?,
    };

    let number = parse_number(&after)?;
    match storage.by_number(number).await? {
        Some(entry) => Ok(entry.offset + 1),
        None if number / NUMBERS_PER_MS < storage.view.horizon_ms() => storage.offset_at(0).await,
        None => Err(Error::invalid_argument(format!("The stream has no fragment {number}."))),
    }
}

/// Waits for the entries from `offset` on. `None` ends the response.
async fn next_entries(storage: &Storage, offset: &mut i64) -> Result<Option<Vec<Entry>>, Error> {
    let began = Instant::now();
    while began.elapsed() < IDLE_TIMEOUT {
        let page = storage.page(*offset, POLL_TIMEOUT).await?;
        *offset = page.next_offset;
        if !page.entries.is_empty() {
            return Ok(Some(page.entries));
        }
    }
    Ok(None)
}

/// A fragment that cannot be sent whole would abort every response that reaches it.
async fn unless_lost(stream: OpenStream, entry: Entry) -> Result<Option<Entry>, Error> {
    let is_lost = stream.storage.is_lost(&stream.cipher, &entry).await?;
    Ok((!is_lost).then_some(entry))
}

pub async fn get_media(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: GetMediaInput = call.decode()?;
    let target = StreamRef::new(&input.stream_name, &input.stream_arn);
    let stream = video.open(target.authorize(&video, &call, Operation::Read).await?, call.holder())?;
    let permit = video.connect(&stream)?;
    let offset = start_offset(input.start_selector, &stream.storage).await?;
    let pages = stream::try_unfold((stream.storage.clone(), offset), |(storage, mut offset)| async move {
        let entries = next_entries(&storage, &mut offset).await?;
        Ok::<_, Error>(entries.map(|entries| (stream::iter(entries).map(Ok::<_, Error>), (storage, offset))))
    });
    let complete = {
        let stream = stream.clone();
        pages.try_flatten().try_filter_map(move |entry| unless_lost(stream.clone(), entry))
    };

    let entries = complete.take_until(video.stop.clone().cancelled_owned());
    let fragments = entries.and_then(move |entry| {
        let _held = &permit;
        // A response can outlast its user's permission.
        future::ready(authorize(&call, &stream.storage.view, Operation::Read).map(|()| fragment(stream.clone(), entry)))
    });
    Ok(streaming_response(CONTENT_TYPE, fragments.try_flatten()))
}

pub async fn for_fragment_list(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: GetMediaForFragmentListInput = call.decode()?;
    let target = StreamRef::new(&input.stream_name, &input.stream_arn);
    let stream = video.open(target.authorize(&video, &call, Operation::Read).await?, call.holder())?;

    let permit = video.connect(&stream)?;
    let mut entries = Vec::new();
    for number in &input.fragments {
        let missing = || Error::not_found(format!("The stream has no fragment {number}.")).with_status(404);
        let entry = stream.storage.by_number(parse_number(number)?).await?.ok_or_else(missing)?;
        entries.push(unless_lost(stream.clone(), entry).await?.ok_or_else(missing)?);
    }

    let media = stream::iter(entries).flat_map(move |entry| {
        let _held = &permit;
        fragment(stream.clone(), entry)
    });
    Ok(streaming_response(CONTENT_TYPE, media))
}
