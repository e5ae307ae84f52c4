//! Terminal prompts. They read a whole line, and discard input typed before the prompt.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::termios::{LocalModes, OptionalActions, QueueSelector, Termios, tcflush, tcgetattr, tcsetattr};
use signal_hook::consts::SIGINT;
use signal_hook::flag;
use signal_hook::low_level::unregister;

use crate::error::Error;

/// The poll interval for a Ctrl-C whose signal did not interrupt the wait.
const POLL_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 200_000_000 };

/// Prompts and returns the line without its terminator; empty at end of input.
///
/// # Errors
/// On Ctrl-C, or if standard input is not a terminal.
pub fn ask(question: &str) -> Result<String, Error> {
    let interrupted = Arc::new(AtomicBool::new(false));
    let handler = flag::register(SIGINT, interrupted.clone()).map_err(prompt_failed)?;
    let response = tcflush(io::stdin(), QueueSelector::IFlush).map_err(prompt_failed).and_then(|()| {
        eprint!("{question} ");
        listen(&interrupted)
    });
    unregister(handler);
    response
}

/// Prompts without echo.
pub fn ask_secret(question: &str) -> Result<String, Error> {
    let hidden = EchoGuard::begin().map_err(prompt_failed)?;
    let response = ask(question);
    drop(hidden);
    eprintln!();
    response
}

/// Polls for a line, because a plain read would restart after a signal.
fn listen(interrupted: &AtomicBool) -> Result<String, Error> {
    loop {
        let polled = poll(&mut [PollFd::new(&io::stdin(), PollFlags::IN)], Some(&POLL_INTERVAL));
        if interrupted.load(Ordering::Relaxed) {
            return Err(Error::Interrupted);
        }
        match polled {
            Ok(0) | Err(Errno::INTR) => {}
            Ok(_) => break,
            Err(error) => return Err(prompt_failed(error)),
        }
    }

    let mut line = String::new();
    io::stdin().read_line(&mut line).map_err(prompt_failed)?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

fn prompt_failed(error: impl Into<io::Error>) -> Error {
    Error::failed(format!("failed to prompt: {}", error.into()), "")
}

/// Disables terminal echo until dropped.
struct EchoGuard(Termios);

impl EchoGuard {
    fn begin() -> rustix::io::Result<EchoGuard> {
        let before = tcgetattr(io::stdin())?;
        let mut now = before.clone();
        now.local_modes.remove(LocalModes::ECHO);
        tcsetattr(io::stdin(), OptionalActions::Flush, &now)?;
        Ok(EchoGuard(before))
    }
}

impl Drop for EchoGuard {
    fn drop(&mut self) {
        // This fails only if the terminal is gone.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}
