//! Shifts a process's wall clock through a preloaded library.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::harness::preloaded_library;

const SOURCE: &str = include_str!("clock.c");

/// The wall clock of one process.
pub struct Clock {
    file: File,
    path: PathBuf,
    library: PathBuf,
}

impl Clock {
    /// A clock without an offset. Its file is created in `dir`.
    pub fn new(dir: &Path) -> anyhow::Result<Clock> {
        fs::create_dir_all(dir)?;
        let path = dir.join("clock");
        let file = File::create(&path)?;
        let clock = Clock { file, path, library: preloaded_library("clock", SOURCE)? };
        clock.set(0)?;
        Ok(clock)
    }

    /// The environment variables that the process needs.
    pub fn env(&self) -> [(String, String); 2] {
        let text = |path: &Path| path.display().to_string();
        [("LD_PRELOAD".to_owned(), text(&self.library)), ("MILLRACE_CLOCK".to_owned(), text(&self.path))]
    }

    /// Sets the clock's offset in seconds.
    pub fn set(&self, seconds: i64) -> anyhow::Result<()> {
        Ok(self.file.write_all_at(&seconds.to_ne_bytes(), 0)?)
    }
}
