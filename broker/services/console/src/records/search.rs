//! Decides whether a record matches a search: in its stored bytes, or in the text that its JSON stands for.

use std::collections::BTreeMap;

use millrace_admin::error::Error;
use millrace_client::Record;
use regex::bytes::{Regex, RegexBuilder};
use serde_json::value::RawValue;

use super::json_text::{looks_like_json, normalize};
use crate::params::{Params, invalid};

const MAX_TEXT_BYTES: usize = 4096;
/// Each level of a field's path parses the JSON below it again.
const MAX_DEPTH: usize = 16;

/// Where to search. A path is empty for the whole key or value, and a name is empty for all headers.
enum Field<'a> {
    All,
    Key(&'a str),
    Value(&'a str),
    Headers(&'a str),
}

pub struct Search<'a> {
    field: Field<'a>,
    /// The text as it was typed.
    typed: Regex,
    /// Also its normalized forms, for normalized JSON.
    normalized: Regex,
    /// Whether JSON without escapes can match although its stored bytes do not.
    depends_on_layout: bool,
}

impl<'a> Search<'a> {
    /// Reads the fields `q`, `field` and `ignore_case`. `None` if they select every record.
    pub fn of(params: &'a Params) -> Result<Option<Search<'a>>, Error> {
        let text = params.get("q").unwrap_or_default();
        let field = params.get("field").unwrap_or_default().trim();
        if text.is_empty() && field.is_empty() {
            return Ok(None);
        }
        if text.len() > MAX_TEXT_BYTES {
            return Err(invalid("search", format!("is longer than {MAX_TEXT_BYTES} bytes")));
        }

        let field = match field.split_once('.').unwrap_or((field, "")) {
            ("", "") => Field::All,
            ("key", path) => Field::Key(path),
            ("value", path) => Field::Value(path),
            ("headers", name) => Field::Headers(name),
            _ => return Err(invalid("field", "must be key, value or headers, or a part such as value.customer.city")),
        };

        let any_of = |texts: &[&str]| {
            let pattern = texts.iter().map(|text| regex::escape(text)).collect::<Vec<_>>().join("|");
            let built = RegexBuilder::new(&pattern).case_insensitive(params.get("ignore_case").is_some()).build();
            built.map_err(|why| invalid("search", why))
        };
        // The text may have been copied from inside a string.
        let [outside, inside] = [false, true].map(|in_string| normalize(text.as_bytes(), in_string));
        let forms = [text, &String::from_utf8_lossy(&outside), &String::from_utf8_lossy(&inside)];

        Ok(Some(Search {
            field,
            typed: any_of(&[text])?,
            normalized: any_of(&forms)?,
            depends_on_layout: text.contains(['{', '}', '[', ']', ':', ',', '\\']),
        }))
    }

    pub fn matches(&self, record: &Record) -> bool {
        let in_part = |part: &Option<bytes::Bytes>, path| part.as_ref().is_some_and(|it| self.is_at(it, path, 0));
        let in_headers = || record.headers.iter().any(|(name, value)| self.is_in(name) || in_part(value, ""));

        match self.field {
            Field::All => in_part(&record.value, "") || in_part(&record.key, "") || in_headers(),
            Field::Key(path) => in_part(&record.key, path),
            Field::Value(path) => in_part(&record.value, path),
            Field::Headers("") => in_headers(),
            Field::Headers(wanted) => {
                let mut named = record.headers.iter().filter(|(name, _)| name == wanted.as_bytes());
                named.any(|(_, value)| self.is_in(value.as_deref().unwrap_or_default()))
            }
        }
    }

    fn is_in(&self, bytes: &[u8]) -> bool {
        let may_differ =
            || looks_like_json(bytes) && (self.depends_on_layout || memchr::memchr(b'\\', bytes).is_some());
        self.typed.is_match(bytes) || (may_differ() && self.normalized.is_match(&normalize(bytes, false)))
    }

    /// A path continues in every element of an array. A member's name may contain dots.
    fn is_at(&self, json: &[u8], path: &str, depth: usize) -> bool {
        if path.is_empty() {
            return self.is_in(json);
        }
        // Most records fail the first test, which is much faster than parsing.
        if depth == MAX_DEPTH || !self.is_in(json) {
            return false;
        }

        let below = |value: &RawValue, path| self.is_at(value.get().as_bytes(), path, depth + 1);
        if json.trim_ascii_start().starts_with(b"[") {
            let items: Vec<&RawValue> = serde_json::from_slice(json).unwrap_or_default();
            return items.iter().any(|item| below(item, path));
        }

        let members: BTreeMap<String, &RawValue> = serde_json::from_slice(json).unwrap_or_default();
        members.iter().any(|(name, value)| match path.strip_prefix(name.as_str()) {
            Some("") => below(value, ""),
            rest => rest.and_then(|rest| rest.strip_prefix('.')).is_some_and(|rest| below(value, rest)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn searches_follow_the_meaning_of_json() {
        let value =
            r#"{"status":"PAID", "to":{"city":"Z\u00fcrich"},"items":[{"id":9223372036854775809}],"a.b":"x, y"}"#;
        let headers = vec![("trace".into(), Some("abc".into())), ("retry".into(), None)];
        let record = Record { key: Some("order 7".into()), value: Some(value.into()), headers, ..Record::default() };

        for (query, expected) in [
            ("q=Zürich", true),
            (r"q=Z\u00fcrich", true),
            ("q=ZÜRICH", false),
            ("q=ZÜRICH&ignore_case=on", true),
            (r#"q="status": "PAID""#, true),
            (r#"q=status": "PAID","to"#, true),
            (r#"q="a.b": "x, y""#, true),
            ("q=PA ID", false),
            ("q=P.ID", false),
            ("q=Zürich&field=value.to.city", true),
            ("q=Zürich&field=value.status", false),
            ("q=Zürich&field=value.t", false),
            ("q=9223372036854775809&field=value.items.id", true),
            ("q=x&field=value.a.b", true),
            ("field=value.to", true),
            ("field=value.absent", false),
            ("q=order&field=key", true),
            ("q=order&field=value", false),
            ("q=abc&field=headers.trace", true),
            ("q=abc&field=headers.retry", false),
            ("field=headers.retry", true),
        ] {
            let params = Params::parse(query.as_bytes());
            assert_eq!(Search::of(&params).unwrap().unwrap().matches(&record), expected, "{query}");
        }
    }
}
