//! Validates a message against its schema before it is decoded.
//!
//! `kafka-protocol` allocates an array from the count on the wire before it reads any element. Five bytes can request
//! gigabytes, and a failed allocation aborts the process. Validation checks that every count and length is backed by
//! bytes. It also limits the number of a request's elements, which are far larger in memory than on the wire. It
//! allocates nothing and takes linear time.

use std::sync::LazyLock;

use crate::extensions;
use crate::header::declared_apis;
use crate::layouts::{self, Field, Kind, Schema};
use crate::read::{Reader, WireError};

/// Limit on array elements plus tagged fields in one request. With structs of up to 150 bytes, a hostile request costs
/// less than 40 MiB, and a Fetch of 100,000 partitions still passes.
pub const MAX_ELEMENTS: usize = 256 * 1024;

/// Validates a request body and returns its length. Rejects APIs without a schema.
pub fn check(api_key: i16, version: i16, body: &[u8]) -> Result<usize, WireError> {
    let schema = schema_of(api_key).ok_or(WireError::NoSchema(api_key))?;
    check_fields(schema, version, body, MAX_ELEMENTS)
}

/// Validates a response body. An API that this crate declares needs no schema, because its decoder checks the counts.
pub(crate) fn check_response(api_key: i16, version: i16, body: &[u8]) -> Result<(), WireError> {
    let Some(schema) = response_schema_of(api_key) else { return Ok(()) };
    check_fields(schema, version, body, usize::MAX).map(drop)
}

fn check_fields(schema: &Schema, version: i16, body: &[u8], budget: usize) -> Result<usize, WireError> {
    let flexible = version >= schema.flexible_from;
    let mut validator = Validator { reader: Reader::new(body), version, flexible, budget };
    validator.fields(schema.fields)?;
    Ok(validator.reader.position())
}

/// Whether the API has a request schema.
pub fn knows(api_key: i16) -> bool {
    schema_of(api_key).is_some()
}

static INDEX: LazyLock<[Option<&'static Schema>; extensions::SLOTS]> = LazyLock::new(|| {
    let mut index = [None; extensions::SLOTS];
    for schema in layouts::KAFKA.iter().chain(declared_apis().map(|api| &api.schema)) {
        if let Some(slot) = extensions::slot(schema.api_key) {
            index[slot] = Some(schema);
        }
    }
    index
});

/// An API's request schema. Produce has none, because its decoder validates lengths itself.
pub(crate) fn schema_of(api_key: i16) -> Option<&'static Schema> {
    INDEX[extensions::slot(api_key)?]
}

fn response_schema_of(api_key: i16) -> Option<&'static Schema> {
    let at = layouts::RESPONSES.binary_search_by_key(&api_key, |schema| schema.api_key).ok()?;
    Some(&layouts::RESPONSES[at])
}

struct Validator<'a> {
    reader: Reader<'a>,
    version: i16,
    flexible: bool,
    budget: usize,
}

impl Validator<'_> {
    fn fields(&mut self, fields: &[Field]) -> Result<(), WireError> {
        for field in fields {
            if field.tag.is_none() && field.in_version(self.version) {
                self.value(&field.kind)?;
            }
        }
        if self.flexible {
            self.tagged(fields)?;
        }
        Ok(())
    }

    fn tagged(&mut self, fields: &[Field]) -> Result<(), WireError> {
        let count = self.reader.uvarint()? as usize;
        self.spend(count)?;
        for _ in 0..count {
            let tag = self.reader.uvarint()?;
            let size = self.reader.uvarint()? as usize;
            let known = fields.iter().find(|field| field.tag == Some(tag) && field.in_version(self.version));
            let Some(field) = known else {
                self.reader.take(size)?;
                continue;
            };

            // `kafka-protocol` ignores the declared size of a known tagged field.
            let start = self.reader.position();
            self.value(&field.kind)?;
            if self.reader.position() - start != size {
                return Err(WireError::TaggedFieldSize);
            }
        }

        Ok(())
    }

    fn value(&mut self, kind: &Kind) -> Result<(), WireError> {
        match kind {
            Kind::Fixed(len) => self.skip(*len),
            Kind::String => self.string(),
            Kind::Bytes => {
                let len = self.reader.count(self.flexible, 1)?.unwrap_or(0);
                self.skip(len)
            }
            Kind::Array(fields) => {
                for _ in 0..self.count(1)? {
                    self.fields(fields)?;
                }
                Ok(())
            }
            Kind::Items(len) => {
                let count = self.count(*len)?;
                self.skip(count * len)
            }
            Kind::Strings => {
                for _ in 0..self.count(1)? {
                    self.string()?;
                }
                Ok(())
            }
            Kind::Group(fields) => self.fields(fields),
            Kind::Optional(fields) => {
                // `kafka-protocol` reads any other marker as null, whereas Kafka reads some as present.
                match self.reader.u8()? as i8 {
                    1 => self.fields(fields),
                    -1 => Ok(()),
                    other => Err(WireError::BadMarker(other)),
                }
            }
        }
    }

    fn string(&mut self) -> Result<(), WireError> {
        let len = if self.flexible {
            (self.reader.uvarint()? as usize).saturating_sub(1)
        } else {
            match self.reader.i16()? {
                -1 => 0,
                len => usize::try_from(len).map_err(|_| WireError::NegativeLength)?,
            }
        };
        self.skip(len)
    }

    fn count(&mut self, min_element: usize) -> Result<usize, WireError> {
        let count = self.reader.count(self.flexible, min_element)?.unwrap_or(0);
        self.spend(count)?;
        Ok(count)
    }

    fn spend(&mut self, elements: usize) -> Result<(), WireError> {
        self.budget = self.budget.checked_sub(elements).ok_or(WireError::TooManyElements)?;
        Ok(())
    }

    fn skip(&mut self, len: usize) -> Result<(), WireError> {
        self.reader.take(len).map(|_| ())
    }
}

#[cfg(test)]
#[path = "validate_tests.rs"]
mod tests;
