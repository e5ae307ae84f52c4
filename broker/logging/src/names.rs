//! Logger names, and the modules that each one controls.
//!
//! Logger names are public API, while `tracing` targets are module paths. When a module moves, edit its row here.

use std::fmt;

use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

pub const BROKER: &str = "millrace_broker";

/// Each logger, with the target prefixes that it controls besides its own name. The longest matching prefix wins.
pub const LOGGERS: &[(&str, &[&str])] = &[
    ("h2", &[]),
    ("millrace::audit", &[]),
    (BROKER, &["millrace_client", "millrace_core"]),
    ("millrace_broker::api", &["millrace_api"]),
    (
        "millrace_broker::aws",
        &[
            "millrace_aws",
            "millrace_broker::services::aws",
            "millrace_delivery",
            "millrace_dynamodb",
            "millrace_firehose",
            "millrace_kinesis",
            "millrace_lambda",
            "millrace_leases",
            "millrace_video",
        ],
    ),
    ("millrace_broker::config", &["millrace_config"]),
    (
        "millrace_broker::glue",
        &[
            "millrace_core::coordinator",
            "millrace_core::storage::directory_assignments",
            "millrace_core::transactions::producer_id_blocks",
            "millrace_core::replication",
        ],
    ),
    ("millrace_broker::http", &["millrace_http"]),
    ("millrace_broker::login", &["millrace_api::authentication"]),
    ("millrace_broker::metrics", &["millrace_core::metrics"]),
    ("millrace_broker::net", &["millrace_net"]),
    ("millrace_broker::run", &["millrace_core::storage::integrity", "millrace_logging", "millrace_tasks"]),
    ("millrace_broker::storage", &["millrace_core::backup::snapshots", "millrace_core::storage"]),
    ("millrace_broker::tls", &["millrace_core::security::controller_tls", "millrace_net::tls"]),
    ("millrace_broker::token_keys", &["millrace_core::security::jwks"]),
    ("millrace_controller", &[]),
    ("millrace_groups", &["millrace_coordinator"]),
    ("millrace_link", &[]),
    ("millrace_log", &["millrace_core::storage::cleaner", "millrace_records"]),
    ("millrace_metadata", &[]),
    ("millrace_registry", &["millrace_formats"]),
    ("millrace_replica", &[]),
    ("millrace_rpc", &[]),
    ("millrace_security", &[]),
    ("millrace_share", &["millrace_core::share"]),
    ("millrace_state", &[]),
    ("millrace_store", &["millrace_kv"]),
    ("millrace_tiering", &["millrace_core::tiering"]),
    ("millrace_transactions", &["millrace_core::peers", "millrace_core::transactions"]),
    ("millrace_wire", &[]),
    ("object_store", &[]),
    ("openraft", &[]),
    ("rustls", &[]),
    ("tonic", &[]),
];

/// All pairs of logger name and target prefix.
pub fn prefixes() -> impl Iterator<Item = (&'static str, &'static str)> {
    LOGGERS.iter().flat_map(|(name, more)| [name].into_iter().chain(*more).map(move |prefix| (*name, *prefix)))
}

/// The logger that controls one of Millrace's own targets.
fn logger_of(target: &str) -> Option<&'static str> {
    let matching = prefixes().filter(|(name, prefix)| name.starts_with("millrace") && target.starts_with(prefix));
    matching.max_by_key(|(_, prefix)| prefix.len()).map(|(name, _)| name)
}

/// Prints the logger name in place of the module path, so that a log line shows a name that operators can set.
///
/// `tracing` cannot change the target of an event, so the formatted line is edited. Libraries keep their targets.
pub struct ShowLogger<F> {
    pub format: F,
    pub json: bool,
}

impl<S, N, F> FormatEvent<S, N> for ShowLogger<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, cx: &FmtContext<'_, S, N>, mut out: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let target = event.metadata().target();
        let Some(logger) = logger_of(target) else { return self.format.format_event(cx, out, event) };
        let mut line = String::new();
        self.format.format_event(cx, Writer::new(&mut line), event)?;
        // A field may contain the same text. The target precedes the fields in text, and follows them in JSON.
        if let Some(at) = if self.json { line.rfind(target) } else { line.find(target) } {
            line.replace_range(at..at + target.len(), logger);
        }
        out.write_str(&line)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, pipe};
    use std::path::Path;

    use super::*;

    #[test]
    fn every_module_in_the_table_exists() {
        for (logger, more) in LOGGERS {
            let own = (more.is_empty() && logger.starts_with(BROKER)).then_some(logger);
            for (package, module) in more.iter().chain(own).filter_map(|prefix| prefix.split_once("::")) {
                let dir =
                    package.replace(BROKER, "server").replace("millrace_net", "protocol/net").replace("millrace_", "");
                let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(dir);
                let path = dir.join("src").join(module.replace("::", "/"));
                assert!(path.is_dir() || path.with_extension("rs").is_file(), "{package}::{module}");
            }
        }
    }

    fn line(json: bool) -> String {
        let (mut reader, writer) = pipe().unwrap();
        let output = tracing_subscriber::fmt().with_writer(std::sync::Arc::new(writer));
        let log = || tracing::info!(target: "millrace_net::tls::reload", "in millrace_net::tls::reload");
        if json {
            let output = output.json().flatten_event(true).map_event_format(|format| ShowLogger { format, json });
            tracing::subscriber::with_default(output.finish(), log);
        } else {
            let output = output.map_event_format(|format| ShowLogger { format, json });
            tracing::subscriber::with_default(output.finish(), log);
        }
        let mut line = String::new();
        reader.read_to_string(&mut line).unwrap();
        line
    }

    #[test]
    fn log_lines_show_the_logger_name() {
        let text = line(false);
        assert!(text.ends_with(" INFO millrace_broker::tls: in millrace_net::tls::reload\n"), "{text}");
        let json: serde_json::Value = serde_json::from_str(&line(true)).unwrap();
        assert_eq!(json["target"], "millrace_broker::tls");
        assert_eq!(json["message"], "in millrace_net::tls::reload");
        assert_eq!(logger_of("openraft::core"), None);
    }
}
