//! The `FORMAT` file, which keeps earlier releases from opening data that they would misread.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use millrace_kv::{StoreError, corrupt, refused};
use parking_lot::Mutex;

pub(crate) const FORMAT_FILE: &str = "FORMAT";
const PREFIX: &str = "millrace-store ";

/// The format of a new store.
pub(crate) const FIRST: u32 = 1;
/// The journal may have write-once segments.
pub(crate) const WRITE_ONCE: u32 = 2;
/// Extent rows may have places, and data files may have holes. Newer formats are refused.
pub(crate) const PLACES: u32 = 3;

/// The format of an open store. It only increases.
pub(crate) struct Format {
    store: PathBuf,
    number: AtomicU32,
    raising: Mutex<()>,
}

impl Format {
    /// `number` is the result of [`read`].
    pub(crate) fn new(store: &Path, number: Option<u32>) -> Format {
        Format { store: store.to_owned(), number: AtomicU32::new(number.unwrap_or(0)), raising: Mutex::new(()) }
    }

    pub(crate) fn is_at_least(&self, number: u32) -> bool {
        self.number.load(Ordering::Acquire) >= number
    }

    /// Durable when it returns.
    pub(crate) fn raise(&self, number: u32) -> io::Result<()> {
        let _raising = self.raising.lock();
        if !self.is_at_least(number) {
            millrace_files::replace(&self.store.join(FORMAT_FILE), format!("{PREFIX}{number}\n"))?;
            self.number.store(number, Ordering::Release);
        }
        Ok(())
    }
}

/// `None` for a new store.
pub(crate) fn read(store: &Path) -> Result<Option<u32>, StoreError> {
    let file = store.join(FORMAT_FILE);
    let text = match std::fs::read(&file) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => {
            return Err(refused(&file, format!("cannot be read ({error}); grant the broker's user read permission")));
        }
    };

    match String::from_utf8_lossy(&text).trim().strip_prefix(PREFIX).and_then(|number| number.parse().ok()) {
        Some(number @ FIRST..=PLACES) => Ok(Some(number)),
        Some(number) if number > PLACES => Err(refused(
            &file,
            format!("the data has format {number}, this version reads up to {PLACES}; use a newer version of Millrace"),
        )),
        // Only a store that was used has a journal beside this file.
        _ if store.join("journal").is_dir() => Err(corrupt(&file, "the file is damaged")),
        _ => Err(refused(&file, "unknown format; check that this is a Millrace data directory")),
    }
}
