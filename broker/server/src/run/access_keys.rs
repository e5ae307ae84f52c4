//! Loads the AWS_MSK_IAM access keys from a file at startup, and reloads them when it changes.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use millrace_security::iam::AccessKeys;

use super::StartError;

const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Enough for thousands of keys with policies.
const MAX_BYTES: u64 = 1 << 20;
const READ_BY_OTHERS: u32 = 0o004;

/// The hash of the file's text, or the kind of the read error.
type Fingerprint = Result<u64, ErrorKind>;

pub struct KeyFile {
    path: PathBuf,
    pub keys: Arc<AccessKeys>,
    last: Fingerprint,
}

impl KeyFile {
    /// Loads the key file, if one is configured. `takes_tokens`: a listener accepts signed requests over OAUTHBEARER.
    ///
    /// # Errors
    /// The file is unreadable, world-readable or invalid.
    pub fn open(
        path: Option<&Path>,
        takes_tokens: bool,
        managed_arn: Option<&str>,
    ) -> Result<Option<Self>, StartError> {
        let Some(path) = path else { return Ok(None) };
        let invalid = |why: String| {
            let why = format!("{}: {why}; correct the file or sasl.aws.msk.iam.keys.location", path.display());
            StartError::part("access keys", why)
        };
        let text = read(path).map_err(|error| invalid(error.to_string()))?;
        let keys = AccessKeys::read_for(&text, managed_arn).map_err(|error| invalid(error.to_string()))?;
        if takes_tokens && lists_no_token_host(&text) {
            tracing::warn!(
                "{}: OAUTHBEARER tokens of IAM clients are signed for kafka.REGION.amazonaws.com; add that name to Hosts",
                path.display()
            );
        }
        Ok(Some(Self { path: path.to_owned(), keys: Arc::new(keys), last: fingerprint(&Ok(text)) }))
    }

    /// Polls the file until dropped. The current keys stay in use if the new file is invalid.
    pub async fn follow(mut self) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let path = self.path.clone();
            let Ok(text) = tokio::task::spawn_blocking(move || read(&path)).await else { continue };

            let now = fingerprint(&text);
            if now == self.last {
                continue;
            }

            let reloaded = text.and_then(|text| self.keys.replace(&text).map_err(io::Error::other));
            let path = self.path.display();
            match reloaded {
                Ok(()) => tracing::info!(%path, "reloaded the access keys"),
                Err(error) => {
                    let why = error.to_string();
                    tracing::warn!(%path, why, "failed to reload the access keys; keeping the previous ones");
                }
            }
            self.last = now;
        }
    }
}

fn lists_no_token_host(text: &str) -> bool {
    let hosts = serde_json::from_str::<serde_json::Value>(text).unwrap_or_default()["Hosts"].to_string();
    hosts != "null" && !hosts.contains("*\"") && !hosts.to_ascii_lowercase().contains("amazonaws.com")
}

fn fingerprint(text: &io::Result<String>) -> Fingerprint {
    text.as_ref().map_err(io::Error::kind).map(|text| {
        let mut hasher = DefaultHasher::new();
        text.hash(&mut hasher);
        hasher.finish()
    })
}

fn read(path: &Path) -> io::Result<String> {
    let failed = |error: io::Error| io::Error::new(error.kind(), format!("cannot be read: {error}"));
    let file = std::fs::File::open(path).map_err(failed)?;
    if file.metadata().map_err(failed)?.mode() & READ_BY_OTHERS != 0 {
        return Err(io::Error::other("the file holds secrets and is world-readable; run chmod o-r on it"));
    }
    let mut bytes = Vec::new();
    file.take(MAX_BYTES + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(io::Error::new(ErrorKind::FileTooLarge, format!("exceeds {MAX_BYTES} bytes")));
    }
    Ok(millrace_metadata::text::decode(&bytes))
}
