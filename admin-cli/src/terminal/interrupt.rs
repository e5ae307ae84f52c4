//! Ctrl-C handling. It aborts a subcommand immediately unless the subcommand handles it to clean up.

use std::cell::Cell;
use std::rc::Rc;

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::error::Error;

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

    /// Lets the subcommand handle the first Ctrl-C.
    ///
    /// # Errors
    /// If the signal handler cannot be installed.
    pub fn listen(&self) -> Result<Stop, Error> {
        let signal = signal(SignalKind::interrupt());
        let signal =
            signal.map_err(|error| Error::failed(format!("failed to install the Ctrl-C handler: {error}"), ""))?;
        self.0.set(true);
        Ok(Stop(signal))
    }
}

/// Notifies a subcommand of Ctrl-C.
pub struct Stop(Signal);

impl Stop {
    /// Waits for Ctrl-C.
    pub async fn asked(&mut self) {
        self.0.recv().await;
    }
}
