//! The audit entry of an administrative call.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use millrace_security::audit::{self, Entry, Outcome};
use parking_lot::Mutex;

use crate::error::Error;

/// Dropping it writes the entry, so a client cannot avoid that by disconnecting.
pub(crate) struct Change {
    entry: Mutex<Entry>,
    is_dry_run: AtomicBool,
}

impl Change {
    pub fn begin(entry: Entry) -> Arc<Change> {
        Arc::new(Change { entry: Mutex::new(entry), is_dry_run: AtomicBool::new(false) })
    }

    pub fn mark_dry_run(&self) {
        self.is_dry_run.store(true, Ordering::Relaxed);
    }

    /// The first resource counts. A later one is a source or a tag.
    pub fn name_resource(&self, arn: &str) {
        let mut entry = self.entry.lock();
        if entry.resource.as_deref().is_none_or(|known| known == "*") {
            entry.resource = Some(arn.to_owned());
        }
    }

    /// An error's message can quote the request, so only its code is written.
    pub fn finish(&self, error: Option<&Error>) {
        let mut entry = self.entry.lock();
        entry.reason = error.map(|error| error.code.to_owned());
        entry.outcome = match error {
            None => Outcome::Success,
            Some(error) if error.status == 500 => Outcome::Unknown,
            Some(_) => Outcome::Failure,
        };
    }
}

impl Drop for Change {
    fn drop(&mut self) {
        if !*self.is_dry_run.get_mut() {
            audit::record(|| self.entry.get_mut().clone());
        }
    }
}
