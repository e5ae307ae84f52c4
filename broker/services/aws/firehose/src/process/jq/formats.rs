//! jq 1.6's `@` formats.

use base64::Engine;
use base64::alphabet::STANDARD as ALPHABET;
use base64::engine::GeneralPurpose;
use base64::engine::general_purpose::{NO_PAD, STANDARD};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::value::{Outcome, Value};

const URI_RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'!')
    .remove(b'~')
    .remove(b'*')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')');
const LENIENT_BASE64: GeneralPurpose = GeneralPurpose::new(&ALPHABET, NO_PAD.with_decode_allow_trailing_bits(true));

/// Applies the replacements in order. Every format that escapes also writes NUL as `\0`.
fn escape(text: &str, replacements: &[(char, &str)]) -> String {
    let escaped = replacements.iter().fold(text.to_owned(), |text, (from, to)| text.replace(*from, to));
    escaped.replace('\0', "\\0")
}

/// Joins scalars. `quote` writes a string, and `null` stands for null and NaN.
fn row(fields: &[Value], separator: &str, null: &str, quote: fn(&str) -> String) -> Outcome {
    let field = |value: &Value| match value {
        Value::Null => Ok(null.to_owned()),
        Value::Number(number) if number.is_nan() => Ok(null.to_owned()),
        Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
        Value::String(text) => Ok(quote(text)),
        Value::Array(_) | Value::Object(_) => Err(value.error("is not valid in a row")),
    };
    Ok(fields.iter().map(field).collect::<Outcome<Vec<_>>>()?.join(separator).into())
}

pub fn csv(value: &Value) -> Outcome {
    row(value.as_array()?, ",", "", |text| format!("\"{}\"", escape(text, &[('"', "\"\"")])))
}

pub fn tsv(value: &Value) -> Outcome {
    row(value.as_array()?, "\t", "", |text| {
        escape(text, &[('\\', "\\\\"), ('\t', "\\t"), ('\r', "\\r"), ('\n', "\\n")])
    })
}

pub fn shell(value: &Value) -> Outcome {
    let words = value.as_array().unwrap_or(std::slice::from_ref(value));
    row(words, " ", "null", |text| format!("'{}'", escape(text, &[('\'', "'\\''")])))
}

pub fn html(value: &Value) -> Value {
    escape(&value.text(), &[('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('\'', "&apos;"), ('"', "&quot;")]).into()
}

pub fn uri(value: &Value) -> Value {
    utf8_percent_encode(&value.text(), URI_RESERVED).to_string().into()
}

pub fn encode_base64(value: &Value) -> Value {
    STANDARD.encode(value.text()).into()
}

/// Ignores everything from the first `=` on.
pub fn decode_base64(value: &Value) -> Outcome {
    let text = value.text();
    let digits = text.split('=').next().unwrap_or_default();
    let bytes = LENIENT_BASE64.decode(digits).map_err(|_| value.error("is not valid base64 data"))?;
    Ok(String::from_utf8_lossy(&bytes).as_ref().into())
}
