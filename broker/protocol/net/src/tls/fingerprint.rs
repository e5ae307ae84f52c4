//! Detects changes to certificate files by their contents. Renewal tools often rewrite identical files, and a file can
//! become readable without a new modification time.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Read;
use std::path::Path;

use millrace_security::tls::TlsSettings;

const MAX_HASHED_BYTES: u64 = 8 << 20;

/// The hash of each certificate file of a listener, if it is readable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fingerprint(Vec<Option<u64>>);

impl Fingerprint {
    pub fn of(settings: &TlsSettings) -> Self {
        Self(settings.files().map(|path| hash(path)).collect())
    }
}

fn hash(path: &Path) -> Option<u64> {
    let file = std::fs::File::open(path).ok()?;
    let mut bytes = Vec::new();
    (&file).take(MAX_HASHED_BYTES).read_to_end(&mut bytes).ok()?;

    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    // Two checks during two rewrites must not pass for a file that has stayed empty.
    if bytes.is_empty() {
        file.metadata().and_then(|file| file.modified()).ok().hash(&mut hasher);
    }
    Some(hasher.finish())
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;

    #[test]
    fn only_an_empty_file_changes_with_its_modification_time() {
        for (content, is_changed) in [("", true), ("certificate", false)] {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, content).unwrap();
            let before = hash(file.path()).unwrap();

            file.as_file().set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(1)).unwrap();
            assert_eq!(hash(file.path()).unwrap() != before, is_changed, "{content:?}");
        }
    }
}
