//! EBML elements (RFC 8794): an id, a size and a body.

use bytes::BytesMut;
use ebml_iterable::TagDecoder;
use ebml_iterable::iterator::AllowableErrors;
use ebml_iterable::specs::EbmlTag;
use ebml_iterable::tools::read_vint;
use webm_iterable::matroska_spec::{Master, MatroskaSpec};

use super::error::{MediaError, invalid};

pub const EBML: u32 = 0x1A45_DFA3;
pub const SEGMENT: u32 = 0x1853_8067;
pub const INFO: u32 = 0x1549_A966;
pub const TRACKS: u32 = 0x1654_AE6B;
pub const TAGS: u32 = 0x1254_C367;
pub const CLUSTER: u32 = 0x1F43_B675;
pub const DURATION: u32 = 0x4489;
pub const CRC_32: u32 = 0xBF;
pub const TIMESTAMP: u32 = 0xE7;
pub const SIMPLE_BLOCK: u32 = 0xA3;
pub const BLOCK_GROUP: u32 = 0xA0;
pub const BLOCK: u32 = 0xA1;
pub const REFERENCE_BLOCK: u32 = 0xFB;
/// SeekHead, Cues, Chapters and Attachments.
pub const IGNORED_IN_SEGMENT: [u32; 4] = [0x114D_9B74, 0x1C53_BB6B, 0x1043_A770, 0x1941_A469];
pub const VOID: u32 = 0xEC;
/// A Segment of unknown size.
pub const SEGMENT_START: [u8; 12] = [0x18, 0x53, 0x80, 0x67, 0x01, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF];
const MAX_DEPTH: usize = 16;

/// What precedes an element's body.
#[derive(Debug, Clone, Copy)]
pub struct Head {
    pub id: u32,
    /// Of the body. `None`: the element ends where one begins that cannot be its child.
    pub size: Option<u64>,
    pub len: usize,
}

impl Head {
    /// `None` if `input` is too short.
    pub fn read(input: &[u8]) -> Result<Option<Head>, MediaError> {
        let Some((_, id_len)) = vint(input)? else { return Ok(None) };
        if id_len > 4 {
            return Err(invalid("an element id is longer than 4 bytes"));
        }
        let id = input[..id_len].iter().fold(0, |id, byte| id << 8 | u32::from(*byte));
        let Some((size, size_len)) = vint(&input[id_len..])? else { return Ok(None) };
        Ok(Some(Head { id, size: Some(size).filter(|size| size + 1 != 1 << (7 * size_len)), len: id_len + size_len }))
    }

    pub fn known_size(self) -> Result<u64, MediaError> {
        self.size.ok_or_else(|| invalid(format!("the element {:#X} has no size", self.id)))
    }

    /// Whether it is the EBML header, a Segment, or a known child of one.
    pub fn ends_cluster(self) -> bool {
        [EBML, SEGMENT, INFO, TRACKS, TAGS, CLUSTER].contains(&self.id) || IGNORED_IN_SEGMENT.contains(&self.id)
    }
}

/// A variable-size integer and its length. `None` if `input` is too short.
pub fn vint(input: &[u8]) -> Result<Option<(u64, usize)>, MediaError> {
    read_vint(input).map_err(|_| invalid("a variable-size integer starts with a zero byte"))
}

pub fn write(id: u32, body: &[u8]) -> Vec<u8> {
    let size = (1 << 56 | body.len() as u64).to_be_bytes();
    [&id.to_be_bytes()[id.leading_zeros() as usize / 8..], &size, body].concat()
}

/// Passes each element within `element` to `visit`, in document order.
pub fn visit(element: &[u8], mut visit: impl FnMut(MatroskaSpec)) -> Result<(), MediaError> {
    let mut decoder = TagDecoder::<MatroskaSpec>::new(&[]);
    let mut input = BytesMut::from(element);
    let mut depth = 0_usize;
    decoder.allow_errors(&[AllowableErrors::InvalidTagIds, AllowableErrors::HierarchyProblems]);
    decoder.set_max_allowable_tag_size(Some(element.len()));

    while let Some(found) = decoder.decode_eof(&mut input).map_err(|error| invalid(error.to_string()))? {
        match found.tag.as_master() {
            Some(Master::Start) if depth == MAX_DEPTH => return Err(invalid("elements are nested too deeply")),
            Some(Master::Start) => depth += 1,
            Some(_) => depth = depth.saturating_sub(1),
            None => {}
        }
        visit(found.tag);
    }

    Ok(())
}
