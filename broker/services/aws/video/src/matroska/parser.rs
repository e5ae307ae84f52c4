//! Splits a Matroska stream into clusters as it arrives. It does no I/O, and never buffers a frame.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};

use super::ebml::{self, Head};
use super::error::{ErrorId, MediaError, invalid};
use super::header::Header;

const MAX_FRAGMENT_BYTES: u64 = 50 << 20;
const MAX_FRAGMENT_FRAMES: usize = 1 << 16;
/// Applies to the EBML header, to Info, to Tracks, and to the Tags of one fragment.
const MAX_METADATA_BYTES: u64 = 48 << 10;
/// The year 2116. It leaves room for sums of timestamps.
const MAX_TIMESTAMP_NS: i64 = i64::MAX / 2;
/// A track number, a timestamp, flags and the number of laced frames.
const MAX_BLOCK_HEAD_BYTES: u64 = 12;

#[derive(Debug, Clone)]
pub enum Event {
    /// A Tags element.
    Tags(Bytes),
    ClusterStart(Arc<Header>),
    /// The cluster's next bytes. Together they are the whole element.
    Data(Bytes),
    /// The cluster's timestamp in nanoseconds. It precedes the blocks.
    Timestamp(i64),
    /// It may precede its data.
    Block(Block),
    ClusterEnd,
}

/// One frame, or several laced ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    /// An index into [`Header::tracks`].
    pub track: usize,
    pub timestamp_ns: i64,
    pub is_keyframe: bool,
    pub frames: usize,
    /// The two lacing bits of the flags.
    pub(super) lacing: u8,
    /// The SimpleBlock or BlockGroup. This position and the next two are relative to the start of the cluster.
    pub(super) element: Range<usize>,
    pub(super) timestamp_at: usize,
    /// The lace sizes and the frames.
    pub(super) data: Range<usize>,
}

/// Positions are relative to the start of the cluster.
struct OpenCluster {
    header: Arc<Header>,
    position: u64,
    end: Option<u64>,
    timestamp_ns: Option<i64>,
    frames: usize,
    group: Option<OpenGroup>,
}

struct OpenGroup {
    start: u64,
    end: u64,
    block: Option<Block>,
    has_reference: bool,
}

/// After an error, the parser must not be used.
#[derive(Default)]
pub struct Parser {
    input: BytesMut,
    is_finished: bool,
    /// Bytes to pass on within a cluster, and to drop outside of one.
    skip: u64,
    ebml: Option<Bytes>,
    info: Bytes,
    tracks: Bytes,
    header: Option<Arc<Header>>,
    cluster: Option<OpenCluster>,
}

enum Step {
    Event(Event),
    Continue,
    NeedInput,
}

impl Parser {
    /// Call [`Parser::next_event`] until it returns `None` before pushing more.
    pub fn push(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
    }

    /// Marks the regular end of the input, which also ends a cluster of unknown size.
    pub fn finish(&mut self) {
        self.is_finished = true;
    }

    /// `None` if more input is needed, or at the end.
    pub fn next_event(&mut self) -> Result<Option<Event>, MediaError> {
        loop {
            match self.step()? {
                Step::Event(event) => return Ok(Some(event)),
                Step::Continue => {}
                Step::NeedInput if !self.is_finished => return Ok(None),
                Step::NeedInput => {
                    let is_open = |cluster: &OpenCluster| cluster.end.is_some() || cluster.group.is_some();
                    if self.skip > 0 || !self.input.is_empty() || self.cluster.as_ref().is_some_and(is_open) {
                        return Err(invalid("it ends within an element"));
                    }
                    return self.end_cluster();
                }
            }
        }
    }

    fn step(&mut self) -> Result<Step, MediaError> {
        if self.skip > 0 {
            let bytes = self.input.split_to(self.skip.min(self.input.len() as u64) as usize);
            self.skip -= bytes.len() as u64;
            return Ok(match self.cluster {
                _ if bytes.is_empty() => Step::NeedInput,
                Some(_) => Step::Event(Event::Data(bytes.freeze())),
                None => Step::Continue,
            });
        }

        let Some(cluster) = &mut self.cluster else { return self.segment_child() };
        if let Some(OpenGroup { start, end, block, has_reference }) =
            cluster.group.take_if(|group| group.end == cluster.position)
        {
            let block = block.ok_or_else(|| invalid("a BlockGroup has no Block"))?;
            let element = start as usize..end as usize;
            return Ok(Step::Event(Event::Block(Block { is_keyframe: !has_reference, element, ..block })));
        }

        if cluster.end != Some(cluster.position) {
            let Some(head) = Head::read(&self.input)? else { return Ok(Step::NeedInput) };
            if !head.ends_cluster() || cluster.end.is_some() || cluster.group.is_some() {
                let before = cluster.position;
                let step = cluster.child(head, &self.input[head.len..])?;
                self.skip = cluster.position - before;
                return Ok(step);
            }
        }

        Ok(self.end_cluster()?.map_or(Step::Continue, Step::Event))
    }

