//! The audit log: one JSON line for each authentication, denial and administrative change.
//!
//! A process has at most one, like its ordinary log. Without it, [`record`] costs one atomic load.

mod entry;
mod summary;

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use millrace_tasks::critical_thread;
use parking_lot::Mutex;
use rustix::fs::OFlags;

pub use self::entry::{Entry, Event, Outcome};
use self::summary::Window;

/// How often summaries are written and the file is reopened.
const WINDOW: Duration = Duration::from_secs(5);
/// How long the lines of one window may wait for a full pipe. They block the threads that serve all requests.
const MAX_WAIT: Duration = Duration::from_millis(500);
const RETRY_INTERVAL: Duration = Duration::from_millis(1);

static LOG: OnceLock<Mutex<Log>> = OnceLock::new();

struct Log {
    path: PathBuf,
    file: File,
    window: Window,
    /// Lines that could not be written in this window, and the last cause.
    lost_lines: u64,
    error: Option<io::Error>,
    has_partial_line: bool,
    /// The rest of [`MAX_WAIT`].
    wait_left: Duration,
}

/// Appends this process's entries to a file. The first call selects it.
pub fn open(path: &Path) -> io::Result<()> {
    let log = Log {
        path: path.to_owned(),
        file: open_file(path)?,
        window: Window::default(),
        lost_lines: 0,
        error: None,
        has_partial_line: false,
        wait_left: MAX_WAIT,
    };
    if LOG.set(Mutex::new(log)).is_ok() {
        std::thread::Builder::new()
            .name("audit-log".to_owned())
            .spawn(|| critical_thread("audit-log", flush_periodically))?;
    }
    Ok(())
}

fn flush_periodically() {
    loop {
        std::thread::sleep(WINDOW);
        flush();
    }
}

#[inline]
pub fn is_enabled() -> bool {
    LOG.get().is_some()
}

/// Writes the entry before it returns, unless it is part of a flood. No field may hold a secret.
#[inline]
pub fn record(entry: impl FnOnce() -> Entry) {
    let Some(log) = LOG.get() else { return };
    let entry = entry().truncated();

    let mut log = log.lock();
    if log.window.admits(&entry) {
        log.write(&entry);
    }
}

/// Writes the summaries, and follows a rotation of the file.
pub fn flush() {
    let Some(mut log) = LOG.get().map(Mutex::lock) else { return };
    for summary in std::mem::take(&mut log.window).summaries() {
        log.write(&summary);
    }

    // Waiting again for a reader that is still stalled would only delay requests.
    if log.lost_lines == 0 {
        log.wait_left = MAX_WAIT;
    }

    if let Err(error) = log.reopen() {
        log.error = Some(error);
    }
    if let Some(error) = log.error.take() {
        let lost_lines = std::mem::take(&mut log.lost_lines);
        tracing::error!(target: "millrace::audit", path = %log.path.display(), %error, lost_lines, "failed to write the audit log");
    }
}

fn append_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.append(true).create(true).mode(0o600);
    options
}

/// Waits for the reader of a pipe.
fn open_file(path: &Path) -> io::Result<File> {
    let file = append_options().open(path)?;
    if file.metadata()?.file_type().is_fifo() {
        rustix::io::ioctl_fionbio(&file, true)?;
    }
    Ok(file)
}

impl Log {
    /// Never waits for the reader of a pipe, because requests wait for the lock.
    fn reopen(&mut self) -> io::Result<()> {
        let pipe = self.file.metadata().ok().filter(|open| open.file_type().is_fifo());
        if let Some(open) = &pipe
            && self.path.metadata().is_ok_and(|now| (now.dev(), now.ino()) == (open.dev(), open.ino()))
        {
            return Ok(());
        }

        // A file in place of a removed pipe would keep its reader from creating it again.
        let no_wait = OFlags::NONBLOCK.bits().cast_signed();
        self.file = append_options().create(pipe.is_none()).custom_flags(no_wait).open(&self.path)?;
        Ok(())
    }

    fn write(&mut self, entry: &Entry) {
        if let Err(error) = entry.line().and_then(|line| self.write_line(line)) {
            self.lost_lines += 1;
            self.error = Some(error);
        }
    }

    fn write_line(&mut self, mut line: Vec<u8>) -> io::Result<()> {
        if self.has_partial_line {
            line.insert(0, b'\n');
        }

        let mut rest = line.as_slice();
        while !rest.is_empty() {
            match self.file.write(rest) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    rest = &rest[written..];
                    self.has_partial_line = !rest.is_empty();
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock && !self.wait_left.is_zero() => {
                    std::thread::sleep(RETRY_INTERVAL);
                    self.wait_left = self.wait_left.saturating_sub(RETRY_INTERVAL);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
