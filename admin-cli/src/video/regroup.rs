//! Joins clusters into fragments that start with a keyframe.
//!
//! On a pipe, ffmpeg starts a cluster every 32 KiB. With B-frames their timestamps go back, which PutMedia refuses.

use std::sync::Arc;

use millrace_video::matroska::{Cluster, ClusterCollector, Event, Header, MediaError};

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

fn frame_bytes(cluster: &Cluster) -> usize {
    cluster.frames.iter().map(|frame| frame.data.len()).sum()
}

impl Fragment {
    fn is_continued_by(&self, next: &Cluster) -> bool {
        let Cluster { header, timestamp_ns, .. } = &self.cluster;
        // A block's timestamp is 16 bits, relative to its cluster's.
        let span_ns = MAX_SPAN_NS.min(i64::from(i16::MAX) * header.scale_ns);
        Arc::ptr_eq(header, &next.header)
            && next
                .frames
                .iter()
                .find(|frame| frame.track == header.main_track())
                .is_none_or(|frame| !frame.is_keyframe)
            && next.frames.iter().all(|frame| (frame.timestamp_ns - timestamp_ns).abs() <= span_ns)
            && self.frame_bytes + frame_bytes(next) <= MAX_BYTES
    }
}

impl Regrouper {
    /// Returns the fragment that `event` completes.
    pub fn add(&mut self, event: Event) -> Result<Option<Vec<u8>>, MediaError> {
        if let Event::Tags(element) = &event {
            self.tags.extend_from_slice(element);
        }
        let Some(cluster) = self.collector.add(event)?.filter(|cluster| !cluster.frames.is_empty()) else {
            return Ok(None);
        };
        if let Some(open) = self.open.as_mut().filter(|open| open.is_continued_by(&cluster)) {
            open.frame_bytes += frame_bytes(&cluster);
            open.cluster.frames.extend(cluster.frames);
            return Ok(None);
        }
        let is_same = self.header.replace(cluster.header.clone()).is_some_and(|old| Arc::ptr_eq(&old, &cluster.header));
        let prefix = [if is_same { &[][..] } else { &cluster.header.bytes }, &std::mem::take(&mut self.tags)].concat();
        let complete = self.finish();
        self.open = Some(Fragment { prefix, frame_bytes: frame_bytes(&cluster), cluster });
        Ok(complete)
    }

    /// Returns the open fragment.
    pub fn finish(&mut self) -> Option<Vec<u8>> {
        let Fragment { prefix: mut bytes, cluster, .. } = self.open.take()?;
        cluster.write(0, &mut bytes);
        Some(bytes)
    }
}
