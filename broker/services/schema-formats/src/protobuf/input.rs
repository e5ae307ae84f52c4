//! Refuses JSON that the library would round, and writes whole numbers so that it reads them exactly.

use prost_reflect::{Kind, MessageDescriptor};

use super::json::NOT_FINITE;
use super::wire::imported_type;
use crate::error::{DataError, excerpt};
use crate::json::Json;
use crate::numbers::{has_leap_second, holds, whole_digits};

const MAX_FRACTION_DIGITS: usize = 9;

/// It leaves unknown fields and wrong types to the library.
pub(super) fn make_exact(kind: &Kind, json: &mut Json) -> Result<(), DataError> {
    if let Json::Array(items) = json {
        return items.iter_mut().try_for_each(|item| make_exact(kind, item));
    }
    if let Kind::Message(message) = kind {
        return exact_message(message, json);
    }

    let (Json::Number(digits) | Json::Text(digits)) = json else { return Ok(()) };
    let is_exact = match kind {
        Kind::Float => digits.parse::<f32>().is_ok_and(|parsed| holds(digits, parsed)),
        Kind::Double => digits.parse::<f64>().is_ok_and(|parsed| holds(digits, parsed)),
        Kind::Bool | Kind::String | Kind::Bytes | Kind::Enum(_) | Kind::Message(_) => true,
        _ => whole_digits(digits.trim_start_matches('+')).map(|whole| *digits = whole).is_some(),
    };
    if is_exact { Ok(()) } else { Err(DataError(format!("expected {kind:?}, which cannot hold {}", excerpt(digits)))) }
}

fn exact_message(message: &MessageDescriptor, json: &mut Json) -> Result<(), DataError> {
    match (message.full_name().strip_prefix("google.protobuf."), json) {
        (Some("Struct" | "Value" | "ListValue"), json) => exact_untyped(json),
        (Some("Timestamp" | "Duration"), Json::Text(text)) => exact_time(text),
        (Some("Any"), json) => exact_any(message, json),
        (Some(_), json @ (Json::Number(_) | Json::Text(_))) => {
            message.get_field_by_name("value").map_or(Ok(()), |field| make_exact(&field.kind(), json))
        }
        (_, Json::Object(members)) => members.iter_mut().try_for_each(|(name, value)| {
            let Some(kind) = kind_of_member(message, name) else { return Ok(()) };
            make_exact(&kind, value).map_err(|error| error.within(excerpt(name)))
        }),
        _ => Ok(()),
    }
}

fn kind_of_member(message: &MessageDescriptor, name: &str) -> Option<Kind> {
    if message.is_map_entry() {
        return Some(message.map_entry_value_field().kind());
    }

    let field = message.get_field_by_json_name(name).or_else(|| message.get_field_by_name(name));
    field.map(|field| field.kind()).or_else(|| Some(message.get_extension_by_json_name(name)?.kind()))
}

fn exact_any(any: &MessageDescriptor, json: &mut Json) -> Result<(), DataError> {
    let name = json.get("@type").and_then(Json::as_str).and_then(|url| url.rsplit('/').next());
    let Some(packed) = name.and_then(|name| imported_type(any, name)) else { return Ok(()) };

    match json {
        Json::Object(members) if packed.package_name() == "google.protobuf" => {
            members.get_mut("value").map_or(Ok(()), |value| exact_message(&packed, value))
        }
        _ => exact_message(&packed, json),
    }
}

/// Every number of a `google.protobuf.Value` is a double.
fn exact_untyped(json: &mut Json) -> Result<(), DataError> {
    if matches!(json.get(NOT_FINITE).and_then(Json::as_str), Some("NaN" | "Infinity" | "-Infinity")) {
        return Err(DataError::new("the numbers of a google.protobuf.Value must be finite"));
    }

    match json {
        Json::Number(_) => make_exact(&Kind::Double, json),
        Json::Array(items) => items.iter_mut().try_for_each(exact_untyped),
        Json::Object(members) => members.values_mut().try_for_each(exact_untyped),
        Json::Null | Json::Bool(_) | Json::Text(_) => Ok(()),
    }
}

fn exact_time(text: &str) -> Result<(), DataError> {
    let fraction = text.split_once('.').map_or("", |(_, fraction)| fraction);
    let mut excess = fraction.bytes().take_while(u8::is_ascii_digit).skip(MAX_FRACTION_DIGITS);

    if has_leap_second(text) || excess.any(|digit| digit != b'0') {
        return Err(DataError(format!("expected whole nanoseconds and no leap second, found {}", excerpt(text))));
    }
    Ok(())
}