    fn end_cluster(&mut self) -> Result<Option<Event>, MediaError> {
        match self.cluster.take() {
            Some(cluster) if cluster.timestamp_ns.is_none() => Err(invalid("a Cluster has no Timestamp")),
            cluster => Ok(cluster.map(|_| Event::ClusterEnd)),
        }
    }

    fn segment_child(&mut self) -> Result<Step, MediaError> {
        let magic = ebml::EBML.to_be_bytes();
        if self.ebml.is_none() && self.input.iter().zip(magic).any(|(found, expected)| *found != expected) {
            return Err(invalid(
                "it does not start with an EBML header; convert it with `ffmpeg -i IN -c copy OUT.mkv`",
            ));
        }
        let Some(head) = Head::read(&self.input)? else { return Ok(Step::NeedInput) };

        match head.id {
            ebml::SEGMENT => self.input.advance(head.len),
            ebml::CLUSTER => return self.start_cluster(head),
            ebml::EBML | ebml::INFO | ebml::TRACKS | ebml::TAGS => return self.metadata(head),
            id @ (ebml::TIMESTAMP | ebml::SIMPLE_BLOCK | ebml::BLOCK_GROUP | ebml::BLOCK) => {
                return Err(invalid(format!("a Segment cannot contain the element {id:#X}")));
            }
            _ => self.skip = head.len as u64 + skipped_size(head)?,
        }
        Ok(Step::Continue)
    }

    fn metadata(&mut self, head: Head) -> Result<Step, MediaError> {
        let size = head.len as u64 + head.known_size()?;
        if head.id == ebml::TAGS {
            check_tag_bytes(size)?;
        }
        if size > MAX_METADATA_BYTES {
            return Err(invalid(format!("the element {:#X} exceeds {MAX_METADATA_BYTES} bytes", head.id)));
        }
        if size > self.input.len() as u64 {
            return Ok(Step::NeedInput);
        }

        // A copy does not keep the input buffer alive.
        let element = Bytes::copy_from_slice(&self.input.split_to(size as usize));
        match head.id {
            ebml::EBML => (self.ebml, self.info, self.tracks) = (Some(element), Bytes::new(), Bytes::new()),
            ebml::INFO => self.info = element,
            ebml::TRACKS => self.tracks = element,
            _ => return Ok(Step::Event(Event::Tags(element))),
        }

        self.header = None;
        Ok(Step::Continue)
    }

    fn start_cluster(&mut self, head: Head) -> Result<Step, MediaError> {
        let header = match self.header.take() {
            Some(header) => header,
            None => Arc::new(Header::read(self.ebml.as_deref().unwrap_or_default(), &self.info, &self.tracks)?),
        };
        let position = head.len as u64;
        let end = head.size.map(|size| within_limit(position + size)).transpose()?;
        self.cluster =
            Some(OpenCluster { header: header.clone(), position, end, timestamp_ns: None, frames: 0, group: None });
        self.header = Some(header.clone());
        self.skip = position;
        Ok(Step::Event(Event::ClusterStart(header)))
    }
}

/// Readers skip unknown elements. Damaged data looks like a large one, which would hide the frames that follow.
fn skipped_size(head: Head) -> Result<u64, MediaError> {
    let size = head.known_size()?;
    if size > MAX_METADATA_BYTES && head.id != ebml::VOID && !ebml::IGNORED_IN_SEGMENT.contains(&head.id) {
        return Err(invalid(format!("the unknown element {:#X} exceeds {MAX_METADATA_BYTES} bytes", head.id)));
    }
    Ok(size)
}

pub fn check_tag_bytes(bytes: u64) -> Result<(), MediaError> {
    if bytes <= MAX_METADATA_BYTES {
        return Ok(());
    }
    let why = format!("The tags of a fragment exceed {MAX_METADATA_BYTES} bytes; send fewer.");
    Err(ErrorId::FragmentMetadataLimitReached.because(why))
}

