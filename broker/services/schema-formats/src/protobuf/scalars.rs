//! Encodes a JSON value as a Protobuf scalar, exactly or not at all.

use std::str::FromStr;

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use millrace_records::record::put_varlong;
use prost::encoding::encode_varint;
use prost_reflect::{EnumDescriptor, Kind};

use crate::json::Json;
use crate::numbers::{holds, whole_digits};

pub(super) const NULL_VALUE: &str = "google.protobuf.NullValue";
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Without the field's key. The bytes of a default value are all zero.
pub(super) fn encode(kind: &Kind, json: &Json, out: &mut Vec<u8>) -> Option<()> {
    match (kind, json) {
        (Kind::Bool, Json::Bool(value)) => out.push(u8::from(*value)),
        (Kind::String, Json::Text(text)) => delimited(text.as_bytes(), out),
        (Kind::Bytes, Json::Text(text)) => {
            delimited(&BASE64.decode(text.replace('-', "+").replace('_', "/")).ok()?, out)
        }
        (Kind::Float, _) => out.extend(real::<f32>(json)?.to_le_bytes()),
        (Kind::Double, _) => out.extend(real::<f64>(json)?.to_le_bytes()),
        (Kind::Enum(kind), _) => encode_varint(i64::from(enum_number(kind, json)?).cast_unsigned(), out),
        (Kind::Int32, _) => encode_varint(i64::from(integer::<i32>(json)?).cast_unsigned(), out),
        (Kind::Int64, _) => encode_varint(integer::<i64>(json)?.cast_unsigned(), out),
        (Kind::Uint32, _) => encode_varint(integer::<u32>(json)?.into(), out),
        (Kind::Uint64, _) => encode_varint(integer(json)?, out),
        (Kind::Sint32, _) => put_varlong(out, integer::<i32>(json)?.into()),
        (Kind::Sint64, _) => put_varlong(out, integer(json)?),
        (Kind::Fixed32, _) => out.extend(integer::<u32>(json)?.to_le_bytes()),
        (Kind::Fixed64, _) => out.extend(integer::<u64>(json)?.to_le_bytes()),
        (Kind::Sfixed32, _) => out.extend(integer::<i32>(json)?.to_le_bytes()),
        (Kind::Sfixed64, _) => out.extend(integer::<i64>(json)?.to_le_bytes()),
        (Kind::Bool | Kind::String | Kind::Bytes | Kind::Message(_), _) => return None,
    }
    Some(())
}

pub(super) fn delimited(bytes: &[u8], out: &mut Vec<u8>) {
    encode_varint(bytes.len() as u64, out);
    out.extend(bytes);
}

pub(super) fn integer<T: FromStr>(json: &Json) -> Option<T> {
    let (Json::Number(digits) | Json::Text(digits)) = json else { return None };
    digits.parse().ok().or_else(|| whole_digits(digits)?.parse().ok())
}

fn real<T: FromStr + Into<f64> + std::fmt::Display + Copy>(json: &Json) -> Option<T> {
    let (Json::Number(digits) | Json::Text(digits)) = json else { return None };
    digits.parse().ok().filter(|parsed| holds(digits, *parsed))
}

pub(super) fn enum_number(kind: &EnumDescriptor, json: &Json) -> Option<i32> {
    match json {
        Json::Null => (kind.full_name() == NULL_VALUE).then_some(0),
        Json::Text(name) => Some(kind.get_value_by_name(name)?.number()),
        _ => integer(json),
    }
}
