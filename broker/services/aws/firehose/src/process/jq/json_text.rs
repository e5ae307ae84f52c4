//! Converts values from and to JSON text, with jq 1.6's notation of numbers.

use std::fmt::{self, Display, Formatter, Write};
use std::rc::Rc;

use jaq_core::Error;
use jaq_json::Val;

use super::value::{Outcome, Value};
use crate::json;

/// A number that needs more zeros after its digits gets an exponent, and so does one below 10⁻⁴.
const MAX_TRAILING_ZEROS: i32 = 15;
const MIN_PLAIN_EXPONENT: i32 = -4;
/// An error message quotes a value of up to 14 bytes, or else its first 11.
const MAX_QUOTED_BYTES: usize = 14;
const ELLIPSIS: &str = "...";

impl From<&Val> for Value {
    fn from(value: &Val) -> Value {
        match value {
            Val::Null => Value::Null,
            Val::Bool(value) => Value::Bool(*value),
            Val::Num(number) => Value::Number(number.to_string().parse().unwrap_or(f64::NAN)),
            Val::TStr(_) | Val::BStr(_) => json::text(value).into(),
            Val::Arr(elements) => elements.iter().map(Value::from).collect(),
            Val::Obj(members) => {
                let members = members.iter().map(|(name, value)| (Rc::new(json::text(name)), value.into()));
                Value::Object(Rc::new(members.collect()))
            }
        }
    }
}

impl Value {
    /// Parses one document. As in jq, a number that stands alone may have the forms of C's `strtod`.
    pub fn parse(text: &str) -> Outcome {
        let trimmed = text.trim_matches([' ', '\t', '\r', '\n']);
        if let Ok(number) = trimmed.parse()
            && !trimmed.starts_with('n')
        {
            return Ok(Value::Number(number));
        }

        let mut documents = json::documents(text.as_bytes());
        match (documents.next(), documents.next()) {
            (Some(document), None) => Ok(Value::from(&document.and_then(json::value).map_err(Error::str)?)),
            _ => Err(Value::from(text).error("is not one JSON document")),
        }
    }

    /// A string's content, or the JSON text of any other value.
    pub fn text(&self) -> String {
        if let Value::String(text) = self { text.to_string() } else { self.to_string() }
    }

    /// The kind and the start of the value, for an error message.
    pub fn summary(&self) -> String {
        let mut text = self.to_string();
        if text.len() > MAX_QUOTED_BYTES {
            text.truncate(text.floor_char_boundary(MAX_QUOTED_BYTES - ELLIPSIS.len()));
            text.push_str(ELLIPSIS);
        }
        format!("{} ({text})", self.kind())
    }
}

impl Display for Value {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let separator = |index: usize| if index == 0 { "" } else { "," };
        match self {
            Value::Null => f.write_str("null"),
            Value::Bool(value) => value.fmt(f),
            Value::Number(number) => write_number(f, *number),
            Value::String(text) => write_string(f, text),
            Value::Array(elements) => {
                f.write_char('[')?;
                for (index, element) in elements.iter().enumerate() {
                    write!(f, "{}{element}", separator(index))?;
                }
                f.write_char(']')
            }
            Value::Object(members) => {
                f.write_char('{')?;
                for (index, (name, value)) in members.iter().enumerate() {
                    f.write_str(separator(index))?;
                    write_string(f, name)?;
                    write!(f, ":{value}")?;
                }
                f.write_char('}')
            }
        }
    }
}

fn write_string(f: &mut Formatter<'_>, text: &str) -> fmt::Result {
    let quoted = serde_json::to_string(text).map_err(|_| fmt::Error)?;
    f.write_str(&quoted.replace('\u{7f}', "\\u007f"))
}

fn write_number(f: &mut Formatter<'_>, number: f64) -> fmt::Result {
    if number.is_nan() {
        return f.write_str("null");
    }

    let number = number.clamp(f64::MIN, f64::MAX);
    let scientific = format!("{number:e}");
    let (mantissa, exponent) = scientific.split_once('e').ok_or(fmt::Error)?;
    let exponent: i32 = exponent.parse().map_err(|_| fmt::Error)?;
    let digits = mantissa.bytes().filter(u8::is_ascii_digit).count() as i32;

    // Halfway between two shortest texts jq takes the even one, as Rust does only with a precision.
    let is_exact = |text: &String| text.parse() == Ok(number);
    if (MIN_PLAIN_EXPONENT..digits + MAX_TRAILING_ZEROS).contains(&exponent) {
        let even = usize::try_from(digits - 1 - exponent).ok().map(|decimals| format!("{number:.decimals$}"));
        return f.write_str(&even.filter(is_exact).unwrap_or_else(|| number.to_string()));
    }

    let even = Some(format!("{number:.0$e}", digits as usize - 1)).filter(is_exact);
    let mantissa = even.as_deref().and_then(|text| text.split('e').next()).unwrap_or(mantissa);
    write!(f, "{mantissa}e{exponent:+03}")
}
