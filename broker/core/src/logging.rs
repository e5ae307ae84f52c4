//! Log output, and the levels that clients can change (`BROKER_LOGGER` resources).

use std::collections::BTreeMap;
use std::io::IsTerminal;

use millrace_metadata::names::escape_controls;
use parking_lot::Mutex;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::{Writer, debug_fn};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt, reload};

/// The logger that all others take their level from.
pub const ROOT: &str = "root";

/// Between the name of a room and that of a part of it.
const PART: &str = "::";

/// Loggers whose level can be changed one by one: the rooms of the program, the parts of the largest one, and the louder
/// libraries.
const LOGGERS: &[&str] = &[
    "h2",
    "millrace::audit",
    "millrace_broker",
    "millrace_broker::api",
    "millrace_broker::config",
    "millrace_broker::glue",
    "millrace_broker::http",
    "millrace_broker::login",
    "millrace_broker::metrics",
    "millrace_broker::net",
    "millrace_broker::run",
    "millrace_broker::storage",
    "millrace_broker::tls",
    "millrace_broker::token_keys",
    "millrace_controller",
    "millrace_groups",
    "millrace_log",
    "millrace_metadata",
    "millrace_replica",
    "millrace_rpc",
    "millrace_security",
    "millrace_state",
    "millrace_store",
    "millrace_transactions",
    "millrace_wire",
    "openraft",
    "rustls",
    "tonic",
];

/// Libraries that say too much at INFO, with the level that they have unless somebody asks for more. What openraft
/// warns of is part of every election; what goes wrong, the controller says itself. What rustls warns of strangers can
/// cause at will, with words of their own.
const QUIET: &[(&str, &str)] = &[("h2", "WARN"), ("openraft", "ERROR"), ("rustls", "ERROR"), ("tonic", "WARN")];

/// Parts of openraft that call it an error when its core stops before them. Why it stops, the controller says itself.
const NO_ERROR: [&str; 2] = ["openraft::core::heartbeat", "openraft::raft::raft_inner"];

/// Levels that a client may set (`LogLevelConfig.java`).
const LEVELS: &[(&str, LevelFilter)] = &[
    ("TRACE", LevelFilter::TRACE),
    ("DEBUG", LevelFilter::DEBUG),
    ("INFO", LevelFilter::INFO),
    ("WARN", LevelFilter::WARN),
    ("ERROR", LevelFilter::ERROR),
    ("FATAL", LevelFilter::ERROR),
];

/// A line for standard output, as those of the log are.
pub fn as_line(message: String, json: bool) -> String {
    if !json {
        return message;
    }
    let timestamp = OffsetDateTime::now_utc().format(&Rfc3339).unwrap_or_default();
    let target = "millrace_broker";
    serde_json::json!({"timestamp": timestamp, "level": "INFO", "message": message, "target": target}).to_string()
}

/// Writes a field with its control characters escaped, so that text from a client cannot forge a log line.
fn escaped(out: &mut Writer<'_>, field: &Field, value: &dyn std::fmt::Debug) -> std::fmt::Result {
    match field.name() {
        "message" => {}
        // Where a library's `log` call came from.
        name if name.starts_with("log.") => return Ok(()),
        name => write!(out, "{name}=")?,
    }
    out.write_str(&escape_controls(&format!("{value:?}")))
}

/// The level names that exist.
pub fn level_names() -> impl Iterator<Item = &'static str> {
    LEVELS.iter().map(|(name, _)| *name)
}

fn level(name: &str) -> Option<(&'static str, LevelFilter)> {
    LEVELS.iter().copied().find(|(known, _)| *known == name)
}

/// The known logger of this name.
pub fn find(name: &str) -> Option<&'static str> {
    if name == ROOT { Some(ROOT) } else { LOGGERS.iter().copied().find(|known| *known == name) }
}

