//! The elements that precede the clusters.

use std::ops::Range;

use bytes::Bytes;
use webm_iterable::matroska_spec::{Master, MatroskaSpec as Element};

use super::ebml::{self, Head, SEGMENT_START};
use super::error::{ErrorId, MediaError, invalid};

const MAX_TRACKS: usize = 3;
const VIDEO_TRACK_TYPE: u64 = 1;
const DEFAULT_SCALE_NS: i64 = 1_000_000;
const MAX_SCALE_NS: i64 = 1_000_000_000;
/// A longer default duration is ignored.
const MAX_FRAME_NS: i64 = 20_000_000_000;

#[derive(Debug, Clone, PartialEq)]
pub struct Header {
    /// The EBML header, the start of a Segment of unknown size, Info and Tracks.
    pub bytes: Bytes,
    /// Where Info lies in `bytes`.
    info: Range<usize>,
    /// The unit of timestamps.
    pub scale_ns: i64,
    pub tracks: Vec<Track>,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Track {
    pub number: u64,
    pub is_video: bool,
    /// Such as `V_MPEG4/ISO/AVC`.
    pub codec: String,
    pub codec_private: Vec<u8>,
    /// The frames are compressed or encrypted by the container.
    pub is_encoded: bool,
    pub frame_ns: Option<i64>,
    pub width: u64,
    pub height: u64,
    pub sample_rate: u32,
    pub channels: u64,
}

impl Header {
    pub(super) fn read(ebml: &[u8], info: &[u8], tracks: &[u8]) -> Result<Header, MediaError> {
        let mut doc_type = String::new();
        let mut scale_ns = DEFAULT_SCALE_NS;
        for element in [ebml, info] {
            ebml::visit(element, |element| match element {
                Element::DocType(name) => doc_type = name,
                Element::TimestampScale(scale) => scale_ns = i64::try_from(scale).unwrap_or(0),
                _ => {}
            })?;
        }

        if !matches!(doc_type.trim_end_matches('\0'), "matroska" | "webm") {
            return Err(invalid("DocType is neither matroska nor webm"));
        }
        if !(1..=MAX_SCALE_NS).contains(&scale_ns) {
            return Err(invalid("TimestampScale is not between 1 ns and 1 s"));
        }

        let info_start = ebml.len() + SEGMENT_START.len();
        Ok(Header {
            bytes: [ebml, &SEGMENT_START, info, tracks].concat().into(),
            info: info_start..info_start + info.len(),
            scale_ns,
            tracks: read_tracks(tracks)?,
        })
    }

    /// [`Header::bytes`] for other clusters than those of the original file, whose Duration would be wrong.
    pub fn without_duration(&self) -> Vec<u8> {
        let info = &self.bytes[self.info.clone()];
        let mut kept = Vec::new();
        let mut children = Head::read(info).ok().flatten().map_or(&[][..], |head| &info[head.len..]);
        while let Ok(Some(Head { id, size: Some(size), len })) = Head::read(children)
            && let Some(child) = children.split_off(..len + size as usize)
        {
            if !matches!(id, ebml::DURATION | ebml::CRC_32) {
                kept.extend_from_slice(child);
            }
        }
        [&self.bytes[..self.info.start], &ebml::write(ebml::INFO, &kept), &self.bytes[self.info.end..]].concat()
    }

    /// The index of the first video track, or else of the first track.
    pub fn main_track(&self) -> usize {
        self.tracks.iter().position(|track| track.is_video).unwrap_or(0)
    }
}

fn read_tracks(element: &[u8]) -> Result<Vec<Track>, MediaError> {
    let mut tracks: Vec<Track> = Vec::new();
    ebml::visit(element, |element| match (element, tracks.last_mut()) {
        (Element::TrackEntry(Master::Start), _) => {
            tracks.push(Track { sample_rate: 8000, channels: 1, ..Track::default() });
        }
        (Element::TrackNumber(number), Some(track)) => track.number = number,
        (Element::TrackType(kind), Some(track)) => track.is_video = kind == VIDEO_TRACK_TYPE,
        (Element::CodecID(codec), Some(track)) => track.codec = codec.trim_end_matches('\0').to_owned(),
        (Element::CodecPrivate(bytes), Some(track)) => track.codec_private = bytes,
        (Element::ContentEncodings(_), Some(track)) => track.is_encoded = true,
        (Element::DefaultDuration(ns), Some(track)) => {
            track.frame_ns = i64::try_from(ns).ok().filter(|ns| (1..=MAX_FRAME_NS).contains(ns));
        }
        (Element::PixelWidth(pixels), Some(track)) => track.width = pixels,
        (Element::PixelHeight(pixels), Some(track)) => track.height = pixels,
        (Element::SamplingFrequency(hertz), Some(track)) => track.sample_rate = hertz as u32,
        (Element::Channels(channels), Some(track)) => track.channels = channels,
        _ => {}
    })?;
    if tracks.len() > MAX_TRACKS {
        let why = format!("The media has {} tracks, and the limit is {MAX_TRACKS}; remove some.", tracks.len());
        return Err(ErrorId::MoreThanAllowedTracksFound.because(why));
    }

    let is_unique = |track: &Track| tracks.iter().filter(|other| other.number == track.number).count() == 1;
    if tracks.is_empty() || !tracks.iter().all(is_unique) {
        return Err(invalid("there is no track, or two have the same number"));
    }
    Ok(tracks)
}
