//! The constraints that a service model puts on a value.

use std::sync::OnceLock;

use regex::Regex;

/// A regular expression for a whole string. It is compiled at its first use.
pub struct Pattern {
    pub text: &'static str,
    compiled: OnceLock<Option<Regex>>,
}

impl Pattern {
    pub const fn new(text: &'static str) -> Pattern {
        Pattern { text, compiled: OnceLock::new() }
    }

    pub fn regex(&self) -> Option<&Regex> {
        let compiled = self.compiled.get_or_init(|| {
            // In AWS's patterns, these classes are ASCII.
            let text = self.text.replace(r"\d", "[0-9]").replace(r"\w", "[0-9A-Za-z_]");
            Regex::new(&format!("^(?:{text})$")).ok()
        });
        compiled.as_ref()
    }

    pub fn matches(&self, text: &str) -> bool {
        self.regex().is_some_and(|regex| regex.is_match(text))
    }
}

#[derive(Clone, Copy)]
pub struct Bounds {
    /// Inclusive limits of a number, or of a length in characters, bytes or items.
    pub min: i64,
    pub max: i64,
    pub pattern: Option<&'static Pattern>,
    /// For the items of a list, or the values of a map.
    pub items: Option<&'static Bounds>,
    pub keys: Option<&'static Bounds>,
}

pub const ANY: Bounds = Bounds { min: i64::MIN, max: i64::MAX, pattern: None, items: None, keys: None };

impl Bounds {
    pub const fn min(self, min: i64) -> Bounds {
        Bounds { min, ..self }
    }

    pub const fn max(self, max: i64) -> Bounds {
        Bounds { max, ..self }
    }

    pub const fn pattern(self, pattern: &'static Pattern) -> Bounds {
        Bounds { pattern: Some(pattern), ..self }
    }

    pub const fn items(self, items: &'static Bounds) -> Bounds {
        Bounds { items: Some(items), ..self }
    }

    pub const fn keys(self, keys: &'static Bounds) -> Bounds {
        Bounds { keys: Some(keys), ..self }
    }
}
