//! Regroups frames into fragments that start with a keyframe.
//!
//! On a pipe, ffmpeg starts a cluster every 32 KiB. With B-frames their timestamps go back, which PutMedia refuses.

use std::sync::Arc;

use millrace_video::matroska::{
    BlockElement, Cluster, ClusterCollector, ErrorId, Event, Header, MediaError, write_cluster,
};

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
    /// The earliest timestamp in the first cluster with a frame. It becomes 0.
    origin_ns: Option<i64>,
}

struct Fragment {
    /// The header, if it has changed, and tags.
    prefix: Vec<u8>,
    header: Arc<Header>,
    timestamp_ns: i64,
    blocks: Vec<BlockElement>,
    block_bytes: usize,
}

impl Fragment {
    /// A block's timestamp is 16 bits, relative to its cluster's.
    fn reaches(&self, block: &BlockElement) -> bool {
        (block.timestamp_ns - self.timestamp_ns).abs() <= MAX_SPAN_NS.min(i64::from(i16::MAX) * self.header.scale_ns)
    }

    fn accepts(&self, header: &Arc<Header>, block: &BlockElement) -> bool {
        let span_ns = (block.timestamp_ns - self.timestamp_ns).abs();
        let starts_fragment = block.is_keyframe && block.track == header.main_track() && span_ns >= MIN_SPAN_NS;
        !starts_fragment
            && self.reaches(block)
            && Arc::ptr_eq(header, &self.header)
            && self.block_bytes + block.bytes.len() <= MAX_BYTES
    }
}

impl Regrouper {
    /// Appends the fragments that `event` completes to `complete`.
    pub fn add(&mut self, event: Event, complete: &mut Vec<Vec<u8>>) -> Result<(), MediaError> {
        if let Event::Tags(element) = &event {
            self.tags.extend_from_slice(element);
        }

        let Some(Cluster { header, blocks, .. }) = self.collector.add(event)? else { return Ok(()) };
        let Some(earliest_ns) = blocks.iter().map(|block| block.timestamp_ns).min() else { return Ok(()) };
        let origin_ns = *self.origin_ns.get_or_insert(earliest_ns.max(0));
        for block in blocks {
            let mut open = match self.open.take_if(|open| open.accepts(&header, &block)) {
                Some(open) => open,
                None => {
                    complete.extend(self.finish());
                    self.start(&header, block.timestamp_ns.max(origin_ns))
                }
            };
            if !open.reaches(&block) {
                let why = "The timecode went back to before the start of the input.";
                return Err(ErrorId::FragmentTimecodeLesserThanPrevious.because(why));
            }

            open.block_bytes += block.bytes.len();
            open.blocks.push(block);
            self.open = Some(open);
        }

        Ok(())
    }

    fn start(&mut self, header: &Arc<Header>, timestamp_ns: i64) -> Fragment {
        let is_same = self.header.replace(header.clone()).is_some_and(|old| Arc::ptr_eq(&old, header));
        let prefix = [if is_same { &[][..] } else { &header.bytes }, &std::mem::take(&mut self.tags)].concat();
        Fragment { prefix, header: header.clone(), timestamp_ns, blocks: Vec::new(), block_bytes: 0 }
    }

    /// Returns the open fragment.
    pub fn finish(&mut self) -> Option<Vec<u8>> {
        let Fragment { prefix: mut bytes, header, timestamp_ns, blocks, .. } = self.open.take()?;
        write_cluster(header.scale_ns, timestamp_ns, &blocks, -self.origin_ns?, &mut bytes);
        Some(bytes)
    }
}
