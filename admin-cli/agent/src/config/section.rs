//! Reads the keys of one JSON object, and remembers which were not read.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::json::Json;

const MAX_MILLIS: u64 = 24 * 60 * 60 * 1000;

/// As in the Kinesis Agent, numbers and booleans may be quoted, and the last of two equal keys counts.
pub struct Section {
    /// The object's place in the file, such as `flows[0].`.
    prefix: String,
    entries: BTreeMap<String, Json<'static>>,
}

impl Section {
    /// `name` is empty for the top level.
    pub fn new(name: &str, value: Json<'static>) -> Result<Section, String> {
        let Json::Object(entries) = value else {
            return Err(format!("{} must be a JSON object", if name.is_empty() { "the file" } else { name }));
        };
        let prefix = if name.is_empty() { String::new() } else { format!("{name}.") };
        Ok(Section { prefix, entries: entries.into_iter().collect() })
    }

    pub fn error(&self, key: &str, problem: impl std::fmt::Display) -> String {
        format!("{}{key} {problem}", self.prefix)
    }

    pub fn value(&mut self, key: &str) -> Option<Json<'static>> {
        self.entries.remove(key).filter(|value| *value != Json::Null)
    }

    pub fn text_or_empty(&mut self, key: &str) -> Result<Option<String>, String> {
        self.value(key).map(|value| scalar(value).ok_or_else(|| self.error(key, "must be a string"))).transpose()
    }

    /// An empty string counts as absent.
    pub fn text(&mut self, key: &str) -> Result<Option<String>, String> {
        Ok(self.text_or_empty(key)?.filter(|text| !text.is_empty()))
    }

    pub fn number(&mut self, key: &str, range: RangeInclusive<u64>) -> Result<Option<u64>, String> {
        let Some(text) = self.text(key)? else { return Ok(None) };
        match text.trim().parse() {
            Ok(number) if range.contains(&number) => Ok(Some(number)),
            _ => {
                Err(self.error(key, format!("is {text}; use a whole number from {} to {}", range.start(), range.end())))
            }
        }
    }

    pub fn millis(&mut self, key: &str) -> Result<Option<Duration>, String> {
        Ok(self.number(key, 0..=MAX_MILLIS)?.map(Duration::from_millis))
    }

    /// Ignores case.
    pub fn choice<T: Copy>(&mut self, key: &str, choices: &[(&str, T)]) -> Result<Option<T>, String> {
        let Some(text) = self.text(key)? else { return Ok(None) };
        let found = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(text.trim()));
        let names = choices.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
        found.map(|(_, value)| Some(*value)).ok_or_else(|| self.error(key, format!("is {text}; use one of {names}")))
    }

    pub fn texts(&mut self, key: &str) -> Result<Option<Vec<String>>, String> {
        let texts = |value| match value {
            Json::Array(items) => items.into_iter().map(scalar).collect(),
            _ => None,
        };
        self.value(key)
            .map(|value| texts(value).ok_or_else(|| self.error(key, "must be a list of strings")))
            .transpose()
    }

    pub fn sections(&mut self, key: &str) -> Result<Vec<Section>, String> {
        let section = |(index, item)| Section::new(&format!("{}{key}[{index}]", self.prefix), item);
        match self.entries.remove(key) {
            None | Some(Json::Null) => Ok(Vec::new()),
            Some(Json::Array(items)) => items.into_iter().enumerate().map(section).collect(),
            Some(_) => Err(self.error(key, "must be a list of objects")),
        }
    }

    /// The full names of the keys that were not read.
    pub fn unread(self) -> impl Iterator<Item = String> {
        self.entries.into_keys().map(move |key| format!("{}{key}", self.prefix))
    }
}

fn scalar(value: Json<'_>) -> Option<String> {
    match value {
        Json::Text(text) => Some(text.into_owned()),
        Json::Literal(literal) => Some(literal),
        _ => None,
    }
}
