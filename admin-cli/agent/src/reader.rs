//! A flow's reading side: scans for files and reads them into batches, on its own thread.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::batch::{Batcher, Stopped};
use crate::config::Flow;
use crate::metrics::{FlowMetrics, Problem, log};
use crate::records::Parser;
use crate::split::Following;
use crate::tail::{Cursor, Initial, Presence, State, Tail, Tracker, first_line};

/// After this time without a write, a record of several lines is complete, and so is a rotated file's last line.
const SETTLE: Duration = Duration::from_secs(2);
/// Scanning many files takes at most one part in this many of the time.
const SCAN_SHARE: u32 = 10;
/// A pass that read this much is followed by the next without a pause.
const BUSY_BYTES: u64 = 1 << 20;
/// A file that is written continuously never settles.
const MAX_ONCE_WAIT: Duration = Duration::from_secs(15);
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub struct Reader {
    pub flow: Arc<Flow>,
    pub tracker: Tracker,
    pub metrics: Arc<FlowMetrics>,
    pub stop: Arc<AtomicBool>,
}

/// What one pass over the files did.
#[derive(Debug, Default, Clone, Copy)]
pub struct Pass {
    pub bytes_read: u64,
    /// More records may follow without another write.
    pub unsettled: bool,
    scan_time: Duration,
}

enum Interruption {
    Stopped,
    Io(io::Error),
}

impl From<io::Error> for Interruption {
    fn from(error: io::Error) -> Interruption {
        Interruption::Io(error)
    }
}

impl From<Stopped> for Interruption {
    fn from(_: Stopped) -> Interruption {
        Interruption::Stopped
    }
}

impl Reader {
    /// Reads until the agent stops, or with `once` until a pass leaves nothing to wait for.
    pub fn run(mut self, batcher: &mut Batcher<'_>, once: bool) -> Result<(), Stopped> {
        let mut first_pass = None;
        while let Ok(pass) = self.pass(batcher) {
            if once && (!pass.unsettled || first_pass.get_or_insert_with(Instant::now).elapsed() > MAX_ONCE_WAIT) {
                self.warn_of_unsent_ends();
                break;
            }
            batcher.flush_if_due()?;
            let pause = if pass.bytes_read < BUSY_BYTES { self.flow.poll_interval } else { Duration::ZERO };
            let next = Instant::now() + pause.max(pass.scan_time * SCAN_SHARE);
            while Instant::now() < next && !self.stop.load(Ordering::Relaxed) {
                std::thread::sleep(next.saturating_duration_since(Instant::now()).min(STOP_CHECK_INTERVAL));
                batcher.flush_if_due()?;
            }
        }

        batcher.flush()
    }

    fn warn_of_unsent_ends(&self) {
        for tail in self.tracker.files.iter().filter(|tail| !tail.is_lost() && tail.unread_bytes() > 0) {
            let path = tail.path.display();
            let bytes = tail.unread_bytes();
            log(&format!("the last {bytes} bytes of {path} were not sent; an incomplete record waits for its end"));
        }
    }

    /// Scans, then reads each file up to its current size.
    pub fn pass(&mut self, batcher: &mut Batcher<'_>) -> Result<Pass, Stopped> {
        if self.stop.load(Ordering::Relaxed) {
            return Err(Stopped);
        }

        let start = Instant::now();
        self.tracker.scan(Initial::Start);
        let mut pass = Pass { scan_time: start.elapsed(), ..Pass::default() };
        for change in self.tracker.changes.drain(..) {
            batcher.add_change(change);
        }
        self.update_metrics();

        let mut budget = self.tracker.open_file_budget();
        let mut errors = Vec::new();
        let reading = Reading { flow: &self.flow, metrics: &self.metrics, stop: &self.stop };
        let failures = &self.tracker.failures;
        let is_due = |tail: &&mut Tail| !tail.is_lost() && !tail.is_finished() && !failures.contains_key(&tail.path);

        for tail in self.tracker.files.iter_mut().filter(is_due) {
            let was_open = tail.content.is_some();
            match reading.read(tail, batcher, &mut pass) {
                Ok(()) => {}
                Err(Interruption::Io(error)) => errors.push((tail.path.clone(), error)),
                Err(Interruption::Stopped) => return Err(Stopped),
            }

            // Newer files wait until the next scan has found the rest of this one.
            if tail.is_lost() || errors.last().is_some_and(|(_, error)| error.kind() == io::ErrorKind::NotFound) {
                break;
            }

            let opened = !was_open && tail.content.is_some();
            match tail.presence {
                Presence::Listed if tail.gzip || opened && budget == 0 => tail.content = None,
                _ => budget = budget.saturating_sub(usize::from(opened)),
            }
        }

        for (path, error) in errors {
            self.tracker.failed(&path, error);
        }
        self.update_metrics();
        pass.unsettled |= self.tracker.postponed;
        Ok(pass)
    }

    pub fn update_metrics(&mut self) {
        for (path, error) in self.tracker.errors.drain(..) {
            self.metrics.report(Problem::Read, || format!("cannot read {}: {error}", path.display()));
        }

        for path in self.tracker.disappeared.drain(..) {
            let remedy = "if it was rotated to another name or directory, add that to filePattern";
            let message = || {
                format!("{} has disappeared, and lines that were not read yet are not sent; {remedy}", path.display())
            };
            self.metrics.report(Problem::Disappeared, message);
        }

        for (copy, live) in self.tracker.possible_copies.drain(..) {
            let remedy = "if it has, add its name to filePattern";
            let message = || {
                format!("{} is not sent, but may have earlier lines of {}; {remedy}", copy.display(), live.display())
            };
            self.metrics.report(Problem::PossibleCopy, message);
        }

        for path in self.tracker.unknown_headers.drain(..) {
            let path = path.display();
            log(&format!("{path} follows a truncation of an unknown header, so its first lines are skipped as one"));
        }

        self.metrics.files.set(self.tracker.files.iter().filter(|tail| !tail.is_lost()).count() as i64);
        self.metrics.unread_bytes.set(self.tracker.files.iter().map(Tail::unread_bytes).sum::<u64>() as i64);
    }
}

