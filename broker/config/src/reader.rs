//! Parses setting values.

use millrace_metadata::config::{list_items, parse_bool};
use millrace_security::sasl::jaas::JaasFile;

/// Typed access to effective values. They are already validated, so parsing does not fail.
pub(super) struct Reader<'a> {
    pub value: &'a dyn Fn(&str) -> Option<String>,
    /// Login modules for listeners without `sasl.jaas.config`. An error counts only if a listener needs them.
    pub jaas: Option<&'a Result<JaasFile, String>>,
}

impl Reader<'_> {
    pub fn text(&self, key: &str) -> String {
        (self.value)(key).map(|v| v.trim().to_owned()).unwrap_or_default()
    }

    pub fn optional(&self, key: &str) -> Option<String> {
        (self.value)(key).map(|v| v.trim().to_owned()).filter(|v| !v.is_empty())
    }

    pub fn number<T: std::str::FromStr + Default>(&self, key: &str) -> T {
        self.text(key).parse().unwrap_or_default()
    }

    pub fn flag(&self, key: &str) -> bool {
        parse_bool(&self.text(key)).unwrap_or_default()
    }

    pub fn list(&self, key: &str) -> Vec<String> {
        list_items(&self.text(key)).into_iter().map(str::to_owned).collect()
    }

    /// A limit whose maximum value means unlimited.
    pub fn limit(&self, key: &str) -> usize {
        self.number::<u32>(key) as usize
    }
}
