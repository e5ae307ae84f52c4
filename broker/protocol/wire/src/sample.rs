//! Generates random valid requests from the schemas, for the schema tests and as fuzzing seeds.

use bytes::{BufMut, Bytes, BytesMut};

use crate::layouts::{Field, Kind, Schema};
use crate::validate::schema_of;
use crate::write::{put_compact_string, put_count, put_string, put_uvarint};

/// The body of a valid request, or `None` for an API without a schema.
pub fn body(api_key: i16, version: i16, seed: u64) -> Option<Bytes> {
    Some(Writer::message(schema_of(api_key)?, version, seed).out.freeze())
}

/// Writes a random message and records the position of each count.
pub(crate) struct Writer {
    pub out: BytesMut,
    pub counts: Vec<usize>,
    version: i16,
    pub flexible: bool,
    seed: u64,
}

impl Writer {
    pub fn message(schema: &Schema, version: i16, seed: u64) -> Self {
        let mut writer =
            Self { out: BytesMut::new(), counts: Vec::new(), version, flexible: version >= schema.flexible_from, seed };
        writer.fields(schema.fields);
        writer
    }

    fn random(&mut self, below: u64) -> u64 {
        // Steele's SplitMix64.
        self.seed = self.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.seed ^ (self.seed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % below
    }

    fn fields(&mut self, fields: &[Field]) {
        for field in fields {
            if field.tag.is_none() && field.in_version(self.version) {
                self.value(&field.kind);
            }
        }

        if !self.flexible {
            return;
        }

        let mut tagged: Vec<(u32, BytesMut)> = Vec::new();
        for field in fields {
            if let Some(tag) = field.tag.filter(|_| field.in_version(self.version)) {
                let outer = std::mem::take(&mut self.out);
                let counts = self.counts.len();
                self.value(&field.kind);
                self.counts.truncate(counts);
                tagged.push((tag, std::mem::replace(&mut self.out, outer)));
            }
        }

        if self.random(2) == 0 {
            tagged.push((99, BytesMut::from(&b"later"[..])));
        }
        put_uvarint(&mut self.out, tagged.len() as u32);
        for (tag, value) in tagged {
            put_uvarint(&mut self.out, tag);
            put_uvarint(&mut self.out, value.len() as u32);
            self.out.put_slice(&value);
        }
    }

    fn value(&mut self, kind: &Kind) {
        match kind {
            Kind::Fixed(len) => self.random_bytes(*len),
            Kind::String => self.string(),
            Kind::Bytes => {
                let len = self.count(20);
                self.random_bytes(len);
            }
            Kind::Array(fields) => {
                for _ in 0..self.count(4) {
                    self.fields(fields);
                }
            }
            Kind::Items(len) => {
                let count = self.count(4);
                self.random_bytes(count * len);
            }
            Kind::Strings => {
                for _ in 0..self.count(4) {
                    self.string();
                }
            }
            Kind::Group(fields) => self.fields(fields),
            Kind::Optional(fields) => {
                let present = self.random(2) == 0;
                self.out.put_i8(if present { 1 } else { -1 });
                if present {
                    self.fields(fields);
                }
            }
        }
    }

    fn count(&mut self, below: u64) -> usize {
        let count = self.random(below) as usize;
        self.counts.push(self.out.len());
        put_count(&mut self.out, count, self.flexible);
        count
    }

    fn string(&mut self) {
        let len = self.random(9) as usize;
        let text: String = (0..len).map(|_| (b'a' + self.random(26) as u8) as char).collect();
        if self.flexible {
            put_compact_string(&mut self.out, &text);
        } else {
            put_string(&mut self.out, &text);
        }
    }

    fn random_bytes(&mut self, len: usize) {
        for _ in 0..len {
            let byte = self.random(256) as u8;
            self.out.put_u8(byte);
        }
    }
}
