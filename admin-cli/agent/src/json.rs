//! JSON values that keep the order of their keys, written as the Kinesis Agent writes them.

use std::borrow::Cow;

use jsonc_parser::{CollectOptions, ParseOptions, ast, parse_to_ast};

#[derive(Debug, Clone, PartialEq)]
pub enum Json<'a> {
    Null,
    /// A number or a boolean, as it was written.
    Literal(String),
    Text(Cow<'a, str>),
    Array(Vec<Json<'a>>),
    Object(Vec<(String, Json<'a>)>),
}

impl Json<'static> {
    /// Accepts comments and trailing commas.
    pub fn parse(text: &str) -> Result<Json<'static>, String> {
        // These could not be copied into a record as they are written.
        let options = ParseOptions {
            allow_hexadecimal_numbers: false,
            allow_unary_plus_numbers: false,
            allow_bare_decimal_point_numbers: false,
            allow_non_finite_numbers: false,
            ..ParseOptions::default()
        };
        let parsed = parse_to_ast(text, &CollectOptions::default(), &options).map_err(|error| error.to_string())?;
        parsed.value.map(Json::from_ast).ok_or_else(|| "the file is empty".to_owned())
    }

    fn from_ast(value: ast::Value<'_>) -> Json<'static> {
        let entry = |entry: ast::ObjectProp<'_>| (entry.name.into_string(), Json::from_ast(entry.value));
        match value {
            ast::Value::NullKeyword(_) => Json::Null,
            ast::Value::NumberLit(number) => Json::Literal(number.value.to_owned()),
            ast::Value::BooleanLit(flag) => Json::Literal(flag.value.to_string()),
            ast::Value::StringLit(text) => Json::Text(text.value.into_owned().into()),
            ast::Value::Array(array) => Json::Array(array.elements.into_iter().map(Json::from_ast).collect()),
            ast::Value::Object(object) => Json::Object(object.properties.into_iter().map(entry).collect()),
        }
    }
}

/// `jsonFormat`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Compact,
    /// Jackson's default pretty printer.
    Pretty,
}

impl Format {
    /// An object with these entries, and a line end.
    pub fn record<'a>(self, entries: impl Iterator<Item = (&'a str, &'a Json<'a>)>, size_hint: usize) -> Vec<u8> {
        let mut out = Vec::with_capacity(size_hint);
        self.object(entries, 0, &mut out);
        out.push(b'\n');
        out
    }

    fn object<'a>(self, entries: impl Iterator<Item = (&'a str, &'a Json<'a>)>, depth: usize, out: &mut Vec<u8>) {
        out.push(b'{');
        let mut empty = true;
        for (key, value) in entries {
            if !std::mem::take(&mut empty) {
                out.push(b',');
            }
            self.new_line(depth + 1, out);
            quote(key, out);
            out.extend(self.either(":", " : "));
            self.value(value, depth + 1, out);
        }

        if empty {
            out.extend(self.either("", " "));
        } else {
            self.new_line(depth, out);
        }
        out.push(b'}');
    }

    fn value(self, value: &Json<'_>, depth: usize, out: &mut Vec<u8>) {
        match value {
            Json::Null => out.extend(b"null"),
            Json::Literal(literal) => out.extend(literal.as_bytes()),
            Json::Text(text) => quote(text, out),
            Json::Object(entries) => self.object(entries.iter().map(|(key, value)| (key.as_str(), value)), depth, out),
            Json::Array(items) => {
                out.push(b'[');
                for (index, item) in items.iter().enumerate() {
                    out.extend(if index == 0 { self.either("", " ") } else { self.either(",", ", ") });
                    self.value(item, depth, out);
                }
                out.extend(self.either("]", " ]"));
            }
        }
    }

    fn new_line(self, depth: usize, out: &mut Vec<u8>) {
        if self == Format::Pretty {
            out.push(b'\n');
            out.resize(out.len() + 2 * depth, b' ');
        }
    }

    fn either(self, compact: &'static str, pretty: &'static str) -> &'static [u8] {
        if self == Format::Pretty { pretty } else { compact }.as_bytes()
    }
}

fn quote(text: &str, out: &mut Vec<u8>) {
    // Writing a string to a vector cannot fail.
    let _ = serde_json::to_writer(out, text);
}
