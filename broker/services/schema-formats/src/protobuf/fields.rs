//! Reads one level of a message without copying it. A parsed tree of small messages would take 200 times their size.

use std::collections::HashMap;

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{Kind, MessageDescriptor, Value};

use crate::error::DataError;

/// One occurrence of a field.
#[derive(Clone, Copy)]
pub(super) struct Raw<'a> {
    pub number: u32,
    pub wire_type: WireType,
    /// Without a length, and without the end of a group.
    pub bytes: &'a [u8],
}

/// Sorted by number, and otherwise in their order.
pub(super) struct Fields<'a>(pub Vec<Raw<'a>>);

impl<'a> Fields<'a> {
    /// Several `parts` merge into one message. Of a oneof, only the member that was set last stays.
    pub fn parse(kind: &MessageDescriptor, parts: &[Raw<'a>]) -> Result<Fields<'a>, DataError> {
        let mut all = Vec::new();
        for part in parts {
            let mut rest = part.expect(&[WireType::LengthDelimited, WireType::StartGroup])?;
            while !rest.is_empty() {
                let (number, wire_type) = decode_key(&mut rest).map_err(DataError::new)?;
                all.push(Raw::take(number, wire_type, &mut rest)?);
            }
        }

        if kind.oneofs().len() > 0 {
            drop_replaced_members(kind, &mut all);
        }
        all.sort_by_key(|raw| raw.number);
        Ok(Fields(all))
    }

    pub fn get(&self, number: u32) -> &[Raw<'a>] {
        let from = &self.0[self.0.partition_point(|raw| raw.number < number)..];
        &from[..from.partition_point(|raw| raw.number == number)]
    }

    /// The occurrences of each number that is no field of `kind`.
    pub fn undeclared(&self, kind: &MessageDescriptor) -> impl Iterator<Item = &[Raw<'a>]> {
        self.0.chunk_by(|a, b| a.number == b.number).filter(|raws| kind.get_field(raws[0].number).is_none())
    }
}

fn drop_replaced_members(kind: &MessageDescriptor, all: &mut Vec<Raw<'_>>) {
    // By oneof: the member that stays, or `None` once another one precedes it.
    let mut kept = HashMap::new();

    all.reverse();
    all.retain(|raw| {
        let oneof = kind.get_field(raw.number).and_then(|field| field.field_descriptor_proto().oneof_index);
        oneof.is_none_or(|oneof| {
            let member = kept.entry(oneof).or_insert(Some(raw.number));
            member.take_if(|number| *number != raw.number);
            member.is_some()
        })
    });
    all.reverse();
}

impl<'a> Raw<'a> {
    pub fn message(bytes: &'a [u8]) -> Raw<'a> {
        Raw { number: 0, wire_type: WireType::LengthDelimited, bytes }
    }

    /// Takes the value at the start of `rest`.
    pub fn take(number: u32, wire_type: WireType, rest: &mut &'a [u8]) -> Result<Raw<'a>, DataError> {
        let bytes = match wire_type {
            WireType::StartGroup => take_group(number, rest),
            _ => take_value(number, wire_type, rest),
        };
        Ok(Raw { number, wire_type, bytes: bytes.map_err(DataError::new)? })
    }

    pub fn expect(self, wire_types: &[WireType]) -> Result<&'a [u8], DataError> {
        if wire_types.contains(&self.wire_type) {
            return Ok(self.bytes);
        }
        Err(DataError(format!("field {} has the wrong wire type {:?}", self.number, self.wire_type)))
    }

    /// Of a kind other than a message.
    pub fn scalar(self, kind: &Kind) -> Result<Value, DataError> {
        let mut bytes = self.expect(&[wire_type_of(kind)])?;
        let bits = match self.wire_type {
            WireType::Varint => decode_varint(&mut bytes).map_err(DataError::new)?,
            WireType::LengthDelimited => 0,
            _ => bytes.iter().rfold(0, |bits, byte| bits << 8 | u64::from(*byte)),
        };
        let low = bits as u32;

        Ok(match kind {
            Kind::Bool => Value::Bool(bits != 0),
            Kind::Int32 | Kind::Sfixed32 => Value::I32(low.cast_signed()),
            Kind::Int64 | Kind::Sfixed64 => Value::I64(bits.cast_signed()),
            Kind::Uint32 | Kind::Fixed32 => Value::U32(low),
            Kind::Uint64 | Kind::Fixed64 => Value::U64(bits),
            Kind::Sint32 => Value::I32((low >> 1).cast_signed() ^ -(low & 1).cast_signed()),
            Kind::Sint64 => Value::I64((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed()),
            Kind::Float => Value::F32(f32::from_bits(low)),
            Kind::Double => Value::F64(f64::from_bits(bits)),
            Kind::Enum(_) => Value::EnumNumber(low.cast_signed()),
            Kind::String => {
                Value::String(str::from_utf8(bytes).map_err(|_| DataError::new("a string is not UTF-8"))?.to_owned())
            }
            Kind::Bytes | Kind::Message(_) => Value::Bytes(bytes.to_vec().into()),
        })
    }
}

fn take_value<'a>(number: u32, wire_type: WireType, rest: &mut &'a [u8]) -> Result<&'a [u8], prost::DecodeError> {
    let mut value = *rest;
    skip_field(wire_type, number, rest, DecodeContext::default())?;

    if wire_type == WireType::LengthDelimited {
        decode_varint(&mut value)?;
    }
    Ok(&value[..value.len() - rest.len()])
}

fn take_group<'a>(number: u32, rest: &mut &'a [u8]) -> Result<&'a [u8], prost::DecodeError> {
    let body = *rest;
    loop {
        let length = body.len() - rest.len();
        match decode_key(rest)? {
            (inner, WireType::EndGroup) if inner == number => return Ok(&body[..length]),
            (inner, wire_type) => skip_field(wire_type, inner, rest, DecodeContext::default())?,
        }
    }
}

/// Of a value that is not packed.
pub(super) fn wire_type_of(kind: &Kind) -> WireType {
    match kind {
        Kind::Float | Kind::Fixed32 | Kind::Sfixed32 => WireType::ThirtyTwoBit,
        Kind::Double | Kind::Fixed64 | Kind::Sfixed64 => WireType::SixtyFourBit,
        Kind::String | Kind::Bytes | Kind::Message(_) => WireType::LengthDelimited,
        _ => WireType::Varint,
    }
}
