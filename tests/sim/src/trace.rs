//! An event trace for debugging a failing seed.

use std::fmt;

/// Maximum number of lines kept.
const LINES_MAX: usize = 200_000;

/// Collects lines if tracing is enabled.
#[derive(Debug, Default)]
pub struct Trace {
    lines: Option<Vec<String>>,
}

impl Trace {
    pub fn new(enabled: bool) -> Trace {
        Trace { lines: enabled.then(Vec::new) }
    }

    pub fn is_enabled(&self) -> bool {
        self.lines.is_some()
    }

    /// Records an event at `now_us`.
    pub fn record(&mut self, now_us: u64, text: fmt::Arguments<'_>) {
        if let Some(lines) = &mut self.lines
            && lines.len() < LINES_MAX
        {
            lines.push(format!("{:>6}.{:03} {text}", now_us / 1000, now_us % 1000));
        }
    }

    pub fn take(&mut self) -> Vec<String> {
        self.lines.take().unwrap_or_default()
    }
}
