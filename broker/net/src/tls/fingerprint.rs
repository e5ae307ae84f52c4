//! Whether files with certificates changed. The time of a file tells that it may have; its content, that it has: tools
//! that renew certificates write the same ones again.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use millrace_security::tls::TlsSettings;

/// Bytes of a file that are looked at.
const MOST_BYTES: u64 = 8 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Seen {
    path: PathBuf,
    /// Time and length; `None` if the file is not there.
    changed: Option<(SystemTime, u64)>,
    content: u64,
}

/// The state of all files that a listener's certificates come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stamp(Vec<Seen>);

impl Stamp {
    /// As they are now.
    pub fn of(settings: &TlsSettings) -> Self {
        Self(settings.files().map(|path| Seen::read(path, changed(path))).collect())
    }

    /// As they are now; files that are no younger than before are not read again.
    pub fn renewed(&self, settings: &TlsSettings) -> Self {
        let look = |path: &PathBuf| {
            let now = changed(path);
            let old = self.0.iter().find(|old| old.path == *path && old.changed == now);
            old.cloned().unwrap_or_else(|| Seen::read(path, now))
        };
        Self(settings.files().map(look).collect())
    }

    /// Whether the files hold the same, whenever they were written.
    pub fn same_content(&self, other: &Self) -> bool {
        let content = |stamp: &Self| stamp.0.iter().map(|seen| seen.content).collect::<Vec<_>>();
        content(self) == content(other)
    }
}

impl Seen {
    fn read(path: &Path, changed: Option<(SystemTime, u64)>) -> Self {
        let mut hasher = DefaultHasher::new();
        let mut bytes = Vec::new();
        if let Ok(file) = std::fs::File::open(path)
            && file.take(MOST_BYTES).read_to_end(&mut bytes).is_ok()
        {
            bytes.hash(&mut hasher);
        }
        Self { path: path.to_owned(), changed, content: hasher.finish() }
    }
}

fn changed(path: &Path) -> Option<(SystemTime, u64)> {
    let metadata = std::fs::metadata(path).ok()?;
    Some((metadata.modified().ok()?, metadata.len()))
}
