//! Converts Avro's binary encoding to JSON. A union is the value of its branch, with its name where that is ambiguous.

use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::logical::{Logical, MAX_DECIMAL_BYTES};
use super::model::{AvroSchema, Kind, Type, TypeId};
use crate::error::DataError;
use crate::json::write_string;
use crate::limits::MAX_VALUE_DEPTH;
use crate::numbers::decimal_text;
use crate::shape::Purpose;

impl AvroSchema {
    pub(crate) fn decode(&self, bytes: &[u8], purpose: Purpose, max_bytes: usize) -> Result<String, DataError> {
        let mut reader = Reader { schema: self, rest: bytes, out: String::new(), purpose, max_bytes };
        match &self.types[self.root] {
            // Confluent's serializers write top-level bytes without their length.
            Type { kind: Kind::Bytes, logical, .. } => reader.binary(bytes.len(), *logical)?,
            _ => reader.value(self.root, 0)?,
        }

        match reader.rest.len() {
            0 => Ok(reader.out),
            count => Err(DataError(format!("{count} byte(s) follow the end of the value"))),
        }
    }
}

/// Writing to `out` cannot fail.
struct Reader<'a> {
    schema: &'a AvroSchema,
    rest: &'a [u8],
    out: String,
    purpose: Purpose,
    max_bytes: usize,
}

impl<'a> Reader<'a> {
    fn value(&mut self, id: TypeId, depth: usize) -> Result<(), DataError> {
        if depth > MAX_VALUE_DEPTH {
            return Err(DataError(format!("the value has more than {MAX_VALUE_DEPTH} levels of nesting")));
        }
        // This also bounds the time, because a value of no bytes still prints some.
        if self.out.len() > self.max_bytes {
            return Err(DataError(format!("the value has more than {} bytes as JSON", self.max_bytes)));
        }

        let own = &self.schema.types[id];
        match &own.kind {
            Kind::Null => self.out.push_str("null"),
            Kind::Boolean => match self.array()? {
                [0] => self.out.push_str("false"),
                [1] => self.out.push_str("true"),
                [other] => return Err(DataError(format!("the byte {other} is not a boolean"))),
            },
            Kind::Int | Kind::Long => self.integer(own.logical)?,
            Kind::Float => {
                let number = f32::from_le_bytes(self.array()?);
                self.real(number.into(), &number);
            }
            Kind::Double => {
                let number = f64::from_le_bytes(self.array()?);
                self.real(number, &number);
            }
            Kind::Bytes => {
                let length = self.length()?;
                self.binary(length, own.logical)?;
            }
            Kind::Fixed(size) => self.binary(*size, own.logical)?,
            Kind::String => self.string()?,
            Kind::Enum { symbols, .. } => {
                let symbol = symbols.get_index(self.length()?);
                let _ =
                    write_string(&mut self.out, symbol.ok_or_else(|| DataError::new("an enum has no such symbol"))?);
            }
            Kind::Union(branches) => {
                let branch =
                    branches.get(self.length()?).ok_or_else(|| DataError::new("a union has no such branch"))?;
                self.branch(own, *branch, depth + 1)?;
            }
            Kind::Array(item) => self.blocks(['[', ']'], |own| own.value(*item, depth + 1))?,
            Kind::Map(item) => self.blocks(['{', '}'], |own| {
                own.string()?;
                own.out.push(':');
                own.value(*item, depth + 1)
            })?,
            Kind::Record { fields, .. } => {
                self.out.push('{');
                for (index, (name, field)) in fields.iter().enumerate() {
                    self.out.push_str(if index == 0 { "" } else { "," });
                    let _ = write_string(&mut self.out, name);
                    self.out.push(':');
                    self.value(field.kind, depth + 1)?;
                }
                self.out.push('}');
            }
        }
        Ok(())
    }