/// The levels in force. Changes last until the process ends.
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
    /// Sends the program's log to standard error: readable, or each line as a JSON object. `levels` are those to begin
    /// with, `logger=LEVEL` each; loggers and levels that do not exist, such as Kafka's classes, are passed over.
    pub fn install<'a>(levels: impl Iterator<Item = &'a str>, json: bool) -> Loggers {
        let mut loggers = Loggers::default();
        for (name, wanted) in levels.filter_map(|item| item.split_once('=')) {
            if let (Some(logger), Some((level, _))) = (find(name.trim()), level(&wanted.trim().to_ascii_uppercase())) {
                loggers.set.get_mut().insert(logger, level);
            }
        }
        let (filter, handle) = reload::Layer::new(loggers.targets());
        let output = fmt::layer().with_writer(std::io::stderr);
        let output = match json {
            true => output.json().flatten_event(true).boxed(),
            false => {
                output.with_ansi(std::io::stderr().is_terminal()).fmt_fields(debug_fn(escaped).delimited(" ")).boxed()
            }
        };
        // A second installation, as in tests, keeps the first one's output.
        if tracing_subscriber::registry().with(filter).with(output).try_init().is_ok() {
            loggers.reload = Some(handle);
        }
        loggers
    }

    /// Every logger with its effective level, sorted.
    pub fn levels(&self) -> Vec<(&'static str, &'static str)> {
        let set = self.set.lock();
        let root = set.get(ROOT).copied().unwrap_or("INFO");
        let mut all: Vec<_> = LOGGERS.iter().map(|name| (*name, effective(&set, name, root))).collect();
        all.push((ROOT, root));
        all.sort_unstable();
        all
    }

    /// Changes levels together: a level, or `None` to follow the room or the root logger again. Names and levels that do not exist
    /// are passed over.
    pub fn change(&self, changes: &[(&'static str, Option<&str>)]) {
        {
            let mut set = self.set.lock();
            for (logger, wanted) in changes {
                match wanted.map(level) {
                    Some(Some((name, _))) => drop(set.insert(logger, name)),
                    Some(None) => {}
                    None => drop(set.remove(logger)),
                }
            }
        }
        if let Some(handle) = &self.reload {
            // The subscriber lives as long as the process, so that this cannot fail.
            let _ = handle.reload(self.targets());
        }
    }

    fn targets(&self) -> Targets {
        let set = self.set.lock();
        let filter = |name: &str| level(name).map_or(LevelFilter::INFO, |(_, filter)| filter);
        let root = set.get(ROOT).copied().unwrap_or("INFO");
        let loggers = LOGGERS.iter().map(|name| (*name, filter(effective(&set, name, root))));
        let targets = Targets::new().with_default(filter(root)).with_targets(loggers);
        match effective(&set, "openraft", root) {
            "ERROR" => targets.with_targets(NO_ERROR.map(|part| (part, LevelFilter::OFF))),
            _ => targets,
        }
    }
}

fn effective(set: &BTreeMap<&'static str, &'static str>, logger: &str, root: &'static str) -> &'static str {
    let room = || logger.split_once(PART).and_then(|(room, _)| set.get(room).copied());
    let quiet = || QUIET.iter().find(|(name, _)| *name == logger && root == "INFO").map(|(_, level)| *level);
    set.get(logger).copied().or_else(room).or_else(quiet).unwrap_or(root)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_follow_the_root_until_set() {
        let loggers = Loggers::default();
        let of = |name: &str| loggers.levels().into_iter().find(|(n, _)| *n == name).unwrap().1;
        assert_eq!((of("millrace_log"), of("openraft"), of(ROOT)), ("INFO", "ERROR", "INFO"));
        loggers.change(&[(ROOT, Some("DEBUG")), ("millrace_log", Some("ERROR"))]);
        assert_eq!((of("millrace_log"), of("openraft"), of("millrace_wire")), ("ERROR", "DEBUG", "DEBUG"));
        loggers.change(&[("millrace_log", None)]);
        assert_eq!(of("millrace_log"), "DEBUG");
    }

    #[test]
    fn parts_follow_their_room_until_set() {
        let loggers = Loggers::default();
        let of = |name: &str| loggers.levels().into_iter().find(|(n, _)| *n == name).unwrap().1;
        loggers.change(&[("millrace_broker", Some("WARN")), ("millrace_broker::net", Some("TRACE"))]);
        assert_eq!((of("millrace_broker::net"), of("millrace_broker::run"), of(ROOT)), ("TRACE", "WARN", "INFO"));
        loggers.change(&[("millrace_broker::net", None)]);
        assert_eq!(of("millrace_broker::net"), "WARN");
    }

    #[test]
    fn parts_of_the_broker_exist() {
        for part in LOGGERS.iter().filter_map(|logger| logger.strip_prefix("millrace_broker::")) {
            let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(part);
            assert!(path.is_dir() || path.with_extension("rs").is_file(), "{part}");
        }
    }
}
