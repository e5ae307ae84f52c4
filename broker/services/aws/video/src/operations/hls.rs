//! GetHLSStreamingSessionURL, and the requests of a player.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use http::HeaderValue;
use http::header::{ACCESS_CONTROL_ALLOW_ORIGIN, CACHE_CONTROL};
use millrace_aws::{Call, Error, Response, Timestamp, streaming_response};
use millrace_aws_model::video_archive::{
    FragmentSelector, GetHlsStreamingSessionUrlInput, GetHlsStreamingSessionUrlOutput, HlsDisplayFragmentTimestamp,
};
use millrace_security::{Operation, Principal};

use super::lookup::StreamRef;
use super::shapes::{self, data_endpoint};
use crate::hls::{DiscontinuityMode, PlaybackMode, Session, master_playlist, media_playlist};
use crate::index::Entry;
use crate::matroska::Cluster;
use crate::search::{Selector, no_fragments};
use crate::service::{Media, OpenStream, Video};
use crate::{mp4, mpeg_ts};

const PLAYLIST_TYPE: &str = "application/vnd.apple.mpegurl";
const DEFAULT_EXPIRES_SECONDS: i64 = 300;
/// A live session needs a fragment that is no older.
const MAX_LIVE_AGE_MS: i64 = 30_000;

fn selector(mode: PlaybackMode, input: FragmentSelector) -> Result<Selector, Error> {
    match mode {
        PlaybackMode::OnDemand => shapes::selector(input, None),
        PlaybackMode::LiveReplay => shapes::selector(input, Some(Timestamp(i64::MAX))),
        PlaybackMode::Live if input.timestamp_range.is_some() => {
            Err(Error::invalid_argument("A LIVE session has no TimestampRange; use LIVE_REPLAY or ON_DEMAND."))
        }
        PlaybackMode::Live => Ok(Selector { clock: shapes::clock(input.fragment_selector_type), ..Selector::ALL }),
    }
}

pub async fn create_session(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: GetHlsStreamingSessionUrlInput = call.decode()?;
    let target = StreamRef::new(&input.stream_name, &input.stream_arn);
    let stream = video.open(target.authorize(&video, &call, Operation::Read).await?, call.holder())?;
    stream.storage.view.require_retention()?;
    let is_mpeg_ts = match input.container_format.as_deref() {
        None | Some("FRAGMENTED_MP4") => false,
        Some("MPEG_TS") => true,
        Some(_) => return Err(Error::invalid_argument("ContainerFormat must be FRAGMENTED_MP4 or MPEG_TS.")),
    };

    let mode = input.playback_mode.unwrap_or(PlaybackMode::Live);
    let created_ms = Timestamp::now().0;
    let selector = selector(mode, input.hls_fragment_selector.unwrap_or_default())?;
    let seconds = input.expires.unwrap_or(DEFAULT_EXPIRES_SECONDS);
    let max_fragments =
        input.max_media_playlist_fragment_results.unwrap_or(if mode == PlaybackMode::OnDemand { 1000 } else { 5 });

    let from = match mode {
        PlaybackMode::Live => Some((stream.storage.end().await? - max_fragments as i64).max(0)),
        PlaybackMode::LiveReplay | PlaybackMode::OnDemand => None,
    };
    let entries = stream.storage.select(selector, from, max_fragments).await?;
    let last = entries.last().filter(|last| mode != PlaybackMode::Live || last.is_recent(MAX_LIVE_AGE_MS));
    let (first, last) = entries.first().zip(last).ok_or_else(no_fragments)?;
    stream.init_segment(first, mp4::Purpose::Hls).await?;
    if is_mpeg_ts {
        mpeg_ts::check(&Cluster::read(&video.load(&stream, first).await?, first.cluster_start)?.header)?;
    }

    let session = Session {
        user: Some(call.principal.to_string()),
        mode,
        selector,
        first: first.offset,
        last: if mode == PlaybackMode::OnDemand { last.offset } else { i64::MAX },
        first_position_ns: first.position_ns,
        created_ms,
        expires_ms: created_ms + seconds * 1000,
        max_fragments,
        discontinuities: input.discontinuity_mode.unwrap_or(DiscontinuityMode::OnDiscontinuity),
        is_mpeg_ts,
        shows_timestamps: input.display_fragment_timestamp == Some(HlsDisplayFragmentTimestamp::Always),
    };

    let endpoint = data_endpoint(&video, &call)?;
    let token = session.token(&stream)?;
    let url = format!("{endpoint}/hls/v1/getHLSMasterPlaylist.m3u8?SessionToken={token}");
    call.reply(&GetHlsStreamingSessionUrlOutput { hls_streaming_session_url: Some(url) })
}

