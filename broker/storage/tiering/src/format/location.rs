//! The names of data objects, and references to their parts.
//!
//! ```text
//! name       data/INCARNATION-GENERATION/WRITER-COUNTER      hexadecimal
//! location   incarnation:u32 generation:u32 writer:u64 counter:u32 offset:u32 length:u32 CRC32C:u32
//! ```

use std::ops::Range;

use bytes::{Buf, BufMut};
use millrace_metadata::tiering::{Generation, Location, ObjectId};

pub const DATA_FOLDER: &str = "data";

pub fn object_name(id: ObjectId) -> String {
    let ObjectId { generation: Generation { incarnation, number }, writer, counter } = id;
    format!("{DATA_FOLDER}/{incarnation:08x}-{number:08x}/{writer:016x}-{counter:08x}")
}

/// `None` for a name that no broker gives.
pub fn parse_object_name(name: &str) -> Option<ObjectId> {
    let (generation, file) = name.strip_prefix(DATA_FOLDER)?.strip_prefix('/')?.split_once('/')?;
    let (incarnation, number) = generation.split_once('-')?;
    let (writer, counter) = file.split_once('-')?;

    let generation = Generation { incarnation: hex(incarnation)?, number: hex(number)? };
    let id = ObjectId { generation, writer: u64::from_str_radix(writer, 16).ok()?, counter: hex(counter)? };
    (object_name(id) == name).then_some(id)
}

fn hex(digits: &str) -> Option<u32> {
    u32::from_str_radix(digits, 16).ok()
}

/// The location of `bytes` at `offset` in `object`.
pub fn locate(object: ObjectId, offset: usize, bytes: &[u8]) -> Location {
    Location { object, offset: offset as u32, len: bytes.len() as u32, checksum: crc_fast::crc32_iscsi(bytes) }
}

/// The bytes of its object that `location` stands for.
pub fn byte_range(location: Location) -> Range<u64> {
    let start = u64::from(location.offset);
    start..start + u64::from(location.len)
}

pub fn put_generation(out: &mut Vec<u8>, generation: Generation) {
    out.put_u32(generation.incarnation);
    out.put_u32(generation.number);
}

pub fn get_generation(input: &mut &[u8]) -> Option<Generation> {
    Some(Generation { incarnation: input.try_get_u32().ok()?, number: input.try_get_u32().ok()? })
}

pub fn put_location(out: &mut Vec<u8>, location: Location) {
    put_generation(out, location.object.generation);
    out.put_u64(location.object.writer);
    out.put_u32(location.object.counter);
    out.put_u32(location.offset);
    out.put_u32(location.len);
    out.put_u32(location.checksum);
}

pub fn get_location(input: &mut &[u8]) -> Option<Location> {
    let generation = get_generation(input)?;
    let object = ObjectId { generation, writer: input.try_get_u64().ok()?, counter: input.try_get_u32().ok()? };
    Some(Location {
        object,
        offset: input.try_get_u32().ok()?,
        len: input.try_get_u32().ok()?,
        checksum: input.try_get_u32().ok()?,
    })
}
