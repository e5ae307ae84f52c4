//! Detects changes to certificate files. A new modification time only triggers a content comparison, because renewal
//! tools often rewrite identical files.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use millrace_security::tls::TlsSettings;

const MAX_HASHED_BYTES: u64 = 8 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
struct FileState {
    path: PathBuf,
    /// Modification time and length, or `None` if the file is missing.
    modified: Option<(SystemTime, u64)>,
    content: u64,
}

/// The state of all certificate files of a listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fingerprint(Vec<FileState>);

impl Fingerprint {
    pub fn of(settings: &TlsSettings) -> Self {
        Self(settings.files().map(|path| FileState::read(path, modified(path))).collect())
    }

    /// The current fingerprint. Rereads only files whose modification time or length changed.
    pub fn refreshed(&self, settings: &TlsSettings) -> Self {
        let state = |path: &PathBuf| {
            let now = modified(path);
            let old = self.0.iter().find(|old| old.path == *path && old.modified == now);
            old.cloned().unwrap_or_else(|| FileState::read(path, now))
        };
        Self(settings.files().map(state).collect())
    }

    /// Compares the contents and ignores modification times.
    pub fn same_content(&self, other: &Self) -> bool {
        let content = |fingerprint: &Self| fingerprint.0.iter().map(|file| file.content).collect::<Vec<_>>();
        content(self) == content(other)
    }
}

impl FileState {
    fn read(path: &Path, modified: Option<(SystemTime, u64)>) -> Self {
        let mut hasher = DefaultHasher::new();
        let mut bytes = Vec::new();
        if let Ok(file) = std::fs::File::open(path)
            && file.take(MAX_HASHED_BYTES).read_to_end(&mut bytes).is_ok()
        {
            bytes.hash(&mut hasher);
        }
        Self { path: path.to_owned(), modified, content: hasher.finish() }
    }
}

fn modified(path: &Path) -> Option<(SystemTime, u64)> {
    let metadata = std::fs::metadata(path).ok()?;
    Some((metadata.modified().ok()?, metadata.len()))
}
