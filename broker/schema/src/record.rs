//! The framing of a coordinator's records.
//!
//! ```text
//! key    record type i16 │ fields, not flexible
//! value  version i16 = 0 │ fields, flexible
//! ```

use bytes::Bytes;

use crate::codec::{DecodeError, Reader};
use crate::value::{Format, Result, Value};

const KEY: Format = Format { version: 0, flexible: false };
const VALUE: Format = Format { version: 0, flexible: true };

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
    fn encode(&self, out: &mut Vec<u8>) {
        VALUE.version.put(out, VALUE);
        self.put(out, VALUE);
    }

    fn encoded_len(&self) -> usize {
        size_of::<i16>() + self.size(VALUE)
    }

    fn decode(bytes: Bytes) -> Result<Self> {
        let mut reader = Reader::new(bytes);
        match reader.i16()? {
            0 => Self::get(&mut reader, VALUE),
            version => Err(DecodeError::UnknownVersion { what: "record", version }),
        }
    }
}
