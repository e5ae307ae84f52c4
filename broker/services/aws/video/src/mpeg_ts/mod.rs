//! Repacks a fragment as an MPEG transport stream (ISO/IEC 13818-1), for HLS.

mod codecs;
mod packets;

use bytes::Bytes;
use millrace_aws::Error;

use self::codecs::Codec;
use self::packets::{Pid, Times, tables};
use crate::matroska::{Cluster, Header};
use crate::mp4::ticks;

pub const CONTENT_TYPE: &str = "video/MP2T";
/// A picture is decoded this many ticks ahead of its place in the order of presentation.
const DECODING_LEAD: i64 = 45_000;
/// The first presentation time, which keeps the others positive.
const START: i64 = 4 * DECODING_LEAD;

pub fn check(header: &Header) -> Result<(), Error> {
    header.tracks.iter().try_for_each(|track| Codec::of(track).map(drop))
}

/// The pieces of a segment, whose timestamps are the cluster's plus `shift_ns`. It copies one frame at a time.
pub fn segment(cluster: Cluster, shift_ns: i64) -> Result<impl Iterator<Item = Result<Bytes, Error>>, Error> {
    let Cluster { header, frames, .. } = cluster;
    let codecs = header.tracks.iter().map(Codec::of).collect::<Result<Vec<_>, _>>()?;
    let clock_track = header.tracks.iter().position(|track| track.is_video).unwrap_or(0);
    let mut pids: Vec<Pid> = (0..codecs.len()).map(Pid::of_track).collect();
    let head = tables(codecs.iter().map(Codec::stream_type), clock_track);

    // Matroska has only presentation times. In ascending order they serve as decoding times.
    let presentation: Vec<i64> =
        frames.iter().map(|frame| START + ticks(frame.timestamp_ns.saturating_add(shift_ns))).collect();
    let mut descending = vec![Vec::new(); codecs.len()];
    for (frame, time) in frames.iter().zip(&presentation) {
        descending[frame.track].push(*time);
    }
    for times in &mut descending {
        times.sort_unstable_by(|a, b| b.cmp(a));
    }

    let pieces = frames.into_iter().zip(presentation).map(move |(frame, presentation)| {
        let codec = &codecs[frame.track];
        let in_order = descending[frame.track].pop().unwrap_or(presentation);
        let times = Times {
            presentation,
            decoding: codec.is_video().then_some(presentation.min(in_order - DECODING_LEAD)),
            clock: (frame.track == clock_track).then_some(in_order - 2 * DECODING_LEAD),
        };
        Ok(pids[frame.track].frame(&codec.access_unit(&frame)?, times, frame.is_keyframe).into())
    });
    Ok([Ok(head.into())].into_iter().chain(pieces))
}
