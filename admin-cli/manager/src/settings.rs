//! Settings in the format of Java's properties files.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::path::Path;

use millrace_metadata::config::properties;
use millrace_metadata::text::decode;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::error::{Context, Error, Result};

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings(pub BTreeMap<String, String>);

/// Any value may be a secret.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Settings {
    /// Reads a properties file in any encoding that [`decode`] accepts.
    pub fn parse(file: &[u8]) -> Result<Settings> {
        let entries = properties::parse(&decode(file)).map_err(Error::Invalid)?;
        Ok(Settings(entries.into_iter().map(|entry| (entry.key, entry.value)).collect()))
    }

    /// Reads one of the operator's optional files.
    pub fn read_if_exists(path: &Path) -> Result<Settings> {
        if !path.try_exists().at(path)? {
            return Ok(Settings::default());
        }
        Settings::parse(&std::fs::read(path).at(path)?).at(path)
    }

    /// Also reads the JSON that Kafka Connect's REST API takes: the settings, alone or under the key `config`.
    pub fn parse_properties_or_json(file: &[u8]) -> Result<Settings> {
        let text = decode(file);
        if !text.trim_start().starts_with('{') {
            return Settings::parse(file);
        }

        let mut json: Map<String, Value> =
            serde_json::from_str(&text).map_err(|error| Error::Invalid(error.to_string()))?;
        if let Some(Value::Object(inner)) = json.get_mut("config") {
            json = std::mem::take(inner);
        }

        let setting = |(key, value)| match value {
            Value::String(text) => Ok((key, text)),
            Value::Bool(_) | Value::Number(_) => Ok((key, value.to_string())),
            _ => Err(Error::Invalid(format!("{key} must be a string, a number or a boolean"))),
        };
        json.into_iter().map(setting).collect::<Result<_>>().map(Settings)
    }

    pub fn set(&mut self, key: impl Into<String>, value: impl ToString) {
        self.0.insert(key.into(), value.to_string());
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// Adds the settings of a truststore, unless the user's settings, `given`, have one.
    pub fn trust_by_default(&mut self, truststore: &Settings, given: &Settings) {
        if !given.0.keys().any(|key| key.starts_with("ssl.truststore.")) {
            self.0.extend(truststore.0.clone());
        }
    }

    /// Replaces the paths of a cluster's own PEM stores with their contents, for a pod, which cannot read those files.
    pub fn with_inline_stores(mut self) -> Result<Settings> {
        let read = |path: String| std::fs::read_to_string(&path).at(Path::new(&path));

        if let Some(path) = self.0.remove("ssl.truststore.location") {
            self.set("ssl.truststore.certificates", read(path)?);
        }
        if let Some(path) = self.0.remove("ssl.keystore.location") {
            let pem = read(path)?;
            let (key, chain) = pem.split_at(pem.find("-----BEGIN CERTIFICATE-----").unwrap_or_default());
            self.set("ssl.keystore.key", key);
            self.set("ssl.keystore.certificate.chain", chain);
        }
        Ok(self)
    }

    /// A properties file. It is ASCII, because Kafka reads ISO 8859-1.
    pub fn to_file(&self) -> String {
        let mut text = String::new();
        for (key, value) in &self.0 {
            escape(&mut text, key, |_, c| " =:#!".contains(c));
            text.push('=');
            escape(&mut text, value, |position, c| position == 0 && c == ' ');
            text.push('\n');
        }
        text
    }
}

fn escape(out: &mut String, text: &str, is_special: impl Fn(usize, char) -> bool) {
    for (position, c) in text.char_indices() {
        if c == '\\' || is_special(position, c) {
            out.extend(['\\', c]);
        } else if c == ' ' || c.is_ascii_graphic() {
            out.push(c);
        } else {
            // Writing to a string cannot fail.
            for unit in c.encode_utf16(&mut [0; 2]).iter() {
                write!(out, "\\u{unit:04x}").unwrap_or_default();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_stays_one_setting() {
        let mut settings = Settings::default();
        for text in ["a", " b", "c\nlisteners=x", "d\\", "# e=f:g", "é😀\r\t"] {
            settings.set(text, text);
        }
        let file = settings.to_file();
        assert!(file.is_ascii() && file.lines().count() == 6, "{file}");
        assert_eq!(Settings::parse(file.as_bytes()).unwrap(), settings);
    }
}
