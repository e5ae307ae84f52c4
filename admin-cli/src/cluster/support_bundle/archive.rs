//! A ZIP archive that only its owner can read. It gets its name when it is complete, and replaces no file.

use std::fmt::Display;
use std::io::Write;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use crate::error::Error;

pub struct Archive {
    path: PathBuf,
    writer: ZipWriter<NamedTempFile>,
}

fn failed(path: &Path, error: impl Display) -> Error {
    Error::failed(format!("cannot write {}: {error}", path.display()), "")
}

impl Archive {
    pub fn create(path: &Path) -> Result<Archive, Error> {
        if path.symlink_metadata().is_ok() {
            return Err(Error::failed(format!("{} already exists", path.display()), "Name a new file."));
        }

        let directory = path.parent().unwrap_or(Path::new("."));
        let file = NamedTempFile::new_in(directory).map_err(|error| failed(path, error.kind()))?;
        Ok(Archive { path: path.to_owned(), writer: ZipWriter::new(file) })
    }

    pub fn add(&mut self, name: &str, content: &str) -> Result<(), Error> {
        let options = SimpleFileOptions::default().unix_permissions(0o600);
        self.writer.start_file(name, options).map_err(|error| failed(&self.path, error))?;
        self.writer.write_all(content.as_bytes()).map_err(|error| failed(&self.path, error))
    }

    /// Returns the size in bytes.
    pub fn finish(self) -> Result<u64, Error> {
        let Archive { path, writer } = self;
        let temporary = writer.finish().map_err(|error| failed(&path, error))?;
        let file = temporary.persist_noclobber(&path).map_err(|error| failed(&path, error.error))?;
        Ok(file.metadata().map_err(|error| failed(&path, error))?.len())
    }
}