fn token(call: &Call) -> String {
    call.query("SessionToken").next().unwrap_or_default()
}

/// Checks the token, and charges the call to the user who created the session.
fn open_session(video: &Video, call: &Call) -> Result<(Session, OpenStream), Error> {
    let opened = Session::open(video, &token(call), call.holder());
    let user = opened.as_ref().ok().and_then(|(session, _)| session.user.as_deref());
    let user = user.map_or_else(Principal::anonymous, Principal::read);
    call.authenticate_token(opened.as_ref().map(|_| &user))?;

    opened.map(|(session, stream)| (session, OpenStream { holder: call.holder(), ..stream }))
}

/// The token is the only credential, so a player on any web page may read the response.
fn respond(content_type: &'static str, body: Media) -> Result<Response, Error> {
    let mut response = streaming_response(content_type, body);
    response.headers_mut().insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

fn whole(body: impl Into<Bytes>) -> Media {
    stream::iter([Ok(body.into())]).boxed()
}

pub async fn master(video: Arc<Video>, call: Call) -> Result<Response, Error> {
    let (session, stream) = open_session(&video, &call)?;
    let (entries, _) = session.window(&stream.storage).await?;
    respond(PLAYLIST_TYPE, whole(master_playlist(&token(&call), &entries)))
}

pub async fn media(video: Arc<Video>, call: Call) -> Result<Response, Error> {
    let (session, stream) = open_session(&video, &call)?;
    let (entries, is_final) = session.window(&stream.storage).await?;
    respond(PLAYLIST_TYPE, whole(media_playlist(&session, &token(&call), &entries, is_final)))
}

/// The requested fragment, and its position in the session.
async fn requested(video: &Video, call: &Call) -> Result<(OpenStream, Entry, i64), Error> {
    let (session, stream) = open_session(video, call)?;
    let offset = call.query("Index").next().and_then(|offset| offset.parse().ok()).ok_or_else(no_fragments)?;
    let entry = stream.storage.entry(offset).await?.filter(|entry| session.allows(entry)).ok_or_else(no_fragments)?;
    let position_ns = entry.position_ns - session.first_position_ns;
    Ok((stream, entry, position_ns))
}

pub async fn init(video: Arc<Video>, call: Call) -> Result<Response, Error> {
    let (stream, entry, _) = requested(&video, &call).await?;
    let _permit = video.connect(&stream)?;
    respond(mp4::CONTENT_TYPE, whole(stream.init_segment(&entry, mp4::Purpose::Hls).await?))
}

pub async fn segment(video: Arc<Video>, call: Call) -> Result<Response, Error> {
    let (stream, entry, position_ns) = requested(&video, &call).await?;
    let _permit = video.connect(&stream)?;
    respond(mp4::CONTENT_TYPE, video.media_segment(&stream, &entry, position_ns).await?)
}

pub async fn ts_segment(video: Arc<Video>, call: Call) -> Result<Response, Error> {
    let (stream, entry, position_ns) = requested(&video, &call).await?;
    let _permit = video.connect(&stream)?;

    let cluster = Cluster::read(&video.load(&stream, &entry).await?, entry.cluster_start)?;
    respond(mpeg_ts::CONTENT_TYPE, stream::iter(mpeg_ts::segment(cluster, position_ns - entry.start_ns)?).boxed())
}