/// Reads one file at a time.
struct Reading<'a> {
    flow: &'a Flow,
    metrics: &'a FlowMetrics,
    stop: &'a AtomicBool,
}

impl Reading<'_> {
    fn read(&self, tail: &mut Tail, batcher: &mut Batcher<'_>, pass: &mut Pass) -> Result<(), Interruption> {
        let is_unchanged = tail.waiting.is_some() && tail.waiting == tail.stamp().zip(Some(self.following(tail)));
        if !is_unchanged || tail.is_padded() {
            // The scan may be long ago if the destination is slow, and only a fresh stamp shows that the file is idle.
            let stamp = tail.open()?.stamp()?;
            tail.observe(stamp);
            let size = if tail.gzip { u64::MAX } else { tail.measure(stamp)? };
            let following = self.following(tail);
            if !self.read_to(size, following, tail, batcher, pass)? {
                // The next scan looks for the copy.
                tail.lose(true);
                pass.unsettled = true;
                return Ok(());
            }
            tail.waiting = Some((stamp, following));
        }

        let waits_for_more = tail.waiting.is_some_and(|(_, following)| following == Following::Anything);
        pass.unsettled |= waits_for_more && !tail.is_finished();
        Ok(())
    }

    fn following(&self, tail: &Tail) -> Following {
        let idle = tail.idle();
        let timed_out = self.flow.partial_line_timeout.is_some_and(|timeout| idle >= timeout);
        match idle >= SETTLE {
            _ if tail.gzip || timed_out => Following::Nothing,
            true if tail.replaced => Following::Nothing,
            true => Following::NoMoreLines,
            false => Following::Anything,
        }
    }

    /// Returns false if the content before the cursor has changed.
    fn read_to(
        &self,
        size: u64,
        following: Following,
        tail: &mut Tail,
        batcher: &mut Batcher<'_>,
        pass: &mut Pass,
    ) -> Result<bool, Interruption> {
        let path = tail.path.clone();
        let parser = Parser { flow: self.flow, metrics: self.metrics, path: &path };
        while !self.stop.load(Ordering::Relaxed) {
            let mut cursor = tail.position.cursor;
            let wanted = size.saturating_sub(cursor.offset).min(parser.chunk_bytes() as u64) as usize;
            // One read has both the bytes before the cursor and the new ones, so a truncation cannot come between.
            let chunk = tail.open()?.read(cursor.window_start(), cursor.window() + wanted)?;
            if !cursor.has_tail(&chunk) || !tail.gzip && chunk.len() < cursor.window() + wanted {
                return Ok(false);
            }

            let data = &chunk[cursor.window()..];
            if cursor.offset == 0 && matches!(data, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) {
                return Err(io::Error::other("it is UTF-16; write it as UTF-8, or convert it with iconv").into());
            }

            if cursor.offset == 0 && !data.contains(&b'\n') && data.trim_ascii_end().contains(&b'\r') {
                let message = || format!("{} has CR but no LF, and only LF or CRLF ends a line", path.display());
                self.metrics.report(Problem::Read, message);
            }

            let last = data.len() < parser.chunk_bytes();
            let following = if last { following } else { Following::Anything };
            if self.flow.header_lines > 0 && !check_header(tail, &mut cursor, data, following) {
                return Ok(true);
            }

            let used = parser.parse(data, &mut cursor, following, |record, start, bytes| {
                let mut end = *start;
                end.advance(&chunk, bytes);
                batcher.add_record(record, tail.id, end)
            })?;
            cursor.advance(&chunk, used);

            let ended = cursor.state == State::Ended;
            let finished = tail.stamp().filter(|_| ended || last && used == data.len() && !tail.may_fill_padding());
            if cursor != tail.position.cursor || finished != tail.position.finished {
                tail.move_to(cursor);
                tail.position.finished = finished;
                batcher.add_change((tail.id, Some(tail.position.clone())));
            }

            pass.bytes_read += used as u64;
            self.metrics.read_bytes.inc_by(used as u64);
            self.metrics.unread_bytes.sub(if tail.gzip {
                0
            } else {
                (used as i64).min(self.metrics.unread_bytes.get())
            });
            if last || ended {
                return Ok(true);
            }
        }

        Err(Interruption::Stopped)
    }
}

/// Notes the file's first line. After a truncation, it starts a header only if it is the same as before. Returns false while
/// too little is written to decide that.
fn check_header(tail: &mut Tail, cursor: &mut Cursor, data: &[u8], following: Following) -> bool {
    if cursor.offset > 0 || data.is_empty() {
        return true;
    }

    let line = first_line(data);
    match tail.position.first_line {
        Some(_) if line.is_none() && following != Following::Nothing => return false,
        Some(earlier) if line != Some(earlier) => {
            let path = tail.path.display();
            log(&format!("{path} does not start with its earlier header after a truncation, so no line is skipped"));
            cursor.header_lines = 0;
        }
        Some(_) => {}
        None => tail.position.first_line = line,
    }
    true
}

#[cfg(test)]
mod tests;
