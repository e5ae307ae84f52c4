//! The formats that need no schema: text, hex, and the numbers and UUIDs of Kafka's serializers.

use std::fmt::Write;

use crate::error::{DataError, excerpt};
use crate::numbers::holds;

const HEX_BYTES_PER_LINE: usize = 16;

/// How to read a key or a value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Format {
    /// The first that fits: a record of an internal topic, a schema, text, an integer of 4 or 8 bytes, hex.
    #[default]
    Auto,
    Schema,
    Text,
    Hex,
    Int16,
    Int32,
    Int64,
    Float,
    Double,
    /// 16 bytes.
    Uuid,
}

impl Format {
    pub const ALL: [Format; 10] = [
        Format::Auto,
        Format::Schema,
        Format::Text,
        Format::Hex,
        Format::Int16,
        Format::Int32,
        Format::Int64,
        Format::Float,
        Format::Double,
        Format::Uuid,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Format::Auto => "auto",
            Format::Schema => "schema",
            Format::Text => "text",
            Format::Hex => "hex",
            Format::Int16 => "int16",
            Format::Int32 => "int32",
            Format::Int64 => "int64",
            Format::Float => "float",
            Format::Double => "double",
            Format::Uuid => "uuid",
        }
    }

    pub fn named(name: &str) -> Option<Format> {
        Format::ALL.into_iter().find(|format| format.name() == name)
    }

    /// The text of a number or a UUID. `None` for the other formats.
    pub(crate) fn decode_fixed(self, bytes: &[u8]) -> Option<Result<String, DataError>> {
        let text = match self {
            Format::Int16 => bytes.try_into().map(|it| i16::from_be_bytes(it).to_string()),
            Format::Int32 => bytes.try_into().map(|it| i32::from_be_bytes(it).to_string()),
            Format::Int64 => bytes.try_into().map(|it| i64::from_be_bytes(it).to_string()),
            Format::Float => bytes.try_into().map(|it| format!("{:?}", f32::from_be_bytes(it))),
            Format::Double => bytes.try_into().map(|it| format!("{:?}", f64::from_be_bytes(it))),
            Format::Uuid => bytes.try_into().map(|it| uuid::Uuid::from_bytes(it).to_string()),
            Format::Auto | Format::Schema | Format::Text | Format::Hex => return None,
        };
        Some(text.map_err(|_| DataError(format!("{} byte(s) are no {}", bytes.len(), self.name()))))
    }

    /// The bytes that `text` stands for. `None` if it needs a schema, or is text itself.
    pub(crate) fn encode(self, text: &str) -> Option<Result<Vec<u8>, DataError>> {
        let trimmed = text.trim();
        let bytes = match self {
            Format::Hex => parse_hex(trimmed.strip_prefix("0x").unwrap_or(trimmed)),
            Format::Int16 => trimmed.parse().ok().map(|it| i16::to_be_bytes(it).to_vec()),
            Format::Int32 => trimmed.parse().ok().map(|it| i32::to_be_bytes(it).to_vec()),
            Format::Int64 => trimmed.parse().ok().map(|it| i64::to_be_bytes(it).to_vec()),
            Format::Float => {
                trimmed.parse().ok().filter(|it| holds(trimmed, *it)).map(|it| f32::to_be_bytes(it).to_vec())
            }
            Format::Double => {
                trimmed.parse().ok().filter(|it| holds(trimmed, *it)).map(|it| f64::to_be_bytes(it).to_vec())
            }
            Format::Uuid => uuid::Uuid::parse_str(trimmed).ok().map(|it| it.as_bytes().to_vec()),
            Format::Auto | Format::Schema | Format::Text => return None,
        };
        Some(bytes.ok_or_else(|| DataError(format!("{:?} is not {}", excerpt(text), self.name()))))
    }
}

/// Whether it has no control characters besides white space and those of a terminal's colours.
pub fn is_text(text: &str) -> bool {
    !text.contains(|one: char| one.is_control() && !matches!(one, '\t' | '\n' | '\r' | '\u{1b}'))
}

/// `0x` and two digits for each byte.
pub fn hex(bytes: &[u8]) -> String {
    let mut out = "0x".to_owned();
    for byte in bytes {
        let _ = write!(out, "{byte:02x}");
    }
    out
}

/// Lines with an offset, 16 bytes, and those of them that are printable ASCII.
pub fn hex_dump(bytes: &[u8]) -> String {
    let line = |(index, chunk): (usize, &[u8])| {
        let digits: Vec<_> = chunk.iter().map(|byte| format!("{byte:02x}")).collect();
        let ascii: String =
            chunk.iter().map(|it| if (b' '..=b'~').contains(it) { char::from(*it) } else { '.' }).collect();
        let width = 3 * HEX_BYTES_PER_LINE - 1;
        format!("{:06x}  {:width$}  |{ascii}|", index * HEX_BYTES_PER_LINE, digits.join(" "))
    };
    bytes.chunks(HEX_BYTES_PER_LINE).enumerate().map(line).collect::<Vec<_>>().join("\n")
}

/// Parses pairs of hex digits, and ignores white space.
pub fn parse_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.chars().filter(|one| !one.is_whitespace()).map(|one| one.to_digit(16).map(|digit| digit as u8));
    let digits: Vec<u8> = digits.collect::<Option<_>>()?;
    digits.chunks(2).map(|pair| Some((pair[0] << 4) | pair.get(1)?)).collect()
}
