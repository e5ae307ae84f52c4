//! JSON that keeps the order of its members and the digits of its numbers.

use std::fmt::{self, Write};

use indexmap::IndexMap;
use jsonc_parser::ast::Value;
use jsonc_parser::{CollectOptions, ParseOptions, parse_to_ast};

use crate::error::{DataError, excerpt};
use crate::limits::MAX_JSON_DEPTH;

/// Deeper levels get no further indentation, so that the output stays proportional to the input.
const MAX_INDENT_LEVELS: usize = 12;

/// Plain JSON, with the comments that Avro's parser allows.
const SYNTAX: ParseOptions = ParseOptions {
    allow_comments: true,
    allow_loose_object_property_names: false,
    allow_trailing_commas: false,
    allow_missing_commas: false,
    allow_single_quoted_strings: false,
    allow_hexadecimal_numbers: false,
    allow_unary_plus_numbers: false,
    allow_bare_decimal_point_numbers: false,
    allow_non_finite_numbers: false,
    allow_extended_string_escapes: false,
};

pub(crate) type Members = IndexMap<String, Json>;

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Json {
    Null,
    Bool(bool),
    Number(String),
    Text(String),
    Array(Vec<Json>),
    Object(Box<Members>),
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum JsonError {
    #[error("invalid JSON: {0}")]
    Syntax(#[from] jsonc_parser::errors::ParseError),
    #[error("the text is empty")]
    Empty,
    #[error("the JSON has more than {MAX_JSON_DEPTH} levels of nesting")]
    TooDeep,
    #[error("{0}: the member is repeated")]
    Repeated(String),
}

#[derive(Clone, Copy, PartialEq)]
enum Repeats {
    KeepLast,
    Refuse,
}

impl Json {
    /// Of repeated members, the last value stays at the first position.
    pub fn parse(text: &str) -> Result<Json, JsonError> {
        Json::parse_with(text, Repeats::KeepLast)
    }

    /// For a record, which must not lose a value.
    pub fn parse_data(text: &str) -> Result<Json, DataError> {
        Json::parse_with(text, Repeats::Refuse).map_err(DataError::new)
    }

    fn parse_with(text: &str, repeats: Repeats) -> Result<Json, JsonError> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let parsed = parse_to_ast(text, &CollectOptions::default(), &SYNTAX)?;
        Json::convert(parsed.value.ok_or(JsonError::Empty)?, 0, repeats)
    }

    fn convert(value: Value<'_>, depth: usize, repeats: Repeats) -> Result<Json, JsonError> {
        if depth > MAX_JSON_DEPTH {
            return Err(JsonError::TooDeep);
        }

        Ok(match value {
            Value::NullKeyword(_) => Json::Null,
            Value::BooleanLit(literal) => Json::Bool(literal.value),
            Value::NumberLit(literal) => Json::Number(literal.value.to_owned()),
            Value::StringLit(literal) => Json::Text(literal.value.into_owned()),
            Value::Array(array) => {
                let mut items = Vec::with_capacity(array.elements.len());
                for item in array.elements {
                    items.push(Json::convert(item, depth + 1, repeats)?);
                }
                Json::Array(items)
            }
            Value::Object(object) => {
                let mut members = Members::with_capacity(object.properties.len());
                for member in object.properties {
                    if repeats == Repeats::Refuse && members.contains_key(member.name.as_str()) {
                        return Err(JsonError::Repeated(excerpt(member.name.as_str())));
                    }
                    members.insert(member.name.into_string(), Json::convert(member.value, depth + 1, repeats)?);
                }
                Json::object(members)
            }
        })
    }

    pub fn object(members: Members) -> Json {
        Json::Object(Box::new(members))
    }

    pub fn text(text: &str) -> Json {
        Json::Text(text.to_owned())
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Json::Text(text) = self { Some(text) } else { None }
    }

    pub fn as_object(&self) -> Option<&Members> {
        if let Json::Object(members) = self { Some(members) } else { None }
    }

    pub fn as_array(&self) -> Option<&[Json]> {
        if let Json::Array(items) = self { Some(items) } else { None }
    }

    /// `None` also for a number that `T` cannot hold.
    pub fn as_number<T: std::str::FromStr>(&self) -> Option<T> {
        if let Json::Number(digits) = self { digits.parse().ok() } else { None }
    }

    pub fn get(&self, name: &str) -> Option<&Json> {
        self.as_object()?.get(name)
    }

    pub fn mismatch(&self, expected: &str) -> DataError {
        let found = match self {
            Json::Array(_) => "an array".to_owned(),
            Json::Object(_) => "an object".to_owned(),
            Json::Text(text) => format!("{:?}", excerpt(text)),
            Json::Number(digits) if matches!(expected, "float" | "double") => {
                format!("{}, which it would round", excerpt(digits))
            }
            Json::Number(digits) => excerpt(digits),
            Json::Null | Json::Bool(_) => self.to_string(),
        };
        DataError(format!("expected {}, found {found}", excerpt(expected)))
    }

    /// With the members of all objects sorted by name.
    pub fn sorted(&self) -> Json {
        match self {
            Json::Array(items) => Json::Array(items.iter().map(Json::sorted).collect()),
            Json::Object(members) => Json::object(sorted(members)),
            scalar => scalar.clone(),
        }
    }

    /// A number beyond the range of a double becomes null.
    pub fn to_value(&self) -> serde_json::Value {
        match self {
            Json::Null => serde_json::Value::Null,
            Json::Bool(value) => (*value).into(),
            Json::Number(digits) => digits.parse().map_or(serde_json::Value::Null, serde_json::Value::Number),
            Json::Text(text) => text.as_str().into(),
            Json::Array(items) => items.iter().map(Json::to_value).collect(),
            Json::Object(members) => members.iter().map(|(name, value)| (name.clone(), value.to_value())).collect(),
        }
    }
}

pub(crate) fn sorted(members: &Members) -> Members {
    let mut members: Members = members.iter().map(|(name, value)| (name.clone(), value.sorted())).collect();
    members.sort_keys();
    members
}

/// Without white space.
impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Json::Null => f.write_str("null"),
            Json::Bool(value) => write!(f, "{value}"),
            Json::Number(digits) => f.write_str(digits),
            Json::Text(text) => write_string(f, text),
            Json::Array(items) => {
                f.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", if index == 0 { "" } else { "," })?;
                }
                f.write_char(']')
            }
            Json::Object(members) => {
                f.write_char('{')?;
                for (index, (name, value)) in members.iter().enumerate() {
                    f.write_str(if index == 0 { "" } else { "," })?;
                    write_string(f, name)?;
                    write!(f, ":{value}")?;
                }
                f.write_char('}')
            }
        }
    }
}

