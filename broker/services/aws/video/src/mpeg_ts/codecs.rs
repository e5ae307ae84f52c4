//! Gives frames the framing of a transport stream: start codes for H.264 and H.265, and ADTS for AAC.

use millrace_aws::Error;

use crate::matroska::{Frame, Track};
use crate::mp4;

const START_CODE: [u8; 4] = [0, 0, 0, 1];
const ADTS_HEADER_BYTES: usize = 7;
const MAX_ADTS_BYTES: usize = (1 << 13) - 1;
/// Each keyframe repeats them.
const MAX_PARAMETER_BYTES: usize = 8 << 10;

pub enum Codec {
    H264(NalUnits),
    H265(NalUnits),
    /// The fields of an ADTS header.
    Aac {
        profile: u32,
        frequency: u32,
        channels: u32,
    },
}

pub struct NalUnits {
    length_bytes: usize,
    /// With start codes.
    parameter_sets: Vec<u8>,
}

impl Codec {
    pub fn of(track: &Track) -> Result<Codec, Error> {
        let codec = match mp4::codec(track, mp4::Purpose::Hls)? {
            mp4_atom::Codec::Avc1(entry) => {
                let sets = entry.avcc.sequence_parameter_sets.iter().chain(&entry.avcc.picture_parameter_sets);
                NalUnits::new(entry.avcc.length_size, sets).map(Codec::H264)
            }
            mp4_atom::Codec::Hvc1(entry) => {
                let sets = entry.hvcc.arrays.iter().flat_map(|array| &array.nalus);
                NalUnits::new(entry.hvcc.length_size_minus_one + 1, sets).map(Codec::H265)
            }
            _ => Codec::aac(&track.codec_private),
        };

        codec.ok_or_else(|| {
            let why = format!("The CodecPrivate of track {} does not fit MPEG_TS; use FRAGMENTED_MP4.", track.number);
            Error::new("InvalidCodecPrivateDataException", why)
        })
    }

    /// From an AudioSpecificConfig. HE-AAC is signalled as its core, which is AAC-LC.
    fn aac(config: &[u8]) -> Option<Codec> {
        let bits = u32::from(u16::from_be_bytes(*config.first_chunk()?));
        let profile = match bits >> 11 {
            object_type @ 1..=4 => object_type - 1,
            5 | 29 => 1,
            _ => return None,
        };

        let frequency = bits >> 7 & 0xF;
        let channels = bits >> 3 & 0xF;
        (frequency <= 12 && (1..=7).contains(&channels)).then_some(Codec::Aac { profile, frequency, channels })
    }

    pub fn is_video(&self) -> bool {
        !matches!(self, Codec::Aac { .. })
    }

    pub fn stream_type(&self) -> u8 {
        match self {
            Codec::H264(_) => 0x1B,
            Codec::H265(_) => 0x24,
            Codec::Aac { .. } => 0x0F,
        }
    }

    pub fn access_unit(&self, frame: &Frame) -> Result<Vec<u8>, Error> {
        let unit = match self {
            Codec::H264(units) => units.with_start_codes(frame, &[0x09, 0xF0]),
            Codec::H265(units) => units.with_start_codes(frame, &[0x46, 0x01, 0x50]),
            Codec::Aac { profile, frequency, channels } => {
                let length = ADTS_HEADER_BYTES + frame.data.len();
                let fixed = u64::from(0xFFF1_0000 | profile << 14 | frequency << 10 | channels << 6);
                let header = (fixed << 24 | (length as u64) << 13 | 0x7FF << 2).to_be_bytes();
                (length <= MAX_ADTS_BYTES).then(|| [&header[1..], &frame.data[..]].concat())
            }
        };
        unit.ok_or_else(|| Error::new("InvalidMediaFrameException", "A frame does not fit the codec of its track."))
    }
}

impl NalUnits {
    fn new<'a>(length_bytes: u8, sets: impl Iterator<Item = &'a Vec<u8>>) -> Option<NalUnits> {
        let parameter_sets: Vec<u8> = sets.flat_map(|set| START_CODE.iter().chain(set)).copied().collect();
        let is_valid = (1..=4).contains(&length_bytes) && parameter_sets.len() <= MAX_PARAMETER_BYTES;
        is_valid.then_some(NalUnits { length_bytes: length_bytes.into(), parameter_sets })
    }

    /// An access unit begins with exactly one `delimiter`.
    fn with_start_codes(&self, frame: &Frame, delimiter: &[u8]) -> Option<Vec<u8>> {
        let mut out = [&START_CODE, delimiter].concat();
        if frame.is_keyframe {
            out.extend(&self.parameter_sets);
        }

        let mut rest = &frame.data[..];
        while !rest.is_empty() {
            let length = rest.split_off(..self.length_bytes)?.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte));
            let unit = rest.split_off(..length)?;
            if unit.first().is_some_and(|kind| *kind != delimiter[0]) {
                out.extend(START_CODE);
                out.extend(unit);
            }
        }
        Some(out)
    }
}
