//! The records of `__lease_tables`. Values are encoded by [`codec`].
//!
//! ```text
//! key                                  value
//! 0 | table name                       Definition
//! 1 | table id (u64, big-endian) | key Item
//! 2 | token                            UsedToken
//! 3                                    always a tombstone
//! ```

use bytes::Bytes;
use millrace_coordinator::Records;
use serde::{Deserialize, Serialize};

use crate::codec::{self, DecodeError};

const TABLE: u8 = 0;
const ITEM: u8 = 1;
const TOKEN: u8 = 2;
const BARRIER: u8 = 3;

/// A record's framing, its key's tag and the table id.
pub const RECORD_OVERHEAD: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Key<'a> {
    Table(&'a str),
    Item {
        table: u64,
        key: &'a str,
    },
    Token(&'a str),
    /// Its commit proves that the coordinator still led the partition.
    Barrier,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsedToken {
    pub digest: u32,
    /// ms since 1970.
    pub at_ms: i64,
    /// Of the first table of the transaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub creator: Option<String>,
}

impl<'a> Key<'a> {
    pub fn decode(bytes: &'a [u8]) -> Result<Key<'a>, DecodeError> {
        match bytes.split_first() {
            Some((&TABLE, name)) => key_text(name).map(Key::Table),
            Some((&ITEM, rest)) => {
                let (table, key) = rest.split_first_chunk().ok_or_else(unknown_key)?;
                Ok(Key::Item { table: u64::from_be_bytes(*table), key: key_text(key)? })
            }
            Some((&TOKEN, token)) => key_text(token).map(Key::Token),
            Some((&BARRIER, [])) => Ok(Key::Barrier),
            _ => Err(unknown_key()),
        }
    }

    fn append(self, out: &mut Vec<u8>) {
        let (tag, table, text) = match self {
            Key::Table(name) => (TABLE, None, name),
            Key::Item { table, key } => (ITEM, Some(table), key),
            Key::Token(token) => (TOKEN, None, token),
            Key::Barrier => (BARRIER, None, ""),
        };

        out.push(tag);
        out.extend(table.into_iter().flat_map(u64::to_be_bytes));
        out.extend(text.as_bytes());
    }

    pub fn put(self, out: &mut Records, value: &impl Serialize) {
        out.put(|key| self.append(key), |bytes| codec::append(bytes, value));
    }

    pub fn put_encoded(self, out: &mut Records, value: &Bytes) {
        out.put(|key| self.append(key), |bytes| bytes.extend_from_slice(value));
    }

    pub fn delete(self, out: &mut Records) {
        out.delete(|key| self.append(key));
    }
}

fn key_text(bytes: &[u8]) -> Result<&str, DecodeError> {
    str::from_utf8(bytes).map_err(|_| unknown_key())
}

fn unknown_key() -> DecodeError {
    DecodeError("unknown key".to_owned())
}
