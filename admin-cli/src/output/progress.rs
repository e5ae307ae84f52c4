//! Progress bars.

use std::fmt::Write;
use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use console::Term;
use indicatif::{HumanDuration, ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle};

/// The delay before a progress bar appears.
const DISPLAY_DELAY: Duration = Duration::from_secs(1);

const ITEMS: &str = "{wide_bar} {pos}/{len} {msg}, {per_sec}{left}";
const BYTES: &str = "{wide_bar} {msg}{binary_bytes}/{binary_total_bytes}, {binary_bytes_per_sec}{left}";

/// The template without an item count.
const SHARE: &str = "{wide_bar} {percent} %{left}";

/// The template for narrow terminals.
const SHORT: &str = "{percent} %{left}";
/// The width that the full templates need.
const MIN_COLUMNS: u16 = 80;

/// A progress bar on standard error, with rate and remaining time. It appears after a second, and only on a terminal.
pub struct Progress {
    bar: ProgressBar,
    begun: Instant,
    /// Whether the bar is displayed.
    shown: bool,
}

impl Progress {
    /// Counts up to `total` named items, such as `replicas`.
    pub fn items(total: u64, what: &str) -> Progress {
        Progress::new(ITEMS, total, what)
    }

    /// Shows a percentage of `total`.
    pub fn share(total: u64) -> Progress {
        Progress::new(SHARE, total, "")
    }

    /// Counts bytes.
    pub fn bytes(total: u64) -> Progress {
        Progress::new(BYTES, total, "")
    }

    fn new(template: &str, total: u64, what: &str) -> Progress {
        let bar = ProgressBar::with_draw_target(Some(total), ProgressDrawTarget::hidden());
        let width = Term::stderr().size_checked().map_or(MIN_COLUMNS, |(_, columns)| columns);
        let template = if width < MIN_COLUMNS { SHORT } else { template };
        // A test validates the templates.
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style.progress_chars("=> ").with_key("left", left));
        }
        bar.set_message(what.to_owned());
        Progress { bar, begun: Instant::now(), shown: false }
    }

    /// Whether the bar is visible, so that polling for progress is worthwhile.
    pub fn is_visible(&self) -> bool {
        self.begun.elapsed() > DISPLAY_DELAY && io::stderr().is_terminal()
    }

    /// Sets the text beside the byte count, and the total bytes.
    pub fn note(&mut self, words: String, total: u64) {
        self.bar.set_message(words);
        self.bar.set_length(total);
    }

    /// Prints a line above the bar.
    pub fn line(&self, line: &str) {
        self.bar.suspend(|| eprintln!("{line}"));
    }

    /// Sets the current position.
    pub fn at(&mut self, done: u64) {
        if !self.shown && self.begun.elapsed() > DISPLAY_DELAY {
            self.bar.set_draw_target(ProgressDrawTarget::stderr());
            self.shown = true;
        }
        self.bar.set_position(done);
        self.bar.tick();
    }
}

/// Writes the remaining time, which is unknown until there is progress.
fn left(state: &ProgressState, out: &mut dyn Write) {
    if state.pos() > 0 {
        // Writing to memory cannot fail.
        write!(out, ", {:#} left", HumanDuration(state.eta())).unwrap_or_default();
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_templates_are_valid() {
        assert!([ITEMS, BYTES, SHARE, SHORT].iter().all(|template| ProgressStyle::with_template(template).is_ok()));
    }
}
