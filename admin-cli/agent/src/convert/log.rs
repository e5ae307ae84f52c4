//! The log formats of LOGTOJSON. They give the Kinesis Agent's fields, and also accept IPv6 addresses, escaped or empty
//! quoted fields, and error log entries without a client.

use std::borrow::Cow;

use fancy_regex::{Match, Regex};

use crate::json::Json;
use crate::pattern;

const ACCESS: &str = r#"(\S+) (\S+) (\S+) \[(\d+/\w+/\d+:[\d:.,]+\s[+-]?\d+)\] QUOTED ([+-]?\d+|-) ([+-]?\d+|-)"#;
const QUOTED: &str = r#""((?:[^"\\]|\\.)*|[^"]*)""#;
const SYSLOG_REST: &str = r" (?:<\d+.\d+> )?(\S+) ([^\s\[:]+)(?:\[(\d+)\])?: (.*)";
const SYSLOG_NAMES: &str = "timestamp hostname program processid message";

#[derive(Debug, Clone, Copy)]
pub struct LogFormat {
    /// The default field names, separated by spaces.
    pub names: &'static str,
    /// The parts of the pattern, in Java's syntax.
    parts: [&'static str; 2],
    /// `-` stands for a missing value.
    dash_is_null: bool,
}

pub const LOG_FORMATS: [(&str, LogFormat); 5] = [
    ("COMMONAPACHELOG", apache("host ident authuser datetime request response bytes", [ACCESS, ".*"])),
    (
        "COMBINEDAPACHELOG",
        apache("host ident authuser datetime request response bytes referer agent", [ACCESS, " QUOTED QUOTED.*"]),
    ),
    (
        "APACHEERRORLOG",
        apache(
            "timestamp module severity processid threadid client message",
            [
                r"\[(\w+\s+\w+\s+\d+\s+[\d:.,]+\s+\d+)\] \[(?:(\w*):)?(\w+)\] ",
                r"\[pid (\d+)(?::tid (\d+))?\] (?:\[client (\S+)\] )?(.*)",
            ],
        ),
    ),
    ("SYSLOG", syslog(r"([A-Z][a-z]+\s+\d\d?\s+\d\d?:\d\d:\d\d?(?:[:.,]\d+)?)")),
    ("RFC3339SYSLOG", syslog(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d))")),
];

const fn apache(names: &'static str, parts: [&'static str; 2]) -> LogFormat {
    LogFormat { names, parts, dash_is_null: true }
}

const fn syslog(timestamp: &'static str) -> LogFormat {
    LogFormat { names: SYSLOG_NAMES, parts: [timestamp, SYSLOG_REST], dash_is_null: false }
}

#[derive(Debug, Clone)]
pub struct LogParser {
    pattern: Regex,
    dash_is_null: bool,
}

impl LogParser {
    /// `custom` is `matchPattern`. A pattern must match the whole record.
    pub fn new(format: LogFormat, custom: Option<&str>) -> Result<LogParser, String> {
        let source = custom.map_or_else(|| format.parts.concat().replace("QUOTED", QUOTED), str::to_owned);
        let pattern = Regex::new(&format!(r"\A(?:{})\z", pattern::translate(&source)));
        Ok(LogParser { pattern: pattern.map_err(|error| pattern::explain(&error))?, dash_is_null: format.dash_is_null })
    }

    pub fn fields(&self) -> usize {
        self.pattern.captures_len() - 1
    }

    pub fn values<'a>(&self, record: &'a str) -> Result<Vec<Json<'a>>, &'static str> {
        let groups = self.pattern.captures(record).map_err(|_| "the pattern needs too much backtracking for it")?;
        let groups = groups.ok_or("it does not match the log format")?;
        let value = |group: Option<Match<'a>>| match group.map(|group| group.as_str()) {
            None => Json::Null,
            Some("-") if self.dash_is_null => Json::Null,
            Some(text) => Json::Text(Cow::Borrowed(text)),
        };
        Ok(groups.iter().skip(1).map(value).collect())
    }
}
