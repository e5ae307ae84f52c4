//! Ctrl-C handling. It aborts a subcommand immediately unless the subcommand handles it to clean up.

use std::cell::Cell;
use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::rc::Rc;
use std::time::Duration;

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::low_level;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::error::Error;

/// How long a subcommand may clean up after SIGTERM. It may be blocked writing to a full pipe.
const TERMINATION_GRACE: Duration = Duration::from_secs(10);

/// Tracks whether the subcommand handles Ctrl-C itself.
#[derive(Clone, Default)]
pub struct Interrupts(Rc<Cell<bool>>);

impl Interrupts {
    /// Returns on an unhandled Ctrl-C, or on the second one.
    pub async fn unhandled(&self) {
        loop {
            if tokio::signal::ctrl_c().await.is_err() {
                std::future::pending::<()>().await;
            }
            if !self.0.replace(false) {
                return;
            }
        }
    }

    /// Lets the subcommand handle the first Ctrl-C or SIGTERM.
    ///
    /// # Errors
    /// If the signal handler cannot be installed.
    pub fn listen(&self) -> Result<Stop, Error> {
        let signal = signal(SignalKind::interrupt()).and_then(|signal| forward_sigterm().map(|()| signal));
        let signal =
            signal.map_err(|error| Error::failed(format!("failed to install the Ctrl-C handler: {error}"), ""))?;
        self.0.set(true);
        Ok(Stop(signal))
    }
}

/// Turns SIGTERM into Ctrl-C, and terminates the process if it still runs after the grace period.
fn forward_sigterm() -> io::Result<()> {
    let (mut received, notify) = UnixStream::pair()?;
    low_level::pipe::register(SIGTERM, notify)?;
    let forward = move || {
        received.read_exact(&mut [0])?;
        low_level::raise(SIGINT)?;
        std::thread::sleep(TERMINATION_GRACE);
        low_level::emulate_default_handler(SIGTERM)
    };
    std::thread::Builder::new().name("sigterm".to_owned()).spawn(forward).map(drop)
}

/// Notifies a subcommand of Ctrl-C.
pub struct Stop(Signal);

impl Stop {
    /// Waits for Ctrl-C.
    pub async fn asked(&mut self) {
        self.0.recv().await;
    }
}
