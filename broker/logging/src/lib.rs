//! Log output, and the levels that clients can change (`BROKER_LOGGER` resources).
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod compat;
mod names;

use std::collections::BTreeMap;
use std::io::IsTerminal;

use millrace_metadata::names::escape_controls;
use parking_lot::Mutex;
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::{Writer, debug_fn};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt, reload};

use names::{BROKER, LOGGERS, ShowLogger};

/// The logger from which all others inherit their level.
pub const ROOT: &str = "root";

/// Separates a crate from its module in a logger name.
const SEPARATOR: &str = "::";

/// Default levels of libraries that are too verbose at INFO. openraft warns during every election, and the controller
/// logs real failures itself. Unauthenticated clients can trigger rustls warnings at will and choose their text.
const QUIET: &[(&str, &str)] =
    &[("h2", "WARN"), ("object_store", "WARN"), ("openraft", "ERROR"), ("rustls", "ERROR"), ("tonic", "WARN")];

/// These openraft modules log an error when the Raft core stops before them. The controller logs the real cause.
const SHUTDOWN_NOISE: [&str; 2] = ["openraft::core::heartbeat", "openraft::raft::raft_inner"];

/// The levels that a client may set (`LogLevelConfig.java`).
const LEVELS: &[(&str, LevelFilter)] = &[
    ("TRACE", LevelFilter::TRACE),
    ("DEBUG", LevelFilter::DEBUG),
    ("INFO", LevelFilter::INFO),
    ("WARN", LevelFilter::WARN),
    ("ERROR", LevelFilter::ERROR),
    ("FATAL", LevelFilter::ERROR),
];

#[derive(serde::Serialize)]
struct JsonLine<'a> {
    level: &'a str,
    message: &'a str,
    target: &'a str,
    timestamp: String,
}

/// Formats a message for standard output in the log's format.
pub fn format_line(message: String, json: bool) -> String {
    if !json {
        return message;
    }
    let timestamp = jiff::Timestamp::now().to_string();
    serde_json::to_string(&JsonLine { level: "INFO", message: &message, target: BROKER, timestamp }).unwrap_or(message)
}

/// Writes a field with its control characters escaped, so that text from a client cannot forge a log line.
fn escaped(out: &mut Writer<'_>, field: &Field, value: &dyn std::fmt::Debug) -> std::fmt::Result {
    match field.name() {
        "message" => {}
        // Source location of a record from the `log` crate.
        name if name.starts_with("log.") => return Ok(()),
        name => write!(out, "{name}=")?,
    }
    out.write_str(&escape_controls(&format!("{value:?}")))
}

pub fn level_names() -> impl Iterator<Item = &'static str> {
    LEVELS.iter().map(|(name, _)| *name)
}

fn level(name: &str) -> Option<(&'static str, LevelFilter)> {
    LEVELS.iter().copied().find(|(known, _)| *known == name)
}

/// Looks up a logger by name.
pub fn find(name: &str) -> Option<&'static str> {
    if name == ROOT { Some(ROOT) } else { LOGGERS.iter().map(|(known, _)| *known).find(|known| *known == name) }
}

/// The current log levels. Changes are not persisted.
#[derive(Debug)]
pub struct Loggers {
    set: Mutex<BTreeMap<&'static str, &'static str>>,
    reload: Option<reload::Handle<Targets, Registry>>,
}

impl Default for Loggers {
    fn default() -> Self {
        Loggers { set: Mutex::new(BTreeMap::from([(ROOT, "INFO")])), reload: None }
    }
}

