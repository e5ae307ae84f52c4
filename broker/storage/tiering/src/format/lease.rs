//! The objects that tell which copy of a cluster owns the bucket.
//!
//! ```text
//! leases/INCARNATION-SEQUENCE    token:u64 CRC32C:u32      the numbers in the names are hexadecimal
//! leases/INCARNATION-disputed    the same, with the newest token of a copy that has lost
//! ```

pub(crate) const FOLDER: &str = "leases";

pub fn name(incarnation: u32, sequence: u64) -> String {
    format!("{FOLDER}/{incarnation:08x}-{sequence:016x}")
}

pub fn dispute_name(incarnation: u32) -> String {
    format!("{FOLDER}/{incarnation:08x}-disputed")
}

/// The incarnation and the sequence number.
pub fn parse_name(text: &str) -> Option<(u32, u64)> {
    let (incarnation, sequence) = text.split_once('/')?.1.split_once('-')?;
    let incarnation = u32::from_str_radix(incarnation, 16).ok()?;
    let sequence = u64::from_str_radix(sequence, 16).ok()?;
    (name(incarnation, sequence) == text).then_some((incarnation, sequence))
}

pub fn encode(token: u64) -> Vec<u8> {
    let token = token.to_be_bytes();
    [&token[..], &crc_fast::crc32_iscsi(&token).to_be_bytes()].concat()
}

/// The token; `None` if the bytes are damaged.
pub fn decode(bytes: &[u8]) -> Option<u64> {
    let token = u64::from_be_bytes(*bytes.first_chunk()?);
    (bytes == encode(token)).then_some(token)
}
