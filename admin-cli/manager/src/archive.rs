//! Extracts ZIP archives that users supply, and packs directories.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek};
use std::path::{Component, Path, PathBuf};

use zip::ZipArchive;
use zip::write::{SimpleFileOptions, ZipWriter};

use crate::error::{Context, Error, Result};
use crate::files;

const MAX_ENTRIES: usize = 20_000;
const MAX_EXTRACTED_BYTES: u64 = 2 << 30;

/// Checks that a file is a ZIP archive, as every JAR is.
pub fn check(archive: &Path) -> Result<()> {
    ZipArchive::new(BufReader::new(File::open(archive).at(archive)?)).map(drop).map_err(invalid)
}

/// Extracts `archive` into `target`, which it replaces. Writes only directories and regular files, all below `target`.
/// Blocks; see [`files::blocking`].
///
/// # Errors
/// [`Error::Invalid`] if the archive is damaged or too large, or has a link or a path that leaves `target`. `target` is
/// then removed.
pub fn extract(archive: &Path, target: &Path) -> Result<()> {
    files::remove_dir(target)?;
    files::create_dir(target)?;
    let extracted = unpack(BufReader::new(File::open(archive).at(archive)?), target, MAX_EXTRACTED_BYTES);
    if extracted.is_err() {
        files::remove_dir(target)?;
    }
    extracted
}

/// Writes the files below `root` into a new archive. Blocks.
pub fn pack(root: &Path, archive: &Path) -> io::Result<()> {
    let mut zip = ZipWriter::new(File::create(archive)?);
    let mut pending = vec![PathBuf::new()];
    while let Some(dir) = pending.pop() {
        for entry in std::fs::read_dir(root.join(&dir))? {
            let entry = entry?;
            let name = dir.join(entry.file_name());
            if entry.file_type()?.is_dir() {
                pending.push(name);
            } else {
                zip.start_file(name.to_string_lossy(), SimpleFileOptions::default())?;
                io::copy(&mut File::open(entry.path())?, &mut zip)?;
            }
        }
    }

    zip.finish()?.sync_all()
}

fn unpack(archive: impl Read + Seek, target: &Path, max_bytes: u64) -> Result<()> {
    let mut archive = ZipArchive::new(archive).map_err(invalid)?;
    if archive.len() > MAX_ENTRIES {
        return Err(invalid(format_args!("it has {} entries, and the limit is {MAX_ENTRIES}", archive.len())));
    }

    let too_large = || invalid(format_args!("it expands to more than the limit of {max_bytes} bytes"));
    if archive.decompressed_size().is_some_and(|bytes| bytes > max_bytes.into()) {
        return Err(too_large());
    }

    let mut left = max_bytes;
    for index in 0..archive.len() {
        let mut entry = archive.by_index(index).map_err(invalid)?;
        // Some Windows tools separate names with backslashes.
        let name = entry.name().map_err(invalid)?.replace('\\', "/");
        let Some(relative) = relative(&name).filter(|_| !entry.is_symlink()) else {
            return Err(invalid(format_args!("{name:?} is a link or leads outside the archive")));
        };
        // macOS adds metadata files that have the names of the JARs beside them.
        if relative.starts_with("__MACOSX") {
            continue;
        }

        let path = target.join(relative);
        if name.ends_with('/') {
            files::create_dir(&path)?;
            continue;
        }

        files::create_dir(path.parent().unwrap_or(target))?;
        let mut file = File::create(&path).at(&path)?;
        // The sizes in the archive may be false.
        let written = io::copy(&mut entry.by_ref().take(left + 1), &mut file);
        let written = written.map_err(|error| invalid(format_args!("failed to extract {name:?}: {error}")))?;
        left = left.checked_sub(written).ok_or_else(too_large)?;
    }

    File::open(target).and_then(|dir| Ok(rustix::fs::syncfs(dir)?)).at(target)
}

/// `None` if the name is absolute or has a `..`.
fn relative(name: &str) -> Option<PathBuf> {
    let parts = Path::new(name).components().filter(|part| *part != Component::CurDir);
    parts.map(|part| matches!(part, Component::Normal(_)).then_some(part)).collect()
}

fn invalid(why: impl std::fmt::Display) -> Error {
    Error::Invalid(format!("invalid ZIP or JAR file: {why}"))
}

#[cfg(test)]
mod tests {
    use std::io::{Cursor, Write};

    use zip::ZipWriter;
    use zip::write::SimpleFileOptions;

    use super::*;

    fn zip(names: &[&str]) -> Cursor<Vec<u8>> {
        let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
        for name in names {
            if *name == "link" {
                writer.add_symlink(*name, "..", SimpleFileOptions::default()).unwrap();
            } else {
                writer.start_file(*name, SimpleFileOptions::default()).unwrap();
                writer.write_all(b"12345").unwrap();
            }
        }
        writer.finish().unwrap()
    }

    #[test]
    fn nothing_is_written_outside_the_target() {
        let dir = tempfile::tempdir().unwrap();
        let (target, absolute) = (dir.path().join("in"), dir.path().join("out"));
        for name in ["../out", "a/../../out", "..\\out", absolute.to_str().unwrap(), "link"] {
            let error = unpack(zip(&[name, "link/out"]), &target, 100).unwrap_err();
            assert!(error.to_string().contains("leads outside") && !absolute.exists(), "{name}: {error}");
        }
    }

    #[test]
    fn files_are_extracted_up_to_the_limit() {
        let dir = tempfile::tempdir().unwrap();
        unpack(zip(&["./a.jar", "lib\\b.jar", "__MACOSX/._a.jar"]), dir.path(), 15).unwrap();
        assert_eq!(std::fs::read(dir.path().join("lib/b.jar")).unwrap(), b"12345");
        assert!(dir.path().join("a.jar").exists() && !dir.path().join("__MACOSX").exists());
        assert!(unpack(zip(&["a", "b"]), dir.path(), 9).unwrap_err().to_string().contains("limit of 9 bytes"));
        assert!(matches!(unpack(Cursor::new(b"text"), dir.path(), 9), Err(Error::Invalid(_))));
    }
}
