//! Regroups frames into fragments that start with a keyframe.
//!
//! On a pipe, ffmpeg starts a cluster every 32 KiB. With B-frames their timestamps go back, which PutMedia refuses.

use std::sync::Arc;

use millrace_video::matroska::{Cluster, ClusterCollector, Event, Frame, Header, MediaError};

/// A keyframe that follows a fragment's start more closely stays in it.
const MIN_SPAN_NS: i64 = 500_000_000;
/// Without a keyframe, a fragment ends before it exceeds one of these.
const MAX_SPAN_NS: i64 = 15_000_000_000;
const MAX_BYTES: usize = 32 << 20;

#[derive(Default)]
pub struct Regrouper {
    collector: ClusterCollector,
    header: Option<Arc<Header>>,
    /// The Tags elements since the open fragment began. They precede the next one.
    tags: Vec<u8>,
    open: Option<Fragment>,
}

struct Fragment {
    /// The header, if it has changed, and tags.
    prefix: Vec<u8>,
    cluster: Cluster,
    frame_bytes: usize,
}

impl Fragment {
    fn accepts(&self, header: &Arc<Header>, frame: &Frame) -> bool {
        let span_ns = (frame.timestamp_ns - self.cluster.timestamp_ns).abs();
        let starts_fragment = frame.is_keyframe && frame.track == header.main_track() && span_ns >= MIN_SPAN_NS;
        // A block's timestamp is 16 bits, relative to its cluster's.
        let fits = span_ns <= MAX_SPAN_NS.min(i64::from(i16::MAX) * header.scale_ns);
        fits && !starts_fragment
            && Arc::ptr_eq(header, &self.cluster.header)
            && self.frame_bytes + frame.data.len() <= MAX_BYTES
    }
}

impl Regrouper {
    /// Returns the fragments that `event` completes.
    pub fn add(&mut self, event: Event) -> Result<Vec<Vec<u8>>, MediaError> {
        if let Event::Tags(element) = &event {
            self.tags.extend_from_slice(element);
        }
        let Some(Cluster { header, frames, .. }) = self.collector.add(event)? else { return Ok(Vec::new()) };
        Ok(frames.into_iter().filter_map(|frame| self.add_frame(&header, frame)).collect())
    }

    fn add_frame(&mut self, header: &Arc<Header>, frame: Frame) -> Option<Vec<u8>> {
        if let Some(open) = self.open.as_mut().filter(|open| open.accepts(header, &frame)) {
            open.frame_bytes += frame.data.len();
            open.cluster.frames.push(frame);
            return None;
        }
        let is_same = self.header.replace(header.clone()).is_some_and(|old| Arc::ptr_eq(&old, header));
        let prefix = [if is_same { &[][..] } else { &header.bytes }, &std::mem::take(&mut self.tags)].concat();
        let (timestamp_ns, frame_bytes) = (frame.timestamp_ns.max(0), frame.data.len());
        let (complete, cluster) =
            (self.finish(), Cluster { header: header.clone(), timestamp_ns, frames: vec![frame] });
        self.open = Some(Fragment { prefix, cluster, frame_bytes });
        complete
    }

    /// Returns the open fragment.
    pub fn finish(&mut self) -> Option<Vec<u8>> {
        let Fragment { prefix: mut bytes, cluster, .. } = self.open.take()?;
        cluster.write(0, &mut bytes);
        Some(bytes)
    }
}
