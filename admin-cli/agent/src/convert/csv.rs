//! CSV rows with the quoting of RFC 4180. The delimiter is a regular expression, which the `csv` crate does not allow.

use std::borrow::Cow;
use std::ops::Range;

use memchr::memchr;
use regex::bytes::Regex;

use crate::json::Json;
use crate::pattern;

#[derive(Debug, PartialEq, Eq)]
pub enum RowError {
    UnclosedQuote,
    TextAfterQuote,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quoting {
    /// Quotes are data, as in the Kinesis Agent.
    None,
    /// Each line is a row. Its quotes are data unless all of them are well-formed.
    Line,
    /// A quoted field may span lines, and a malformed one is an error.
    Full,
}

#[derive(Debug, Clone)]
pub struct Dialect {
    delimiter: Regex,
    pub quoting: Quoting,
}

impl Dialect {
    /// A single character stands for itself, so `|` needs no backslash. The delimiter selects the default quoting.
    pub fn new(delimiter: &str, quoting: Option<Quoting>) -> Result<Dialect, String> {
        let source =
            if delimiter.chars().count() == 1 { regex::escape(delimiter) } else { pattern::translate(delimiter) };
        let delimiter = Regex::new(&source).map_err(|error| pattern::explain(&error))?;
        if delimiter.is_match(b"") {
            return Err("matches the empty string; escape its special characters".to_owned());
        }

        let default = if delimiter.is_match(b",") || delimiter.is_match(b";") {
            Quoting::Full
        } else if delimiter.is_match(b"\t") && !delimiter.is_match(b" ") {
            Quoting::None
        } else {
            Quoting::Line
        };
        Ok(Dialect { delimiter, quoting: quoting.unwrap_or(default) })
    }

    /// The first `count` values of a row, and its number of fields. As in the Kinesis Agent, empty fields at the end of
    /// the row have no value.
    pub fn values<'a>(&self, row: &'a str, count: usize) -> Result<(Vec<Json<'a>>, usize), &'static str> {
        let mut values = Vec::with_capacity(count);
        let mut present = 0;
        let mut fields = 0;
        let quotes = match self.quoting {
            Quoting::None => false,
            Quoting::Line => self.check_line(row.as_bytes(), false).is_ok(),
            Quoting::Full => true,
        };

        let scanned = self.scan(row.as_bytes(), quotes, false, |range, quoted| {
            let field = row.get(range).unwrap_or_default();
            fields += 1;
            if values.len() < count {
                let escaped = quoted && field.contains('"');
                values.push(Json::Text(if escaped {
                    field.replace("\"\"", "\"").into()
                } else {
                    Cow::Borrowed(field)
                }));
            }

            if quoted || !field.is_empty() {
                present = values.len();
            }
        });

        scanned.map_err(|error| match error {
            RowError::UnclosedQuote => "a quoted CSV field has no closing quote (quoting LINE accepts that)",
            RowError::TextAfterQuote => "a CSV field has text after its closing quote (quoting LINE accepts that)",
        })?;
        values.truncate(present);
        Ok((values, fields))
    }

    /// Checks one line of a row, without its line end. `in_quotes` says that the previous line ended inside a field.
    pub fn check_line(&self, line: &[u8], in_quotes: bool) -> Result<(), RowError> {
        match memchr(b'"', line) {
            None if in_quotes => Err(RowError::UnclosedQuote),
            None => Ok(()),
            Some(_) => self.scan(line, true, in_quotes, |_, _| {}),
        }
    }

    /// Reports the range of each field without its outer quotes, and whether it had them. Without `quotes`, they are data.
    fn scan(
        &self,
        row: &[u8],
        quotes: bool,
        mut in_quotes: bool,
        mut field: impl FnMut(Range<usize>, bool),
    ) -> Result<(), RowError> {
        let mut start = 0;
        loop {
            if quotes && !in_quotes && row.get(start) == Some(&b'"') {
                in_quotes = true;
                start += 1;
            }

            let close = if std::mem::take(&mut in_quotes) { Some(closing_quote(row, start)?) } else { None };
            let from = close.map_or(start, |close| close + 1);
            let delimiter = self.delimiter.find_at(row, from).filter(|found| !found.is_empty());
            let end = delimiter.map_or(row.len(), |found| found.start());
            if close.is_some() && row[from..end].iter().any(|byte| *byte != b' ') {
                return Err(RowError::TextAfterQuote);
            }

            field(start..close.unwrap_or(end), close.is_some());
            match delimiter {
                Some(found) => start = found.end(),
                None => return Ok(()),
            }
        }
    }
}

fn closing_quote(row: &[u8], mut from: usize) -> Result<usize, RowError> {
    loop {
        let quote = from + memchr(b'"', &row[from..]).ok_or(RowError::UnclosedQuote)?;
        if row.get(quote + 1) != Some(&b'"') {
            return Ok(quote);
        }
        from = quote + 2;
    }
}
