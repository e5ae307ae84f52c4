//! Atomic and durable file replacement. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use tempfile::{Builder, NamedTempFile};

/// Replaces a file that has one writer at a time. The temporary file is `NAME.new`, so crashes leave at most one.
pub fn replace(path: &Path, content: impl AsRef<[u8]>) -> io::Result<()> {
    let name = path.file_name().unwrap_or_default();
    let file =
        Builder::new().prefix(name).rand_bytes(0).suffix(".new").make_in(parent(path), |new| File::create(new))?;
    Replacement { file, target: path.to_owned() }.commit_with(content.as_ref())
}

/// Replaces a file that only its owner may read. Of concurrent writers, the last one wins.
pub fn replace_private(path: &Path, content: impl AsRef<[u8]>) -> io::Result<()> {
    Replacement::private(path)?.commit_with(content.as_ref())
}

/// Renames a file or a directory durably.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync(parent(to))
}

/// Makes a file's content or a directory's entries durable.
pub fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// The next content of a file, written in parts. Dropping it leaves the file unchanged.
pub struct Replacement {
    file: NamedTempFile,
    target: PathBuf,
}

impl Replacement {
    /// As [`replace_private`].
    pub fn private(target: &Path) -> io::Result<Replacement> {
        Ok(Replacement { file: NamedTempFile::new_in(parent(target))?, target: target.to_owned() })
    }

    /// The temporary file.
    pub fn file(&self) -> &File {
        self.file.as_file()
    }

    pub fn commit(mut self) -> io::Result<()> {
        self.file().sync_all()?;
        rename(self.file.path(), &self.target)?;
        self.file.disable_cleanup(true);
        Ok(())
    }

    fn commit_with(mut self, content: &[u8]) -> io::Result<()> {
        self.write_all(content)?;
        self.commit()
    }
}

impl Write for Replacement {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn the_temporary_file_of_a_crash_is_reused() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("a.json.new"), "a longer, torn write").unwrap();

        replace(&dir.path().join("a.json"), "new").unwrap();
        assert_eq!(fs::read(dir.path().join("a.json")).unwrap(), b"new");
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 1);
    }

    #[test]
    fn a_dropped_replacement_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        replace_private(&path, "old").unwrap();

        Replacement::private(&path).unwrap().write_all(b"new").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 1);
    }
}
