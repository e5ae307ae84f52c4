//! Converts between DynamoDB's attribute values and the coordinator's.

use std::collections::{BTreeMap, BTreeSet};

use millrace_aws::{Blob, Error};
use millrace_aws_model::dynamodb::AttributeValue;
use millrace_leases::limits::MAX_DEPTH;
use millrace_leases::{EncodedItem, Item, NumberError, Projection, Value};
use serde::{Serialize, Serializer};

pub type Attributes = BTreeMap<String, AttributeValue>;

fn invalid(why: &str) -> Error {
    Error::validation(format!("One or more parameter values were invalid: {why}"))
}

pub fn item(attributes: Attributes) -> Result<Item, Error> {
    if attributes.contains_key("") {
        return Err(invalid("An attribute's name may not be empty"));
    }
    map(attributes, 0)
}

pub fn value(attribute: AttributeValue) -> Result<Value, Error> {
    nested(attribute, 0)
}

fn map(attributes: Attributes, depth: usize) -> Result<Item, Error> {
    attributes.into_iter().map(|(name, attribute)| Ok((name, nested(attribute, depth)?))).collect()
}

fn nested(attribute: AttributeValue, depth: usize) -> Result<Value, Error> {
    if depth >= MAX_DEPTH {
        return Err(Error::validation(format!("Nesting Levels have exceeded supported limits: {MAX_DEPTH}")));
    }

    let AttributeValue { s, n, b, ss, m, l, null, bool } = attribute;
    let number = |text: String| text.parse().map_err(|error: NumberError| Error::validation(error.to_string()));
    let list = |list: Vec<_>| list.into_iter().map(|member| nested(member, depth + 1)).collect::<Result<_, _>>();
    let given = [
        s.map(|text| Ok(Value::Text(text))),
        n.map(|text| number(text).map(Value::Number)),
        b.map(|blob| Ok(Value::Binary(blob.0))),
        ss.map(text_set),
        m.map(|members| map(members, depth + 1).map(Value::Map)),
        l.map(|members| list(members).map(Value::List)),
        null.map(|is_null| is_null.then_some(Value::Null).ok_or_else(|| invalid("NULL must have the value true"))),
        bool.map(|flag| Ok(Value::Bool(flag))),
    ];

    let mut given = given.into_iter().flatten();
    match (given.next(), given.next()) {
        (Some(value), None) => value,
        _ => Err(invalid("An AttributeValue must contain exactly one of the supported datatypes")),
    }
}

fn text_set(members: Vec<String>) -> Result<Value, Error> {
    let count = members.len();
    let set: BTreeSet<String> = members.into_iter().collect();
    if set.is_empty() || set.len() < count {
        return Err(invalid("A string set may not be empty, or contain duplicates"));
    }
    Ok(Value::TextSet(set))
}

pub fn decode(item: &EncodedItem) -> Result<Item, Error> {
    item.decode().map_err(|error| Error::internal(format!("A stored item has an {error}")))
}

pub fn attributes(item: Item) -> Attributes {
    item.into_iter().map(|(name, value)| (name, attribute(value))).collect()
}

pub fn projected(item: Item, projection: Option<&Projection>) -> Attributes {
    attributes(match projection {
        Some(projection) => projection.apply(item),
        None => item,
    })
}

/// It is decoded only while it is written. A decoded page can take hundreds of times its size.
pub struct LazyItem<'a> {
    pub item: &'a EncodedItem,
    pub projection: Option<&'a Projection>,
}

impl Serialize for LazyItem<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        projected(self.item.decode().map_err(serde::ser::Error::custom)?, self.projection).serialize(serializer)
    }
}

fn attribute(value: Value) -> AttributeValue {
    let mut attribute = AttributeValue::default();
    match value {
        Value::Text(text) => attribute.s = Some(text),
        Value::Number(number) => attribute.n = Some(number.to_string()),
        Value::Binary(bytes) => attribute.b = Some(Blob(bytes)),
        Value::Bool(flag) => attribute.bool = Some(flag),
        Value::Null => attribute.null = Some(true),
        Value::TextSet(set) => attribute.ss = Some(set.into_iter().collect()),
        Value::List(list) => attribute.l = Some(list.into_iter().map(self::attribute).collect()),
        Value::Map(map) => attribute.m = Some(attributes(map)),
    }
    attribute
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round_trip(json: &str) -> Result<String, &'static str> {
        let stored = value(serde_json::from_str(json).unwrap()).map_err(|error| error.code)?;
        Ok(serde_json::to_string(&attribute(stored)).unwrap())
    }

    fn with_depth(depth: usize) -> String {
        format!(r#"{}{{"S":"x"}}{}"#, r#"{"L":["#.repeat(depth - 1), "]}".repeat(depth - 1))
    }

    #[test]
    fn a_valid_value_returns_unchanged() {
        let values = [
            r#"{"S":""}"#,
            r#"{"N":"-9223372036854775808"}"#,
            r#"{"BOOL":false}"#,
            r#"{"SS":["a","b"]}"#,
            r#"{"M":{"a":{"L":[]},"b":{"NULL":true}}}"#,
            &with_depth(32),
        ];

        for json in values {
            assert_eq!(round_trip(json).as_deref(), Ok(json));
        }
    }

    #[test]
    fn an_invalid_value_is_refused() {
        let values = [
            "{}",
            r#"{"S":"1","N":"1"}"#,
            r#"{"N":"one"}"#,
            r#"{"NULL":false}"#,
            r#"{"SS":[]}"#,
            r#"{"M":{"a":{"SS":["a","a"]}}}"#,
            &with_depth(33),
        ];

        for json in values {
            assert_eq!(round_trip(json), Err("ValidationException"), "{json}");
        }
    }
}
