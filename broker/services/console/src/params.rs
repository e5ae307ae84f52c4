//! The fields of a query string or a form.

use std::collections::BTreeMap;
use std::str::FromStr;

use millrace_admin::error::Error;
use millrace_admin::timestamp::moment;

/// Kafka's limit for a string in a request.
const MAX_NAME_BYTES: usize = i16::MAX as usize;
/// Ends the name of a field whose value is URL-encoded twice, because browsers change line breaks and NUL in forms.
const ENCODED_SUFFIX: &str = ".encoded";

#[derive(Debug, Default)]
pub struct Params(Vec<(String, String)>);

impl Params {
    pub fn parse(encoded: &[u8]) -> Params {
        let decode = |(name, value): (String, String)| match name.strip_suffix(ENCODED_SUFFIX) {
            Some(name) => (name.to_owned(), form_urlencoded::parse(value.as_bytes()).map(|(text, _)| text).collect()),
            None => (name, value),
        };
        Params(form_urlencoded::parse(encoded).into_owned().map(decode).collect())
    }

    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// An empty field counts as absent, because browsers submit every field.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, value)| key == name && !value.is_empty()).map(|(_, value)| value.as_str())
    }

    pub fn required(&self, name: &str) -> Result<&str, Error> {
        match self.get(name) {
            Some(value) if value.len() <= MAX_NAME_BYTES => Ok(value),
            Some(_) => Err(invalid(name, format!("is longer than {MAX_NAME_BYTES} bytes"))),
            None => Err(invalid(name, "is missing")),
        }
    }

    /// Also accepts the thousands separators that the pages show.
    pub fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, Error> {
        let Some(text) = self.get(name).map(str::trim) else { return Ok(None) };
        let is_grouped = text.split(',').skip(1).all(|group| group.len() == 3);
        let number = text.replace(',', "").parse().ok().filter(|_| is_grouped);
        number.map(Some).ok_or_else(|| invalid(name, "must be a whole number in range"))
    }

    /// Epoch milliseconds. Also accepts the UTC times that the pages show, such as `2026-01-31 12:00:00.000`.
    pub fn time(&self, name: &str) -> Result<i64, Error> {
        let text = self.required(name)?.trim();
        let as_shown = |_| moment(&format!("{}Z", text.trim_end_matches(" UTC").replacen(' ', "T", 1)));
        Ok(moment(text).or_else(as_shown).map_err(|why| invalid(name, why))?.max(0))
    }

    /// For new names: a pasted space is invisible, and would make an ACL or a quota match nobody.
    pub fn trimmed(&self) -> Params {
        Params(self.0.iter().map(|(key, value)| (key.clone(), value.trim().to_owned())).collect())
    }

    /// The non-empty lines of a text area.
    pub fn lines(&self, name: &str) -> impl Iterator<Item = &str> {
        self.get(name).unwrap_or_default().lines().map(str::trim).filter(|line| !line.is_empty())
    }

    /// The first value of each field.
    pub fn by_name(&self) -> BTreeMap<&str, &str> {
        self.0.iter().rev().map(|(key, value)| (key.as_str(), value.as_str())).collect()
    }
}

pub fn invalid(field: &str, why: impl std::fmt::Display) -> Error {
    Error::usage(format!("{field}: {why}"), "Correct the field and try again.")
}

/// A relative URL.
pub fn url(page: &str, query: &[(&str, &str)]) -> String {
    format!("{page}?{}", form_urlencoded::Serializer::new(String::new()).extend_pairs(query).finish())
}
