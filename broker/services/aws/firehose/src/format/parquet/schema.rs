//! Column types, and their notation in Hive and Glue.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

/// Limits of a schema. A record takes time proportional to the number of columns, even where it has no values.
pub const MAX_COLUMNS: usize = 2000;
const MAX_DEPTH: usize = 32;
const MAX_PRECISION: u8 = 38;
const SYMBOLS: [char; 6] = ['<', '>', '(', ')', ',', ':'];

/// Its JSON is part of a stored plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Type {
    /// Only while inferring: no value has been seen.
    Unknown,
    Boolean,
    /// With 8, 16, 32 or 64 bits.
    Integer(u8),
    Float,
    Double,
    /// Precision and scale.
    Decimal(u8, u8),
    String,
    Binary,
    Date,
    Timestamp,
    List(Box<Type>),
    /// Key and value.
    Map(Box<[Type; 2]>),
    Struct(Fields),
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<(String, Type)>", into = "Vec<(String, Type)>")]
pub struct Fields {
    pub list: Vec<(String, Type)>,
    positions: HashMap<String, usize>,
}

impl Fields {
    pub fn position(&self, name: &str) -> Option<usize> {
        self.positions.get(name).copied()
    }

    /// The position of the field, which is added if it is new.
    pub fn insert(&mut self, name: &str, kind: Type) -> usize {
        self.position(name).unwrap_or_else(|| {
            self.positions.insert(name.to_owned(), self.list.len());
            self.list.push((name.to_owned(), kind));
            self.list.len() - 1
        })
    }
}

/// Of fields with the same name, the first stays.
impl From<Vec<(String, Type)>> for Fields {
    fn from(list: Vec<(String, Type)>) -> Fields {
        let mut fields = Fields::default();
        for (name, kind) in list {
            fields.insert(&name, kind);
        }
        fields
    }
}

impl From<Fields> for Vec<(String, Type)> {
    fn from(fields: Fields) -> Vec<(String, Type)> {
        fields.list
    }
}

impl Type {
    /// Parses a type such as `array<struct<id:bigint,price:decimal(10,2)>>`.
    pub fn parse(text: &str) -> Result<Type, String> {
        let mut parser = Parser(text);
        let parsed = parser.any(0).filter(|_| parser.0.trim().is_empty());
        parsed.ok_or_else(|| format!("the column type {text:?} is invalid or not supported"))
    }

    /// The number of Parquet columns.
    pub fn columns(&self) -> usize {
        match self {
            Type::List(element) => element.columns(),
            Type::Map(entry) => entry.iter().map(Type::columns).sum(),
            Type::Struct(fields) => fields.list.iter().map(|(_, kind)| kind.columns()).sum(),
            _ => 1,
        }
    }
}

/// A field's name in Hive's notation. Earlier releases read a name that needs no backticks, or that has them.
pub fn quote(name: &str) -> String {
    let is_quoted = name.len() > 1 && name.starts_with('`') && name.ends_with('`');
    let is_plain = !name.contains(SYMBOLS) && !name.contains('`');
    if is_quoted || is_plain { name.to_owned() } else { format!("`{}`", name.replace('`', "``")) }
}

/// The remaining text.
struct Parser<'a>(&'a str);

impl<'a> Parser<'a> {
    fn word(&mut self) -> Option<&'a str> {
        let (word, rest) = self.0.split_at(self.0.find(SYMBOLS).unwrap_or(self.0.len()));
        self.0 = rest;
        Some(word.trim().trim_matches('`')).filter(|word| !word.is_empty())
    }

    /// In backticks, where two stand for one, or else all text before the colon, as Glue's crawlers write it.
    fn field_name(&mut self) -> Option<String> {
        if self.symbol('`').is_none() {
            let (name, rest) = self.0.split_at(self.0.find([':', '<', '>', ','])?);
            self.0 = rest;
            return Some(name.trim().to_owned()).filter(|name| !name.is_empty());
        }

        let mut name = String::new();
        loop {
            let (part, rest) = self.0.split_once('`')?;
            name.push_str(part);
            self.0 = rest;

            let Some(rest) = rest.strip_prefix('`') else { return Some(name).filter(|name| !name.is_empty()) };
            name.push('`');
            self.0 = rest;
        }
    }

    fn symbol(&mut self, symbol: char) -> Option<()> {
        self.0 = self.0.trim_start().strip_prefix(symbol)?;
        Some(())
    }

    /// The numbers in optional parentheses.
    fn arguments(&mut self) -> Option<Vec<u32>> {
        let mut numbers = Vec::new();
        if self.symbol('(').is_some() {
            while numbers.is_empty() || self.symbol(',').is_some() {
                numbers.push(self.word()?.parse().ok()?);
            }
            self.symbol(')')?;
        }
        Some(numbers)
    }

    fn any(&mut self, depth: usize) -> Option<Type> {
        let name = self.word().filter(|_| depth < MAX_DEPTH)?.to_ascii_lowercase();
        if self.symbol('<').is_some() {
            let nested = self.nested(&name, depth + 1)?;
            return self.symbol('>').map(|()| nested);
        }

        let decimal = |precision: u32, scale: u32| {
            let valid = (1..=u32::from(MAX_PRECISION)).contains(&precision) && scale <= precision;
            valid.then_some(Type::Decimal(precision as u8, scale as u8))
        };

        Some(match (name.as_str(), &self.arguments()?[..]) {
            ("boolean", []) => Type::Boolean,
            ("tinyint", []) => Type::Integer(8),
            ("smallint", []) => Type::Integer(16),
            ("int" | "integer", []) => Type::Integer(32),
            ("bigint", []) => Type::Integer(64),
            ("float", []) => Type::Float,
            ("double", []) => Type::Double,
            ("decimal", []) => decimal(10, 0)?,
            ("decimal", [precision]) => decimal(*precision, 0)?,
            ("decimal", [precision, scale]) => decimal(*precision, *scale)?,
            ("string", []) | ("char" | "varchar", [] | [_]) => Type::String,
            ("binary", []) => Type::Binary,
            ("date", []) => Type::Date,
            ("timestamp", []) => Type::Timestamp,
            _ => return None,
        })
    }

    fn nested(&mut self, name: &str, depth: usize) -> Option<Type> {
        match name {
            "array" => Some(Type::List(Box::new(self.any(depth)?))),
            "map" => {
                let key =
                    self.any(depth).filter(|key| !matches!(key, Type::List(_) | Type::Map(_) | Type::Struct(_)))?;
                self.symbol(',')?;
                Some(Type::Map(Box::new([key, self.any(depth)?])))
            }
            "struct" => {
                let mut fields = Fields::default();
                while fields.list.is_empty() || self.symbol(',').is_some() {
                    let name = self.field_name()?;
                    self.symbol(':')?;
                    fields.insert(&name, self.any(depth)?);
                }
                Some(Type::Struct(fields))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_types_parse_and_invalid_ones_do_not() {
        let parsed = Type::parse("ARRAY<struct<a: decimal(10, 2), `b c`:map<varchar(5),array<int>>>>").unwrap();
        assert_eq!(parsed.columns(), 3);
        let deep = "array<".repeat(100_000);
        for text in ["", "array<int", "int>", "struct<>", "decimal(39)", "map<array<int>,int>", "uniontype<int>", &deep]
        {
            assert!(Type::parse(text).is_err());
        }
    }
}