impl Loggers {
    /// Logs to standard error, as text or as one JSON object per line. `levels` holds the initial `logger=LEVEL` pairs.
    /// Ignores unknown levels and loggers, such as Kafka's class names.
    pub fn install<'a>(levels: impl Iterator<Item = &'a str>, json: bool) -> Loggers {
        let mut loggers = Loggers::default();
        for (name, requested) in levels.filter_map(|item| item.split_once('=')) {
            if let (Some(logger), Some((level, _))) = (find(name.trim()), level(&requested.trim().to_ascii_uppercase()))
            {
                loggers.set.get_mut().insert(logger, level);
            }
        }

        let (filter, handle) = reload::Layer::new(loggers.targets());
        let output = fmt::layer().with_writer(std::io::stderr);
        let output = if json {
            output.json().flatten_event(true).map_event_format(|format| ShowLogger { format, json }).boxed()
        } else {
            let ansi = std::io::stderr().is_terminal();
            let format = fmt::format().with_ansi(ansi);
            output
                .with_ansi(ansi)
                .fmt_fields(debug_fn(escaped).delimited(" "))
                .event_format(ShowLogger { format, json })
                .boxed()
        };

        // A second call, as in tests, leaves the first subscriber installed.
        if tracing_subscriber::registry().with(filter).with(output).try_init().is_ok() {
            loggers.reload = Some(handle);
        }
        loggers
    }

    /// Every logger with its effective level, sorted.
    pub fn levels(&self) -> Vec<(&'static str, &'static str)> {
        let set = self.set.lock();
        let root = set.get(ROOT).copied().unwrap_or("INFO");
        let mut all: Vec<_> = LOGGERS.iter().map(|(name, _)| (*name, effective(&set, name, root))).collect();
        all.push((ROOT, root));
        all.sort_unstable();
        all
    }

    /// Applies the changes together. With `None`, a logger inherits from its crate or the root again. Ignores unknown
    /// loggers and levels.
    pub fn change(&self, changes: &[(&'static str, Option<&str>)]) {
        {
            let mut set = self.set.lock();
            for (logger, requested) in changes {
                match requested.map(level) {
                    Some(Some((name, _))) => drop(set.insert(logger, name)),
                    Some(None) => {}
                    None => drop(set.remove(logger)),
                }
            }
        }

        if let Some(handle) = &self.reload {
            // Cannot fail: the subscriber lives as long as the process.
            let _ = handle.reload(self.targets());
        }
    }

    fn targets(&self) -> Targets {
        let set = self.set.lock();
        let filter = |name: &str| level(name).map_or(LevelFilter::INFO, |(_, filter)| filter);
        let root = set.get(ROOT).copied().unwrap_or("INFO");
        let loggers = names::prefixes().map(|(name, prefix)| (prefix, filter(effective(&set, name, root))));
        let targets = Targets::new().with_default(filter(root)).with_targets(loggers);
        match effective(&set, "openraft", root) {
            "ERROR" => targets.with_targets(SHUTDOWN_NOISE.map(|module| (module, LevelFilter::OFF))),
            _ => targets,
        }
    }
}

fn effective(set: &BTreeMap<&'static str, &'static str>, logger: &str, root: &'static str) -> &'static str {
    let parent = || logger.split_once(SEPARATOR).and_then(|(parent, _)| set.get(parent).copied());
    let quiet = || QUIET.iter().find(|(name, _)| *name == logger && root == "INFO").map(|(_, level)| *level);
    set.get(logger).copied().or_else(parent).or_else(quiet).unwrap_or(root)
}

#[doc(hidden)]
pub use crate::compat::*;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loggers_inherit_from_the_root_until_set() {
        let loggers = Loggers::default();
        let of = |name: &str| loggers.levels().into_iter().find(|(n, _)| *n == name).unwrap().1;
        assert_eq!((of("millrace_log"), of("openraft"), of(ROOT)), ("INFO", "ERROR", "INFO"));
        loggers.change(&[(ROOT, Some("DEBUG")), ("millrace_log", Some("ERROR"))]);
        assert_eq!((of("millrace_log"), of("openraft"), of("millrace_wire")), ("ERROR", "DEBUG", "DEBUG"));
        loggers.change(&[("millrace_log", None)]);
        assert_eq!(of("millrace_log"), "DEBUG");
    }

    #[test]
    fn modules_inherit_from_their_crate_until_set() {
        let loggers = Loggers::default();
        let of = |name: &str| loggers.levels().into_iter().find(|(n, _)| *n == name).unwrap().1;
        loggers.change(&[("millrace_broker", Some("WARN")), ("millrace_broker::net", Some("TRACE"))]);
        assert_eq!((of("millrace_broker::net"), of("millrace_broker::run"), of(ROOT)), ("TRACE", "WARN", "INFO"));
        loggers.change(&[("millrace_broker::net", None)]);
        assert_eq!(of("millrace_broker::net"), "WARN");
    }

    #[test]
    fn a_logger_controls_its_modules_and_no_others() {
        let cases = [
            ("millrace_broker", "millrace_net::tls::reload", true),
            ("millrace_broker", "millrace_core::broker", true),
            ("millrace_broker", "millrace_api::authentication", true),
            ("millrace_broker", "millrace_config::dynamic", true),
            ("millrace_broker", "millrace_broker::revisions::follower", true),
            ("millrace_broker", "millrace_client::producer", true),
            ("millrace_broker", "millrace_coordinator", false),
            ("millrace_broker::api", "millrace_api::invoke", true),
            ("millrace_broker::api", "millrace_api::authentication", false),
            ("millrace_broker::config", "millrace_config::dynamic", true),
            ("millrace_broker::glue", "millrace_core::replication::fetcher", true),
            ("millrace_broker::glue", "millrace_core::coordinator::internal_topics", true),
            ("millrace_broker::glue", "millrace_core::storage::directory_assignments", true),
            ("millrace_broker::glue", "millrace_core::broker", false),
            ("millrace_broker::login", "millrace_api::authentication", true),
            ("millrace_broker::net", "millrace_net::listener", true),
            ("millrace_broker::net", "millrace_net::tls::reload", false),
            ("millrace_broker::run", "millrace_broker::run::start", true),
            ("millrace_broker::run", "millrace_core::storage::integrity::repair", true),
            ("millrace_broker::storage", "millrace_core::storage::faults", true),
            ("millrace_broker::tls", "millrace_net::tls::reload", true),
            ("millrace_broker::token_keys", "millrace_core::security::jwks", true),
            ("millrace_groups", "millrace_coordinator::runtime", true),
            ("millrace_log", "millrace_records", true),
            ("millrace_store", "millrace_kv", true),
        ];
        for (logger, target, controls) in cases {
            let loggers = Loggers::default();
            loggers.change(&[(logger, Some("DEBUG"))]);
            assert_eq!(loggers.targets().would_enable(target, &tracing::Level::DEBUG), controls, "{logger} {target}");
        }
    }
}
