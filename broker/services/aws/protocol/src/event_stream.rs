//! Frames of `application/vnd.amazon.eventstream`. Numbers are big-endian.
//!
//! ```text
//! frame    u32 total length │ u32 length of the headers │ CRC32 of both │ headers │ payload │ CRC32 of all
//! header   u8 length │ name │ u8 7, the type of strings │ u16 length │ value
//! ```

use bytes::{BufMut, Bytes};

use crate::encoding::Encoding;

pub const CONTENT_TYPE: &str = "application/vnd.amazon.eventstream";
const STRING: u8 = 7;
/// The two lengths and the two checksums.
const OVERHEAD: usize = 16;

pub fn event(name: &str, encoding: Encoding, payload: &[u8]) -> Bytes {
    frame([(":message-type", "event"), (":event-type", name), (":content-type", encoding.content_type())], payload)
}

pub fn exception(name: &str, encoding: Encoding, payload: &[u8]) -> Bytes {
    let content_type = encoding.content_type();
    frame([(":message-type", "exception"), (":exception-type", name), (":content-type", content_type)], payload)
}

fn frame(headers: [(&str, &str); 3], payload: &[u8]) -> Bytes {
    let headers_len: usize = headers.iter().map(|(name, value)| 4 + name.len() + value.len()).sum();
    let total = OVERHEAD + headers_len + payload.len();
    let mut frame = Vec::with_capacity(total);
    frame.put_u32(total as u32);
    frame.put_u32(headers_len as u32);
    frame.put_u32(crc_fast::crc32_iso_hdlc(&frame));

    for (name, value) in headers {
        frame.put_u8(name.len() as u8);
        frame.put_slice(name.as_bytes());
        frame.put_u8(STRING);
        frame.put_u16(value.len() as u16);
        frame.put_slice(value.as_bytes());
    }

    frame.put_slice(payload);
    frame.put_u32(crc_fast::crc32_iso_hdlc(&frame));
    frame.into()
}
