//! A resource's prefix in S3, for the files that its pods share.

use std::path::Path;

use futures::StreamExt;
use millrace_http_client::root_cause;
use millrace_http_client::s3_url::S3Url;
use object_store::ObjectStore;
use object_store::aws::AmazonS3;
use object_store::buffered::BufWriter;
use object_store::path::Path as Key;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt;

use super::config::Config;
use crate::error::{Context, Error, Result};
use crate::{files, s3};

/// In the resource's directory. The resource keeps its prefix when the manager's `stateUrl` changes.
const FILE: &str = "state-url.json";

#[derive(Serialize, Deserialize)]
pub struct StateDir {
    url: String,
}

impl StateDir {
    /// `None` if the resource, whose directory is `dir`, has stored nothing.
    pub fn load(dir: &Path) -> Result<Option<StateDir>> {
        files::read_json(&dir.join(FILE))
    }

    /// `folder` belongs to this resource alone.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the manager has no usable bucket.
    pub async fn load_or_create(dir: &Path, config: &Config, folder: &str) -> Result<StateDir> {
        if let Some(stored) = StateDir::load(dir)? {
            return Ok(stored);
        }

        let unset =
            || Error::Invalid("on Kubernetes, plugins and applications need S3; set the manager's stateUrl".into());
        let base = config.state_url.as_ref().ok_or_else(unset)?;
        let state = StateDir { url: format!("{}/{folder}", base.trim_end_matches('/')) };

        let (bucket, prefix) = state.open("").map_err(|error| Error::Invalid(error.to_string()))?;
        let listed = bucket.list_with_delimiter(Some(&prefix)).await;
        listed.map_err(|error| Error::Invalid(format!("cannot read {base}: {}", root_cause(&error))))?;

        files::write_json(&dir.join(FILE), &state)?;
        Ok(state)
    }

    /// An empty `path` names the whole prefix, here and below.
    pub fn url(&self, path: &str) -> String {
        format!("{}/{path}", self.url).trim_end_matches('/').to_owned()
    }

    pub async fn upload(&self, file: &Path, path: &str) -> Result<()> {
        let (bucket, key) = self.open(path)?;
        let mut reader = tokio::fs::File::open(file).await.at(file)?;
        let mut writer = BufWriter::new(std::sync::Arc::new(bucket), key);

        let failed = format!("failed to write {}", self.url(path));
        tokio::io::copy(&mut reader, &mut writer).await.context(&failed)?;
        writer.shutdown().await.context(failed)
    }

    /// Deletes all objects below `path`. It can be repeated.
    pub async fn delete(&self, path: &str) -> Result<()> {
        let (bucket, prefix) = self.open(path)?;
        let keys = bucket.list(Some(&prefix)).map(|object| object.map(|object| object.location));

        let mut results = bucket.delete_stream(keys.boxed());
        while let Some(result) = results.next().await {
            result.map_err(|error| root_cause(&error)).context(format_args!("failed to delete {}", self.url(path)))?;
        }
        Ok(())
    }

    fn open(&self, path: &str) -> Result<(AmazonS3, Key)> {
        let url = self.url(path);
        let S3Url { bucket, prefix } = S3Url::parse(&url).context(&url)?;
        Ok((s3::client(bucket).context(format_args!("cannot use {url}"))?, prefix))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record_file::tests::{KUBERNETES, unpack};

    #[test]
    fn released_resources_keep_their_prefix() {
        let temporary = tempfile::tempdir().unwrap();
        let data_dir = unpack(KUBERNETES, temporary.path());

        for resource in ["connectors/copy", "applications/ids"] {
            let state = StateDir::load(&data_dir.join(resource)).unwrap().unwrap();
            assert!(state.url("").starts_with(&format!("s3://state/manager/{resource}")), "{}", state.url(""));
        }
    }
}
