//! Validates JSON against the members and bounds of AWS's service model, and fills in defaults.

use serde_json::{Map, Value};

#[derive(Debug, Clone, Copy)]
pub enum Shape {
    Bool,
    /// Inclusive bounds.
    Int(i64, i64),
    /// Seconds since 1970.
    Time,
    /// Inclusive bounds of the length in characters.
    Text(usize, usize),
    /// The maximum length, and a regular expression for the whole text.
    Pattern(usize, &'static str),
    Enum(&'static [&'static str]),
    /// The elements, and their maximum number.
    List(&'static Shape, usize),
    /// An object whose values are strings.
    TextMap,
    /// Groups of members, so that structures can share some.
    Struct(&'static [&'static [Member]]),
    /// Refused, for this reason.
    Unsupported(&'static str),
}

#[derive(Debug, Clone, Copy)]
enum Presence {
    Optional,
    Required,
    /// As JSON text.
    Default(&'static str),
}

#[derive(Debug, Clone, Copy)]
pub struct Member {
    name: &'static str,
    shape: Shape,
    presence: Presence,
}

pub const fn optional(name: &'static str, shape: Shape) -> Member {
    Member { name, shape, presence: Presence::Optional }
}

pub const fn required(name: &'static str, shape: Shape) -> Member {
    Member { name, shape, presence: Presence::Required }
}

pub const fn default(name: &'static str, shape: Shape, json: &'static str) -> Member {
    Member { name, shape, presence: Presence::Default(json) }
}

/// Why a configuration is refused. No message repeats a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Invalid {
    /// A bound of the service model: `ValidationException`.
    Constraint(String),
    /// `InvalidArgumentException`.
    Argument(String),
}

impl From<String> for Invalid {
    fn from(message: String) -> Invalid {
        Invalid::Argument(message)
    }
}

impl Shape {
    /// Returns `value` with defaults and without unknown members. `path` names it in errors.
    pub fn normalize(&self, value: &Value, path: &str) -> Result<Value, Invalid> {
        let length = value.as_str().map(|text| text.chars().count());
        let (valid, expected) = match *self {
            Shape::Bool => (value.is_boolean(), "true or false".to_owned()),
            Shape::Int(min, max) => {
                (value.as_i64().is_some_and(|n| (min..=max).contains(&n)), format!("an integer from {min} to {max}"))
            }
            Shape::Time => (value.as_f64().is_some_and(|time| time >= 0.0), "a time after 1970".to_owned()),
            Shape::Text(min, max) => {
                (length.is_some_and(|n| (min..=max).contains(&n)), format!("a string of {min} to {max} characters"))
            }
            Shape::Pattern(max, pattern) => {
                let matches = |text| regex::Regex::new(&format!("^(?:{pattern})$")).is_ok_and(|r| r.is_match(text));
                let valid = length.is_some_and(|n| n <= max) && value.as_str().is_some_and(matches);
                (valid, format!("a string of at most {max} characters that matches {pattern}"))
            }
            Shape::Enum(names) => {
                (value.as_str().is_some_and(|name| names.contains(&name)), format!("one of {}", names.join(", ")))
            }
            Shape::List(element, max) => match value.as_array().filter(|list| list.len() <= max) {
                Some(list) => {
                    let normalize = |(index, item)| element.normalize(item, &format!("{path}[{index}]"));
                    return list.iter().enumerate().map(normalize).collect();
                }
                None => (false, format!("a list of at most {max} elements")),
            },
            Shape::TextMap => {
                (value.as_object().is_some_and(|map| map.values().all(Value::is_string)), "a map of strings".to_owned())
            }
            Shape::Struct(groups) if value.is_object() => return normalize_members(groups, value, path),
            Shape::Struct(_) => (false, "an object".to_owned()),
            Shape::Unsupported(reason) => return Err(Invalid::Argument(format!("{path} is not supported: {reason}"))),
        };

        if valid { Ok(value.clone()) } else { Err(Invalid::Constraint(format!("{path} must be {expected}"))) }
    }
}

fn normalize_members(groups: &[&[Member]], value: &Value, path: &str) -> Result<Value, Invalid> {
    let mut members = Map::new();
    for Member { name, shape, presence } in groups.iter().copied().flatten() {
        let path = if path.is_empty() { (*name).to_owned() } else { format!("{path}.{name}") };
        let normalized = match (&value[*name], presence) {
            (Value::Null, Presence::Optional) => continue,
            (Value::Null, Presence::Required) => return Err(Invalid::Constraint(format!("{path} is required"))),
            (Value::Null, Presence::Default(json)) => shape.normalize(&json.parse().unwrap_or_default(), &path)?,
            (given, _) => shape.normalize(given, &path)?,
        };
        members.insert((*name).to_owned(), normalized);
    }

    Ok(members.into())
}

/// Reads members of normalized JSON, in which a member has its declared type or is absent.
pub trait Members {
    /// Empty if absent.
    fn text(&self, name: &str) -> &str;
    /// 0 if absent.
    fn number(&self, name: &str) -> u64;
    /// Empty if absent.
    fn list(&self, name: &str) -> &[Value];
}

impl Members for Value {
    fn text(&self, name: &str) -> &str {
        self[name].as_str().unwrap_or_default()
    }

    fn number(&self, name: &str) -> u64 {
        self[name].as_u64().unwrap_or_default()
    }

    fn list(&self, name: &str) -> &[Value] {
        self[name].as_array().map_or(&[], Vec::as_slice)
    }
}
