//! How far something is that takes a while.

use std::fmt::Write;
use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use console::Term;
use indicatif::{HumanDuration, ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle};

/// Whoever waits for less does not need to be told.
const PATIENCE: Duration = Duration::from_secs(1);

const ITEMS: &str = "{wide_bar} {pos}/{len} {msg}, {per_sec}{left}";
const BYTES: &str = "{wide_bar} {msg}{binary_bytes}/{binary_total_bytes}, {binary_bytes_per_sec}{left}";

/// Where the number of things says nothing.
const SHARE: &str = "{wide_bar} {percent} %{left}";

/// Of all, where they have no room.
const SHORT: &str = "{percent} %{left}";
/// Columns that they need.
const ROOM: u16 = 80;

/// A line on standard error with rate and remaining time. It appears after a second, and on a terminal only.
pub struct Progress {
    bar: ProgressBar,
    begun: Instant,
    /// Whether the line is there.
    shown: bool,
}

impl Progress {
    /// Counts up to `total` of what is named, as in `replicas`.
    pub fn items(total: u64, what: &str) -> Progress {
        Progress::new(ITEMS, total, what)
    }

    /// Shows a share of `total`, whatever that is.
    pub fn share(total: u64) -> Progress {
        Progress::new(SHARE, total, "")
    }

    /// Counts bytes.
    pub fn bytes(total: u64) -> Progress {
        Progress::new(BYTES, total, "")
    }

    fn new(template: &str, total: u64, what: &str) -> Progress {
        let bar = ProgressBar::with_draw_target(Some(total), ProgressDrawTarget::hidden());
        let width = Term::stderr().size_checked().map_or(ROOM, |(_, columns)| columns);
        let template = if width < ROOM { SHORT } else { template };
        // A wrong template is seen by the test.
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style.progress_chars("=> ").with_key("left", left));
        }
        bar.set_message(what.to_owned());
        Progress { bar, begun: Instant::now(), shown: false }
    }

    /// Whether anybody sees the line now, so that it is worth asking how far things are.
    pub fn is_seen(&self) -> bool {
        self.begun.elapsed() > PATIENCE && io::stderr().is_terminal()
    }

    /// What is counted besides the bytes, and how many bytes there are in all.
    pub fn note(&mut self, words: String, total: u64) {
        self.bar.set_message(words);
        self.bar.set_length(total);
    }

    /// A line of its own, above this one.
    pub fn say(&self, line: &str) {
        self.bar.suspend(|| eprintln!("{line}"));
    }

    /// So much is done.
    pub fn at(&mut self, done: u64) {
        if !self.shown && self.begun.elapsed() > PATIENCE {
            self.bar.set_draw_target(ProgressDrawTarget::stderr());
            self.shown = true;
        }
        self.bar.set_position(done);
        self.bar.tick();
    }
}

/// How long it still takes. Nobody knows before something has happened.
fn left(state: &ProgressState, out: &mut dyn Write) {
    if state.pos() > 0 {
        // The line is made in memory.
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
    fn the_templates_are_right() {
        assert!([ITEMS, BYTES, SHARE, SHORT].iter().all(|template| ProgressStyle::with_template(template).is_ok()));
    }
}
