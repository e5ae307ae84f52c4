//! Counters for each flow, the warnings that go with them, and the `/metrics` page.

use std::io::Write;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use millrace_metadata::names::escape_controls;
use prometheus::{IntCounter, IntGauge, Opts, Registry, TextEncoder};
use tokio::net::TcpListener;

use crate::config::Flow;

/// A flow warns about each kind of problem at most this often. Its counter has every occurrence.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy)]
pub enum Problem {
    Conversion,
    Truncation,
    InvalidUtf8,
    FieldCount,
    Read,
    Send,
    Disappeared,
    Hole,
    PossibleCopy,
}

/// In the order of [`Problem`].
const PROBLEMS: [(&str, &str); 9] = [
    ("conversion_errors_total", "Records that could not be converted"),
    ("truncated_records_total", "Records that were cut to the destination's size limit"),
    ("invalid_utf8_records_total", "Converted records in which invalid UTF-8 was replaced"),
    ("field_count_mismatches_total", "Converted CSV rows with more or fewer fields than names"),
    ("read_errors_total", "Failed attempts to list or read a file"),
    ("send_errors_total", "Requests that failed wholly or partly, and were retried"),
    ("disappeared_files_total", "Followed files that are gone without a rotated form"),
    ("dropped_nul_bytes_total", "NUL bytes that were dropped as a hole in a file"),
    ("unrecognized_files_total", "Files that are not sent, but may have earlier lines of followed files"),
];

pub struct FlowMetrics {
    name: String,
    pub files: IntGauge,
    pub unread_bytes: IntGauge,
    pub read_bytes: IntCounter,
    pub sent_records: IntCounter,
    pub sent_bytes: IntCounter,
    /// Each has the time of its last warning.
    problems: Vec<(IntCounter, Mutex<Option<Instant>>)>,
}

impl FlowMetrics {
    pub fn register(flow: &Flow, registry: &Registry) -> prometheus::Result<FlowMetrics> {
        let (destination, pattern) = flow.id();
        let options = |name: &str, help: &str| {
            let options = Opts::new(format!("millrace_agent_{name}"), help);
            options.const_label("destination", &destination).const_label("file_pattern", &pattern)
        };
        let counter = |name, help| {
            let counter = IntCounter::with_opts(options(name, help))?;
            registry.register(Box::new(counter.clone())).map(|()| counter)
        };
        let gauge = |name, help| {
            let gauge = IntGauge::with_opts(options(name, help))?;
            registry.register(Box::new(gauge.clone())).map(|()| gauge)
        };
        let problems = PROBLEMS.iter().map(|(name, help)| Ok((counter(*name, *help)?, Mutex::default())));

        Ok(FlowMetrics {
            problems: problems.collect::<prometheus::Result<_>>()?,
            files: gauge("files", "Files that the flow follows")?,
            unread_bytes: gauge("unread_bytes", "Bytes on disk that have not been read into a record")?,
            read_bytes: counter("read_bytes_total", "Bytes read from files")?,
            sent_records: counter("sent_records_total", "Records that the destination acknowledged")?,
            sent_bytes: counter("sent_bytes_total", "Bytes of the acknowledged records")?,
            name: destination.clone(),
        })
    }

    pub fn report(&self, problem: Problem, message: impl FnOnce() -> String) {
        self.report_many(problem, 1, message);
    }

    pub fn report_many(&self, problem: Problem, count: u64, message: impl FnOnce() -> String) {
        let (counter, warned) = &self.problems[problem as usize];
        counter.inc_by(count);
        let mut warned = warned.lock().unwrap_or_else(PoisonError::into_inner);
        if warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned = Some(Instant::now());
            let total = if counter.get() > count { format!(" ({} so far)", counter.get()) } else { String::new() };
            log(&format!("{}: {}{total}", self.name, message()));
        }
    }

    pub fn count(&self, problem: Problem) -> u64 {
        self.problems[problem as usize].0.get()
    }
}

/// Writes one line to standard error. File names and servers' messages cannot control the terminal.
pub fn log(message: &str) {
    // The agent keeps sending if its log is closed.
    let _ = writeln!(std::io::stderr(), "millrace: {}", escape_controls(message));
}

pub async fn serve(listener: TcpListener, registry: Registry) {
    let page = move || async move {
        (
            [(CONTENT_TYPE, prometheus::TEXT_FORMAT)],
            TextEncoder::new().encode_to_string(&registry.gather()).unwrap_or_default(),
        )
    };
    if let Err(error) = axum::serve(listener, Router::new().route("/metrics", axum::routing::get(page))).await {
        log(&format!("the metrics listener failed: {error}"));
    }
}