fn within_limit(position: u64) -> Result<u64, MediaError> {
    if position <= MAX_FRAGMENT_BYTES {
        return Ok(position);
    }
    let why = format!("A fragment exceeds {MAX_FRAGMENT_BYTES} bytes; start clusters more often.");
    Err(ErrorId::MaxFragmentSizeReached.because(why))
}

impl OpenCluster {
    /// Advances past the element, or into a BlockGroup. `body` is what has arrived after `head`.
    fn child(&mut self, head: Head, body: &[u8]) -> Result<Step, MediaError> {
        let start = self.position + head.len as u64;
        let size = head.known_size()?;
        let in_group = self.group.is_some();
        let is_block = head.id == if in_group { ebml::BLOCK } else { ebml::SIMPLE_BLOCK };
        if !in_group && (head.id == ebml::BLOCK || head.ends_cluster()) {
            return Err(invalid(format!("a Cluster cannot contain the element {:#X}", head.id)));
        }
        if !(is_block || in_group || head.id == ebml::BLOCK_GROUP) {
            skipped_size(head)?;
        }
        if self.group.as_ref().map(|group| group.end).or(self.end).is_some_and(|end| start + size > end) {
            return Err(invalid("an element is larger than its parent"));
        }

        let end = within_limit(start + size)?;
        let Some(body) = body.get(..size.min(MAX_BLOCK_HEAD_BYTES) as usize) else { return Ok(Step::NeedInput) };
        let element = std::mem::replace(&mut self.position, end);
        let block = is_block.then(|| self.block(body, element as usize, start as usize..end as usize)).transpose()?;

        match (&mut self.group, block) {
            (None, Some(block)) => return Ok(Step::Event(Event::Block(block))),
            (Some(group), Some(block)) => group.block = Some(block),
            (Some(group), None) => group.has_reference |= head.id == ebml::REFERENCE_BLOCK,
            (None, None) if head.id == ebml::TIMESTAMP => return self.timestamp(body),
            (None, None) if head.id == ebml::BLOCK_GROUP => {
                self.position = start;
                self.group = Some(OpenGroup { start: element, end, block: None, has_reference: false });
            }
            (None, None) => {}
        }

        Ok(Step::Continue)
    }

    fn timestamp(&mut self, body: &[u8]) -> Result<Step, MediaError> {
        if body.len() > 8 || self.timestamp_ns.is_some() {
            return Err(invalid("a Cluster has two Timestamps, or one of more than 8 bytes"));
        }
        let ticks = body.iter().fold(0, |ticks, byte| ticks << 8 | i128::from(*byte));
        let ns = i64::try_from(ticks * i128::from(self.header.scale_ns)).ok().filter(|ns| *ns <= MAX_TIMESTAMP_NS);
        let ns = ns.ok_or_else(|| {
            ErrorId::InvalidProducerTimestamp.because("A cluster's timestamp is after the year 2116.")
        })?;
        self.timestamp_ns = Some(ns);
        Ok(Step::Event(Event::Timestamp(ns)))
    }

    /// `head` is the start of the block's body, which lies at `body`. The element begins at `element`.
    fn block(&mut self, head: &[u8], element: usize, body: Range<usize>) -> Result<Block, MediaError> {
        let short = || invalid("a block is shorter than its header");
        let (number, number_len) = ebml::vint(head)?.ok_or_else(short)?;
        let (&[high, low, flags], rest) = head[number_len..].split_first_chunk().ok_or_else(short)?;
        let lacing = flags >> 1 & 3;
        let frames = if lacing == 0 { 1 } else { usize::from(*rest.first().ok_or_else(short)?) + 1 };
        self.frames += frames;
        if self.frames > MAX_FRAGMENT_FRAMES {
            let why = format!("A fragment exceeds {MAX_FRAGMENT_FRAMES} frames; start clusters more often.");
            return Err(ErrorId::MaxFragmentSizeReached.because(why));
        }

        let unknown =
            || ErrorId::TrackNumberMismatch.because(format!("A frame has the undeclared track number {number}."));
        let base_ns = self.timestamp_ns.ok_or_else(|| invalid("a block precedes its Cluster's Timestamp"))?;
        Ok(Block {
            track: self.header.tracks.iter().position(|track| track.number == number).ok_or_else(unknown)?,
            timestamp_ns: base_ns + i64::from(i16::from_be_bytes([high, low])) * self.header.scale_ns,
            is_keyframe: flags & 0x80 != 0,
            frames,
            lacing,
            element: element..body.end,
            timestamp_at: body.start + number_len,
            data: body.start + number_len + 3 + usize::from(lacing != 0)..body.end,
        })
    }
}
