//! Reads JSON objects. Errors name the path of a field and never its value, which may be a secret.

use std::fmt::Display;

use serde_json::{Map, Value};

/// A JSON object and its path in the file.
pub struct Object<'a> {
    map: &'a Map<String, Value>,
    pub at: String,
}

impl<'a> Object<'a> {
    /// Fails unless `value` is an object whose keys are all in `fields`.
    pub fn read(value: &'a Value, at: impl Into<String>, fields: &[&str]) -> Result<Self, String> {
        let at = at.into();
        let map = value.as_object().ok_or_else(|| format!("{at} is not an object"))?;
        match map.keys().find(|key| !fields.contains(&key.as_str())) {
            Some(key) => Err(format!("{at}.{key} is not supported; the supported fields are {}", fields.join(", "))),
            None => Ok(Self { map, at }),
        }
    }

    pub fn path(&self, field: impl Display) -> String {
        format!("{}.{field}", self.at)
    }

    pub fn get(&self, field: &str) -> Option<&'a Value> {
        self.map.get(field)
    }

    /// An optional, non-empty string.
    pub fn optional(&self, field: &str) -> Result<Option<&'a str>, String> {
        let Some(value) = self.get(field) else { return Ok(None) };
        let text = value.as_str().filter(|text| !text.is_empty());
        text.map(Some).ok_or_else(|| format!("{} is not a non-empty string", self.path(field)))
    }

    pub fn text(&self, field: &str) -> Result<&'a str, String> {
        self.optional(field)?.ok_or_else(|| format!("{} is missing", self.path(field)))
    }

    /// A string or a non-empty array of strings.
    pub fn strings(&self, field: &str) -> Result<Vec<&'a str>, String> {
        let strings = match self.get(field) {
            Some(Value::Array(all)) => all.iter().map(Value::as_str).collect(),
            one => one.map(Value::as_str).into_iter().collect::<Option<Vec<_>>>(),
        };
        let strings = strings.filter(|strings| !strings.is_empty());
        strings.ok_or_else(|| format!("{} is neither a string nor a non-empty array of strings", self.path(field)))
    }
}