/// Escapes as Jackson does, because a schema's GUID is a digest of its text.
pub(crate) fn write_string(out: &mut impl Write, text: &str) -> fmt::Result {
    out.write_char('"')?;
    let mut rest = text;
    while let Some(at) = rest.bytes().position(|byte| byte < b' ' || byte == b'"' || byte == b'\\') {
        out.write_str(&rest[..at])?;
        match rest.as_bytes()[at] {
            b'"' => out.write_str("\\\""),
            b'\\' => out.write_str("\\\\"),
            b'\n' => out.write_str("\\n"),
            b'\r' => out.write_str("\\r"),
            b'\t' => out.write_str("\\t"),
            0x08 => out.write_str("\\b"),
            0x0c => out.write_str("\\f"),
            control => write!(out, "\\u{control:04X}"),
        }?;
        rest = &rest[at + 1..];
    }
    out.write_str(rest)?;
    out.write_char('"')
}

/// Gives each member and item a line, and changes nothing else. `json` must be valid.
pub fn indent(json: &str) -> String {
    let mut out = String::new();
    let mut depth = 0_usize;
    let mut in_string = false;
    let mut is_escaped = false;
    let mut just_opened = false;
    let new_line = |out: &mut String, depth: usize| {
        out.push('\n');
        out.extend(std::iter::repeat_n("  ", depth.min(MAX_INDENT_LEVELS)));
    };

    for character in json.chars() {
        if in_string {
            in_string = is_escaped || character != '"';
            is_escaped = !is_escaped && character == '\\';
            out.push(character);
            continue;
        }

        if character.is_ascii_whitespace() {
            continue;
        }

        let closes = matches!(character, '}' | ']');
        depth = depth.saturating_sub(closes.into());
        if closes != just_opened {
            new_line(&mut out, depth);
        }
        out.push(character);
        just_opened = matches!(character, '{' | '[');
        depth += usize::from(just_opened);
        match character {
            ',' => new_line(&mut out, depth),
            ':' => out.push(' '),
            _ => in_string = character == '"',
        }
    }

    out
}
