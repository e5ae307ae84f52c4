//! The framing of a coordinator's records.
//!
//! ```text
//! key    record type i16 │ fields, not flexible
//! value  version i16     │ fields of that version
//! ```

use bytes::Bytes;

use crate::codec::{DecodeError, Reader};
use crate::value::{Format, Result, Value};

const KEY: Format = Format { version: 0, flexible: false };

/// The key of a record. Its strings must not exceed 32,767 bytes.
pub trait RecordKey: Value {
    const TYPE: i16;

    fn encode(&self, out: &mut Vec<u8>) {
        Self::TYPE.put(out, KEY);
        self.put(out, KEY);
    }

    /// Reads what follows the record type.
    fn read(reader: &mut Reader) -> Result<Self> {
        Self::get(reader, KEY)
    }
}

/// The value of a record.
pub trait RecordValue: Value {
    const LAST_VERSION: i16 = 0;
    /// First version with compact lengths and tagged fields.
    const FLEXIBLE_FROM: i16 = 0;

    /// Writes version 0, so that a newer definition does not change what is stored.
    fn encode(&self, out: &mut Vec<u8>) {
        self.encode_version(out, 0);
    }

    fn encode_version(&self, out: &mut Vec<u8>, version: i16) {
        let format = value_format::<Self>(version);
        version.put(out, format);
        self.put(out, format);
    }

    /// The number of bytes that [`encode`](Self::encode) writes.
    fn encoded_len(&self) -> usize {
        size_of::<i16>() + self.size(value_format::<Self>(0))
    }

    fn decode(bytes: Bytes) -> Result<Self> {
        Self::decode_named(bytes, "record")
    }

    /// `what` names the record in the error for an unknown version.
    fn decode_named(bytes: Bytes, what: &'static str) -> Result<Self> {
        let mut reader = Reader::new(bytes);
        let version = reader.i16()?;
        if !(0..=Self::LAST_VERSION).contains(&version) {
            return Err(DecodeError::UnknownVersion { what, version });
        }

        Self::get(&mut reader, value_format::<Self>(version))
    }
}

fn value_format<V: RecordValue>(version: i16) -> Format {
    Format { version, flexible: version >= V::FLEXIBLE_FROM }
}
