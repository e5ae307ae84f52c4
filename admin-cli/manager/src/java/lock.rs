//! The lock file: one jar per line, in class path order, as `SHA-256 SIZE PATH`. Lines that start with `#` are comments.
//! Lock files are embedded in the binary, so they are trusted.

use std::path::{Path, PathBuf};

use super::Error;

const SHA256_HEX_DIGITS: usize = 64;
/// How much of a digest names a directory in the cache.
pub const SHORT_DIGEST_DIGITS: usize = 16;

/// A pinned jar.
#[derive(Debug, Clone, Copy)]
pub struct Jar<'a> {
    pub sha256: &'a str,
    pub bytes: u64,
    /// Relative to the root of a Maven repository.
    pub path: &'a str,
}

impl Jar<'_> {
    pub fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or(self.path)
    }

    /// The directory is named after the digest, so a jar that is pinned anew is fetched anew.
    pub fn cached(&self, cache: &Path) -> PathBuf {
        cache.join("jars").join(&self.sha256[..SHORT_DIGEST_DIGITS]).join(self.name())
    }
}

pub fn parse(lock: &str) -> Result<Vec<Jar<'_>>, Error> {
    let lines = lock.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let invalid = |line| Error::new(format!("invalid line in a lock file: {line}"), "Run tools/lock-jars.py.");
    lines.map(|line| parse_line(line).ok_or_else(|| invalid(line))).collect()
}

fn parse_line(line: &str) -> Option<Jar<'_>> {
    let (sha256, rest) = line.split_once(' ')?;
    let (bytes, path) = rest.split_once(' ')?;
    let is_digest = sha256.len() == SHA256_HEX_DIGITS && sha256.is_ascii();
    is_digest.then_some(Jar { sha256, bytes: bytes.parse().ok()?, path })
}

pub fn hex(digest: ring::digest::Digest) -> String {
    digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}
