//! The log file that receives a process's standard output and standard error.

use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use crate::error::{Context, Result};

/// A larger log moves to `<name>.1`, which replaces the previous one.
const MAX_LOG_BYTES: u64 = 16 << 20;
/// The most that [`tail`] reads.
const MAX_TAIL_BYTES: u64 = 1 << 20;
const MAX_CAUSE_CHARS: usize = 1000;

/// Opens the log for appending.
pub fn open(path: &Path) -> Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o600).open(path).at(path)
}

/// Copies and truncates a large log, because its process cannot reopen it. Lines written in between are lost.
pub fn rotate(path: &Path) -> Result<()> {
    if fs::metadata(path).is_ok_and(|file| file.len() > MAX_LOG_BYTES) {
        fs::copy(path, path.with_extension("log.1")).at(path)?;
        open(path)?.set_len(0).at(path)?;
    }
    Ok(())
}

/// The last `lines` lines that start at or after the byte position `from`.
pub fn tail(path: &Path, from: u64, lines: usize) -> Result<Vec<String>> {
    let mut file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        file => file.at(path)?,
    };
    let length = file.metadata().at(path)?.len();

    // A rotation has invalidated a position beyond the end.
    let from = if from > length { 0 } else { from };
    let start = from.max(length.saturating_sub(MAX_TAIL_BYTES));
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(start)).and_then(|_| file.take(MAX_TAIL_BYTES).read_to_end(&mut bytes)).at(path)?;

    let text = String::from_utf8_lossy(&bytes);
    let whole: Vec<&str> = text.lines().skip(usize::from(start > from)).collect();
    Ok(whole[whole.len().saturating_sub(lines)..].iter().map(|line| (*line).to_owned()).collect())
}

/// The line that most likely says why a process exited: the last one that is no Java stack frame or usage hint.
pub fn cause(lines: &[String]) -> Option<String> {
    let is_cause =
        |line: &&String| !line.is_empty() && !line.starts_with('\t') && !line.contains("'docker run --help'");
    let line = lines.iter().rev().find(is_cause)?;
    Some(line.trim().trim_start_matches("Caused by: ").chars().take(MAX_CAUSE_CHARS).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_log_is_rotated_and_its_writer_continues() {
        use std::io::Write;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("output.log");
        let mut writer = open(&path).unwrap();
        writer.set_len(MAX_LOG_BYTES).unwrap();
        writer.write_all(b"\none\ntwo\n").unwrap();
        assert_eq!(tail(&path, 0, 5).unwrap(), ["one", "two"]);
        rotate(&path).unwrap();
        writer.write_all(b"three\n").unwrap();
        assert_eq!(tail(&path, MAX_LOG_BYTES, 5).unwrap(), ["three"]);
        assert_eq!(tail(&dir.path().join("output.log.1"), 0, 1).unwrap(), ["two"]);
    }

    #[test]
    fn the_cause_skips_stack_frames_and_hints() {
        let lines = ["java.lang.Error: a", "\tat A", "Caused by: java.io.IOException: b", "\tat B", "\t... 3 more", ""];
        assert_eq!(cause(&lines.map(str::to_owned)).unwrap(), "java.io.IOException: b");
        let lines = ["docker: no such image", "See 'docker run --help'."];
        assert_eq!(cause(&lines.map(str::to_owned)).unwrap(), "docker: no such image");
    }
}
