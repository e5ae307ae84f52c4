//! The conversions of `dataProcessingOptions`. Each takes a record and returns one that ends with a line feed.

mod csv;
mod log;

use std::borrow::Cow;

use crate::json::{Format, Json};
pub use csv::{Dialect, Quoting, RowError};
pub use log::{LOG_FORMATS, LogParser};

#[derive(Debug, Clone)]
pub enum Conversion {
    SingleLine { trim: bool, escape: bool },
    Csv { dialect: Dialect, names: Vec<String>, format: Format },
    Log { parser: LogParser, names: Vec<String>, format: Format },
    AddMetadata { metadata: Json<'static>, timestamp: bool, format: Format },
}

impl Conversion {
    /// Calls `mismatch` with the numbers of fields and of names if a CSV row has more or fewer fields.
    ///
    /// # Errors
    /// Why the record cannot be converted.
    pub fn apply(&self, record: &str, mismatch: impl FnOnce(usize, usize)) -> Result<Vec<u8>, &'static str> {
        let text = record.strip_suffix('\n').unwrap_or(record);
        let size_hint = text.len() + 128;
        let object = |format: &Format, names: &[String], values: Vec<Json<'_>>| {
            let values = values.iter().chain(std::iter::repeat(&Json::Null));
            format.record(names.iter().map(String::as_str).zip(values), size_hint)
        };

        match self {
            Conversion::SingleLine { trim, escape } => {
                let lines = text.trim_end_matches('\n').split('\n');
                let lines = lines.map(|line| if *trim { line.trim_matches(|c| c <= ' ') } else { line });
                // The Kinesis Agent writes two backslashes.
                Ok((Vec::from_iter(lines).join(if *escape { r"\\n" } else { "" }) + "\n").into_bytes())
            }
            Conversion::Csv { dialect, names, format } => {
                let (values, fields) = dialect.values(text, names.len())?;
                if fields != names.len() {
                    mismatch(fields, names.len());
                }
                Ok(object(format, names, values))
            }
            Conversion::Log { parser, names, format } => Ok(object(format, names, parser.values(text)?)),
            Conversion::AddMetadata { metadata, timestamp, format } => {
                let now = timestamp.then(now);
                let data = Json::Text(Cow::Borrowed(text));
                let entries = now.iter().map(|now| ("ts", now)).chain([("metadata", metadata), ("data", &data)]);
                Ok(format.record(entries, size_hint))
            }
        }
    }
}

fn now() -> Json<'static> {
    Json::Text(format!("{:.3}", jiff::Timestamp::now()).into())
}
