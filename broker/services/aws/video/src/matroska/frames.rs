//! The frames of a cluster that is in memory.

use std::sync::Arc;

use bytes::Bytes;

use super::blocks::BlockElement;
use super::ebml;
use super::error::{MediaError, invalid};
use super::header::{Header, Track};
use super::parser::{Block, Event, Parser};

/// The parser copies its input, so it gets this much at a time.
const PUSH_BYTES: usize = 64 << 10;
const XIPH_LACING: u8 = 1;
const FIXED_LACING: u8 = 2;
const AAC_FRAME_SAMPLES: i64 = 1024;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// An index into [`Header::tracks`].
    pub track: usize,
    /// The presentation time.
    pub timestamp_ns: i64,
    pub is_keyframe: bool,
    pub data: Bytes,
}

pub struct Cluster {
    pub header: Arc<Header>,
    pub timestamp_ns: i64,
    /// In decoding order.
    pub frames: Vec<Frame>,
    /// The elements that contain the frames.
    pub blocks: Vec<BlockElement>,
}

impl Cluster {
    /// Reads a header and a cluster that begins at `cluster_start`. The frames are slices of `bytes`.
    pub fn read(bytes: &Bytes, cluster_start: usize) -> Result<Cluster, MediaError> {
        let mut parser = Parser::default();
        let mut collector = ClusterCollector::default();
        for piece in bytes.chunks(PUSH_BYTES) {
            parser.push(piece);
            while let Some(event) = parser.next_event()? {
                if !matches!(event, Event::Data(_) | Event::ClusterEnd) {
                    collector.add(event)?;
                }
            }
        }
        collector.into_cluster(Some(bytes.slice(cluster_start.min(bytes.len())..)))
    }
}

/// Collects a parser's events into clusters. It holds a copy of one cluster.
#[derive(Default)]
pub struct ClusterCollector {
    header: Option<Arc<Header>>,
    timestamp_ns: i64,
    blocks: Vec<Block>,
    data: Vec<u8>,
}

impl ClusterCollector {
    /// Returns the cluster that `event` ends.
    pub fn add(&mut self, event: Event) -> Result<Option<Cluster>, MediaError> {
        match event {
            Event::Tags(_) => {}
            Event::ClusterStart(header) => self.header = Some(header),
            Event::Data(bytes) => self.data.extend_from_slice(&bytes),
            Event::Timestamp(ns) => self.timestamp_ns = ns,
            Event::Block(block) => self.blocks.push(block),
            Event::ClusterEnd => return std::mem::take(self).into_cluster(None).map(Some),
        }
        Ok(None)
    }

    /// `data` replaces the collected data.
    fn into_cluster(self, data: Option<Bytes>) -> Result<Cluster, MediaError> {
        let header = self.header.ok_or_else(|| invalid("there is no Cluster"))?;
        let data = data.unwrap_or_else(|| self.data.into());
        let mut frames = Vec::new();
        let mut blocks = Vec::new();

        for block in &self.blocks {
            frames.extend(block.split(&header, &data)?);
            let Block { track, timestamp_ns, is_keyframe, .. } = *block;
            let bytes = data.get(block.element.clone()).ok_or_else(|| invalid("a block exceeds its Cluster"))?;
            let bytes = data.slice_ref(bytes);
            let timestamp_at = block.timestamp_at - block.element.start;
            blocks.push(BlockElement { track, timestamp_ns, is_keyframe, bytes, timestamp_at });
        }

        Ok(Cluster { header, timestamp_ns: self.timestamp_ns, frames, blocks })
    }
}

impl Header {
    /// Reads the header from the start of a fragment.
    pub fn find(bytes: &[u8]) -> Result<Arc<Header>, MediaError> {
        let mut parser = Parser::default();
        parser.push(bytes);
        loop {
            if let Event::ClusterStart(header) = parser.next_event()?.ok_or_else(|| invalid("there is no Cluster"))? {
                return Ok(header);
            }
        }
    }
}

impl Track {
    /// The duration of each frame, if the header implies it.
    pub fn fixed_frame_ns(&self) -> Option<i64> {
        let of_aac = || (AAC_FRAME_SAMPLES * 1_000_000_000).checked_div(self.sample_rate.into());
        self.frame_ns.or_else(|| self.codec.starts_with("A_AAC").then(of_aac)?)
    }
}

impl Block {
    /// The block's frames. `cluster` is the data of its cluster.
    fn split(&self, header: &Header, cluster: &Bytes) -> Result<Vec<Frame>, MediaError> {
        let bad = || invalid("the frames of a block exceed it");
        let mut rest = cluster.get(self.data.clone()).ok_or_else(bad)?;
        let sizes = self.lace_sizes(&mut rest).ok_or_else(bad)?;
        let frame_ns = header.tracks.get(self.track).and_then(Track::fixed_frame_ns).unwrap_or(0);
        let frame = |index: usize| {
            let data = rest.split_off(..sizes.get(index).copied().unwrap_or(rest.len())).ok_or_else(bad)?;
            let timestamp_ns = self.timestamp_ns + index as i64 * frame_ns;
            Ok(Frame { track: self.track, timestamp_ns, is_keyframe: self.is_keyframe, data: cluster.slice_ref(data) })
        };
        (0..self.frames).map(frame).collect()
    }

    /// Consumes the sizes of all frames but the last. `webm-iterable` can do this too, but panics on invalid sizes.
    fn lace_sizes(&self, data: &mut &[u8]) -> Option<Vec<usize>> {
        let mut sizes: Vec<usize> = Vec::new();
        for _ in 1..self.frames {
            let (size, length) = match self.lacing {
                FIXED_LACING => (data.len() / self.frames, 0),
                XIPH_LACING => {
                    let last = data.iter().position(|byte| *byte != 0xFF)?;
                    (last * 0xFF + usize::from(data[last]), last + 1)
                }
                _ => {
                    let (value, length) = ebml::vint(data).ok()??;
                    let bias = (1 << (7 * length - 1)) - 1;
                    let size =
                        sizes.last().map_or(Some(value), |last| (*last as u64).checked_add(value)?.checked_sub(bias));
                    (usize::try_from(size?).ok()?, length)
                }
            };

            sizes.push(size);
            *data = &data[length..];
        }

        Some(sizes)
    }
}
