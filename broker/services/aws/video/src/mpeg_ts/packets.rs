//! The packets of a transport stream with one program.
//!
//! ```text
//! 0x47 │ start:1 pid:13 │ has adaptation:1 has payload:1 counter:4 │ length flags [clock] stuffing │ payload
//! ```

use crc_fast::{CrcAlgorithm, checksum};

/// Of a packet without its header.
const BODY_BYTES: usize = 184;
const ASSOCIATION_PID: u16 = 0;
const PROGRAM_PID: u16 = 0x1000;
const FIRST_TRACK_PID: u16 = 0x100;
/// The flags of an adaptation field.
const DISCONTINUITY: u8 = 0x80;
const RANDOM_ACCESS: u8 = 0x40;
const HAS_CLOCK: u8 = 0x10;
const TIME_MASK: u64 = (1 << 33) - 1;

/// In ticks.
#[derive(Clone, Copy)]
pub struct Times {
    pub presentation: i64,
    /// Only of a picture.
    pub decoding: Option<i64>,
    pub clock: Option<i64>,
}

pub struct Pid {
    number: u16,
    packets: usize,
}

/// The program association table and the program map.
pub fn tables(stream_types: impl Iterator<Item = u8>, clock_track: usize) -> Vec<u8> {
    const NO_DESCRIPTORS: [u8; 2] = [0xF0, 0];

    let mut program = [reference(Pid::of_track(clock_track).number), NO_DESCRIPTORS].concat();
    for (track, stream_type) in stream_types.enumerate() {
        program.push(stream_type);
        program.extend(reference(Pid::of_track(track).number));
        program.extend(NO_DESCRIPTORS);
    }

    [table(ASSOCIATION_PID, 0, &[[0, 1], reference(PROGRAM_PID)].concat()), table(PROGRAM_PID, 2, &program)].concat()
}

fn reference(pid: u16) -> [u8; 2] {
    (0xE000 | pid).to_be_bytes()
}

fn table(pid: u16, table_id: u8, body: &[u8]) -> Vec<u8> {
    // The id of the stream or the program, the current version, and section 0 of 0.
    const SYNTAX: [u8; 5] = [0, 1, 0xC1, 0, 0];
    let length = (SYNTAX.len() + body.len() + size_of::<u32>()) as u16;

    let section = [&[table_id][..], &(0xB000 | length).to_be_bytes(), &SYNTAX, body].concat();
    let crc = checksum(CrcAlgorithm::Crc32Mpeg2, &section) as u32;
    Pid { number: pid, packets: 0 }.split(&[0], &[&section[..], &crc.to_be_bytes()].concat(), vec![0])
}

/// Four bits of `prefix`, and 33 bits between marker bits.
fn timestamp(prefix: u64, ticks: i64) -> [u8; 5] {
    let time = ticks.cast_unsigned() & TIME_MASK;
    let bits = prefix << 36 | (time >> 30) << 33 | (time >> 15 & 0x7FFF) << 17 | (time & 0x7FFF) << 1 | 0x1_0001_0001;

    let [_, _, _, bytes @ ..] = bits.to_be_bytes();
    bytes
}

impl Pid {
    pub fn of_track(track: usize) -> Pid {
        Pid { number: FIRST_TRACK_PID + track as u16, packets: 0 }
    }

    /// One PES packet.
    pub fn frame(&mut self, data: &[u8], times: Times, is_keyframe: bool) -> Vec<u8> {
        let (stream_id, fields) = match times.decoding {
            Some(decoding) => {
                (0xE0, [&[0x84, 0xC0, 10][..], &timestamp(3, times.presentation), &timestamp(1, decoding)].concat())
            }
            None => (0xC0, [&[0x84, 0x80, 5][..], &timestamp(2, times.presentation)].concat()),
        };
        // A picture may have the length 0, which means unbounded.
        let length = u16::try_from(fields.len() + data.len()).unwrap_or(0);
        let head = [&[0, 0, 1, stream_id][..], &length.to_be_bytes(), &fields].concat();

        let mut adaptation = vec![if is_keyframe { RANDOM_ACCESS } else { 0 }];
        if let Some(clock) = times.clock {
            adaptation[0] |= HAS_CLOCK;
            adaptation.extend(&((clock.cast_unsigned() & TIME_MASK) << 15 | 0x7E00).to_be_bytes()[2..]);
        }
        self.split(&head, data, adaptation)
    }

    /// The first packet has `head`, and `adaptation`, which starts with its flags.
    fn split(&mut self, mut head: &[u8], mut data: &[u8], mut adaptation: Vec<u8>) -> Vec<u8> {
        // Each segment is made alone, so its counters start again.
        if self.packets == 0 {
            adaptation[0] |= DISCONTINUITY;
        }

        let mut out = Vec::with_capacity((data.len() / BODY_BYTES + 2) * (BODY_BYTES + 4));
        while !data.is_empty() {
            let reserved = if head.is_empty() { 0 } else { 1 + adaptation.len() + head.len() };
            let (payload, rest) = data.split_at(data.len().min(BODY_BYTES - reserved));
            let field_bytes = BODY_BYTES - head.len() - payload.len();

            out.push(0x47);
            out.extend((u16::from(!head.is_empty()) << 14 | self.number).to_be_bytes());
            out.push(u8::from(field_bytes > 0) << 5 | 0x10 | (self.packets % 16) as u8);
            if field_bytes > 0 {
                adaptation.resize(field_bytes - 1, 0xFF);
                out.push(adaptation.len() as u8);
                out.extend(std::mem::replace(&mut adaptation, vec![0]));
            }
            out.extend(std::mem::take(&mut head));
            out.extend(payload);

            data = rest;
            self.packets += 1;
        }
        out
    }
}
