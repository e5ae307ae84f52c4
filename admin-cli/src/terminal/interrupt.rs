//! Ctrl-C. It ends a verb where it stands, unless the verb has something to put in order first.

use std::cell::Cell;
use std::rc::Rc;

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::error::Error;

/// Whether a verb listens for Ctrl-C itself.
#[derive(Clone, Default)]
pub struct Interrupts(Rc<Cell<bool>>);

impl Interrupts {
    /// Returns at a Ctrl-C that no verb listens for; whoever presses it twice does not want to wait.
    pub async fn unheard(&self) {
        loop {
            if tokio::signal::ctrl_c().await.is_err() {
                std::future::pending::<()>().await;
            }
            if !self.0.replace(false) {
                return;
            }
        }
    }

    /// From now on the verb ends by itself at the first Ctrl-C.
    ///
    /// # Errors
    /// If the system does not tell of signals.
    pub fn listen(&self) -> Result<Stop, Error> {
        let signal = signal(SignalKind::interrupt());
        let signal = signal.map_err(|error| Error::failed(format!("cannot wait for Ctrl-C: {error}"), ""))?;
        self.0.set(true);
        Ok(Stop(signal))
    }
}

/// Tells a verb of Ctrl-C.
pub struct Stop(Signal);

impl Stop {
    /// Returns when it is pressed.
    pub async fn asked(&mut self) {
        self.0.recv().await;
    }
}