    fn branch(&mut self, union: &Type, branch: TypeId, depth: usize) -> Result<(), DataError> {
        let start = self.out.len();
        self.value(branch, depth)?;

        // In a column, only base64 would be taken for another value.
        let is_binary =
            matches!(self.schema.types[branch], Type { kind: Kind::Bytes | Kind::Fixed(_), logical: None, .. });
        let overlap = union
            .overlap
            .as_ref()
            .filter(|it| self.purpose == Purpose::Text || (is_binary && it.labels.contains("string")));
        if self.schema.is_labelled(union, branch)
            || overlap.is_some_and(|it| it.needs_label(branch, &self.out[start..]))
        {
            let mut label = String::from('{');
            let _ = write_string(&mut label, &self.schema.types[branch].full_name());
            label.push(':');

            self.out.insert_str(start, &label);
            self.out.push('}');
        }
        Ok(())
    }

    fn integer(&mut self, logical: Option<Logical>) -> Result<(), DataError> {
        let number = self.long()?;
        let _ = match logical.and_then(|logical| logical.time_text(number)) {
            Some(text) => write_string(&mut self.out, &text),
            None => write!(self.out, "{number}"),
        };
        Ok(())
    }

    /// `digits` prints the shortest form for the number's own width.
    fn real(&mut self, number: f64, digits: &dyn std::fmt::Debug) {
        let _ = match number {
            f64::INFINITY => write_string(&mut self.out, "Infinity"),
            f64::NEG_INFINITY => write_string(&mut self.out, "-Infinity"),
            _ if number.is_nan() => write_string(&mut self.out, "NaN"),
            _ => write!(self.out, "{digits:?}"),
        };
    }

    fn binary(&mut self, length: usize, logical: Option<Logical>) -> Result<(), DataError> {
        let bytes = self.take(length)?;
        let _ = match (logical, uuid::Uuid::from_slice(bytes)) {
            (Some(Logical::Decimal { .. }), _) if length > MAX_DECIMAL_BYTES => {
                return Err(DataError(format!("a decimal has more than {MAX_DECIMAL_BYTES} bytes")));
            }
            (Some(Logical::Decimal { scale, .. }), _) => self.out.write_str(&decimal_text(bytes, scale)),
            (Some(Logical::Uuid), Ok(uuid)) => write!(self.out, "\"{uuid}\""),
            _ => write!(self.out, "\"{}\"", STANDARD.encode(bytes)),
        };
        Ok(())
    }

    fn string(&mut self) -> Result<(), DataError> {
        let length = self.length()?;
        let text = str::from_utf8(self.take(length)?).map_err(|_| DataError::new("a string is not UTF-8"))?;
        let _ = write_string(&mut self.out, text);
        Ok(())
    }

    fn blocks(
        &mut self,
        brackets: [char; 2],
        mut item: impl FnMut(&mut Self) -> Result<(), DataError>,
    ) -> Result<(), DataError> {
        self.out.push(brackets[0]);
        let mut separator = "";
        loop {
            let count = self.long()?;
            if count == 0 {
                self.out.push(brackets[1]);
                return Ok(());
            }

            // A negative count precedes the size of the block.
            if count < 0 {
                self.length()?;
            }
            for _ in 0..count.unsigned_abs() {
                self.out.push_str(std::mem::replace(&mut separator, ","));
                item(self)?;
            }
        }
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], DataError> {
        self.rest.split_off(..length).ok_or_else(|| DataError::new("the value ends early"))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DataError> {
        let mut bytes = [0; N];
        bytes.copy_from_slice(self.take(N)?);
        Ok(bytes)
    }

    fn long(&mut self) -> Result<i64, DataError> {
        let raw =
            prost::encoding::decode_varint(&mut self.rest).map_err(|_| DataError::new("a number is malformed"))?;
        Ok((raw >> 1).cast_signed() ^ -(raw & 1).cast_signed())
    }

    fn length(&mut self) -> Result<usize, DataError> {
        usize::try_from(self.long()?).map_err(|_| DataError::new("a length or index is negative"))
    }
}
