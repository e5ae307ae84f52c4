//! The rules for the fragments of one upload. It turns the parser's events into bytes to store and index entries, without I/O.

use std::sync::Arc;

use bytes::Bytes;
use ring::digest::{Context, SHA256};

use crate::index::{Entry, NS_PER_MS};
use crate::matroska::{AWS_TAG_PREFIX, Block, ErrorId, Event, Header, MediaError, Parser, check_tag_bytes, read_tags};

/// With this header, PutMedia accepts a fragment in which a track has no frame.
pub const SPARSE_TRACKS_HEADER: &str = "x-millrace-sparse-tracks";
const MAX_FRAGMENT_NS: i64 = 20_000_000_000;

pub enum Action {
    /// A fragment starts. Store these bytes before its cluster.
    Start(Vec<u8>),
    Store(Bytes),
    /// The fragment's timecode is known.
    Acknowledge,
    /// The fragment is complete and valid. The entry has only the fields that derive from the media.
    Commit(Entry),
}

/// The frames of one track in one fragment.
#[derive(Clone, Copy)]
struct Span {
    first_ns: i64,
    last_ns: i64,
    frames: i64,
    starts_with_keyframe: bool,
}

#[derive(Default)]
pub struct Ingest {
    pub parser: Parser,
    /// The producer timestamp of the timecode 0.
    origin_ms: i64,
    allows_sparse_tracks: bool,
    /// Of the latest fragment that has one.
    timecode_ns: Option<i64>,
    tags: Vec<u8>,
    header: Option<Arc<Header>>,
    spans: Vec<Option<Span>>,
    /// By track: the average duration of a frame, in the latest fragment with several.
    frame_ns: Vec<i64>,
}

impl Ingest {
    pub fn new(origin_ms: i64, allows_sparse_tracks: bool) -> Ingest {
        Ingest { origin_ms, allows_sparse_tracks, ..Ingest::default() }
    }

    pub fn timecode_ms(&self) -> Option<i64> {
        self.timecode_ns.map(|ns| ns / NS_PER_MS)
    }

    /// `None` if the parser needs more input.
    pub fn next_action(&mut self) -> Result<Option<Action>, MediaError> {
        while let Some(event) = self.parser.next_event()? {
            match event {
                // A producer must not forge the tags that GetMedia adds.
                Event::Tags(element)
                    if read_tags(&element)?.iter().any(|(name, _)| name.starts_with(AWS_TAG_PREFIX)) => {}
                Event::Tags(element) => {
                    check_tag_bytes((self.tags.len() + element.len()) as u64)?;
                    self.tags.extend_from_slice(&element);
                }
                Event::ClusterStart(header) => {
                    let start = [&header.bytes[..], &std::mem::take(&mut self.tags)].concat();
                    self.spans = vec![None; header.tracks.len()];
                    self.frame_ns.resize(header.tracks.len(), 0);
                    self.header = Some(header);
                    return Ok(Some(Action::Start(start)));
                }
                Event::Data(bytes) => return Ok(Some(Action::Store(bytes))),
                Event::Timestamp(ns) => return self.start_at(ns).map(|()| Some(Action::Acknowledge)),
                Event::Block(block) => self.add(&block)?,
                Event::ClusterEnd => return self.finish().map(|entry| Some(Action::Commit(entry))),
            }
        }

        Ok(None)
    }

    fn start_at(&mut self, ns: i64) -> Result<(), MediaError> {
        match self.timecode_ns.replace(ns) {
            Some(previous) if ns < previous => {
                let why = format!("The timecode went back from {} ms to {} ms.", previous / NS_PER_MS, ns / NS_PER_MS);
                Err(ErrorId::FragmentTimecodeLesserThanPrevious.because(why))
            }
            _ => Ok(()),
        }
    }

    fn add(&mut self, block: &Block) -> Result<(), MediaError> {
        let at = block.timestamp_ns;
        let starts_with_keyframe = block.is_keyframe;
        let fixed = self.header.as_ref().and_then(|header| header.tracks[block.track].fixed_frame_ns());
        let span =
            self.spans[block.track].get_or_insert(Span { first_ns: at, last_ns: at, frames: 0, starts_with_keyframe });
        span.first_ns = span.first_ns.min(at);
        span.last_ns = span.last_ns.max(at + (block.frames as i64 - 1) * fixed.unwrap_or(0));
        span.frames += block.frames as i64;
        if span.last_ns - span.first_ns > MAX_FRAGMENT_NS {
            return Err(ErrorId::MaxFragmentDurationReached
                .because("A fragment exceeds 20 seconds; start clusters more often."));
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<Entry, MediaError> {
        let missing = |track: String| {
            ErrorId::FramesMissingForTrack.because(format!("A fragment has no frame{track}; make the clusters longer."))
        };
        let header = self.header.as_ref().ok_or_else(|| missing(String::new()))?;
        if let Some(empty) = self.spans.iter().position(Option::is_none).filter(|_| !self.allows_sparse_tracks) {
            return Err(missing(format!(" of track {}", header.tracks[empty].number)));
        }

        let mut tracks = std::iter::once(header.main_track()).chain(0..self.spans.len());
        let (track, span) =
            tracks.find_map(|track| Some((track, self.spans[track]?))).ok_or_else(|| missing(String::new()))?;
        let mut start_ns = span.first_ns;
        let mut ends_ns = vec![i64::MIN; self.spans.len()];

        for (track, span) in self.spans.iter().enumerate().filter_map(|(track, span)| Some((track, (*span)?))) {
            if span.frames > 1 {
                self.frame_ns[track] = (span.last_ns - span.first_ns) / (span.frames - 1);
            }
            start_ns = start_ns.min(span.first_ns);
            ends_ns[track] = span.last_ns + header.tracks[track].fixed_frame_ns().unwrap_or(self.frame_ns[track]);
        }

        Ok(Entry {
            producer_ms: self.origin_ms + self.timecode_ms().unwrap_or(0),
            lead_ns: span.first_ns - self.timecode_ns.unwrap_or(0),
            duration_ns: ends_ns[track] - span.first_ns,
            start_ns,
            extent_ns: ends_ns.into_iter().fold(start_ns, i64::max) - start_ns,
            starts_with_keyframe: track == header.main_track() && span.starts_with_keyframe,
            tracks_hash: tracks_hash(header),
            ..Entry::default()
        })
    }
}

/// Covers what a decoder is configured with, and not the random ids that each upload has.
fn tracks_hash(header: &Header) -> u64 {
    let mut hash = Context::new(&SHA256);
    for track in &header.tracks {
        hash.update(format!("{} {} {} ", track.number, track.codec, track.codec_private.len()).as_bytes());
        hash.update(&track.codec_private);
    }
    hash.finish().as_ref().first_chunk().copied().map_or(0, u64::from_be_bytes)
}
