//! Copies a user's file from S3 or from the manager's machine.

use std::fmt;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use futures::StreamExt;
use md5::{Digest, Md5};
use millrace_files::Replacement;
use object_store::{GetOptions, ObjectStore};
use serde::{Deserialize, Serialize};

use crate::error::{Context, Error, Result};
use crate::{files, s3};

/// The limit of a plugin or a jar.
pub const MAX_FILE_BYTES: u64 = 1 << 30;
/// In place of a bucket's ARN, this prefix and a directory name files on the manager's machine.
const LOCAL: &str = "file://";
const CHUNK_BYTES: usize = 1 << 20;

/// Where a file is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    S3 { bucket: String, key: String, version: Option<String> },
    File(PathBuf),
}

/// A copied file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copied {
    pub bytes: u64,
    /// In hexadecimal.
    pub md5: String,
}

impl Source {
    /// Reads an S3 location of AWS's APIs. `bucket_arn` is `arn:aws:s3:::BUCKET` or `file:///DIRECTORY`.
    pub fn new(bucket_arn: &str, key: &str, version: Option<&str>) -> Result<Source> {
        if let Some(dir) = bucket_arn.strip_prefix(LOCAL).filter(|dir| dir.starts_with('/')) {
            return Ok(Source::File(Path::new(dir).join(key)));
        }

        let is_name = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        match bucket_arn.split(':').collect::<Vec<_>>()[..] {
            ["arn", _, "s3", "", "", bucket] if bucket.len() >= 3 && is_name(bucket) => {
                Ok(Source::S3 { bucket: bucket.to_owned(), key: key.to_owned(), version: version.map(str::to_owned) })
            }
            _ => Err(Error::Invalid(format!(
                "invalid bucket ARN {bucket_arn:?}: use arn:aws:s3:::BUCKET, or file:///DIRECTORY for a local file"
            ))),
        }
    }

    /// Reads a command argument: `s3://BUCKET/KEY` or a path.
    pub fn from_argument(text: &str) -> Result<Source> {
        match text.strip_prefix("s3://").map(|rest| rest.split_once('/')) {
            Some(Some((bucket, key))) => Source::new(&format!("arn:aws:s3:::{bucket}"), key, None),
            Some(None) => Err(Error::Invalid(format!("{text} names no object; use s3://BUCKET/KEY"))),
            None => std::path::absolute(text).map(Source::File).context(text),
        }
    }

    /// The bucket ARN and key that [`Source::new`] reads.
    pub fn location(&self) -> (String, String) {
        match self {
            Source::S3 { bucket, key, .. } => (format!("arn:aws:s3:::{bucket}"), key.clone()),
            Source::File(path) => (format!("{LOCAL}/"), path.strip_prefix("/").unwrap_or(path).display().to_string()),
        }
    }

    /// Copies the file to `target`, atomically and durably.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the source cannot be read or exceeds `max_bytes`.
    pub async fn copy_to(&self, target: &Path, max_bytes: u64) -> Result<Copied> {
        let mut copy = Writer::new(self.clone(), target, max_bytes)?;
        match self.clone() {
            Source::File(path) => files::blocking(move || copy.read_file(&path).and_then(|()| copy.finish())).await,
            Source::S3 { bucket, key, version } => {
                let key = object_store::path::Path::parse(key).map_err(|error| self.unreadable(error))?;
                let client = s3::client(&bucket).map_err(|error| self.unreadable(error))?;
                let object = client.get_opts(&key, GetOptions { version, ..GetOptions::default() }).await;
                let object = object.map_err(|error| self.unreadable(error))?;
                copy.check_size(object.meta.size)?;
                let mut chunks = object.into_stream();
                while let Some(chunk) = chunks.next().await {
                    copy.write(&chunk.map_err(|error| self.unreadable(error))?)?;
                }
                files::blocking(move || copy.finish()).await
            }
        }
    }

    fn unreadable(&self, why: impl fmt::Display) -> Error {
        Error::Invalid(format!("cannot read {self}: {why}"))
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::S3 { bucket, key, .. } => write!(f, "s3://{bucket}/{key}"),
            Source::File(path) => path.display().fmt(f),
        }
    }
}

/// Writes the copy, and counts and hashes it.
struct Writer {
    source: Source,
    target: PathBuf,
    file: Replacement,
    md5: Md5,
    bytes: u64,
    max_bytes: u64,
}

impl Writer {
    fn new(source: Source, target: &Path, max_bytes: u64) -> Result<Writer> {
        let file = Replacement::private(target).at(target)?;
        Ok(Writer { source, target: target.to_owned(), file, md5: Md5::new(), bytes: 0, max_bytes })
    }

    fn check_size(&self, bytes: u64) -> Result<()> {
        if bytes <= self.max_bytes {
            Ok(())
        } else {
            Err(self.source.unreadable(format_args!("it is larger than the limit of {} bytes", self.max_bytes)))
        }
    }

    fn read_file(&mut self, path: &Path) -> Result<()> {
        let metadata = std::fs::metadata(path).map_err(|error| self.source.unreadable(error))?;
        // Opening a pipe could block for ever.
        if !metadata.is_file() {
            return Err(self.source.unreadable("it is not a regular file"));
        }

        self.check_size(metadata.len())?;
        let mut file = std::fs::File::open(path).map_err(|error| self.source.unreadable(error))?;
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            match file.read(&mut chunk).map_err(|error| self.source.unreadable(error))? {
                0 => return Ok(()),
                length => self.write(&chunk[..length])?,
            }
        }
    }

    fn write(&mut self, chunk: &[u8]) -> Result<()> {
        self.bytes += chunk.len() as u64;
        self.check_size(self.bytes)?;
        self.md5.update(chunk);
        self.file.write_all(chunk).at(&self.target)
    }

    fn finish(self) -> Result<Copied> {
        self.file.commit().at(&self.target)?;
        Ok(Copied { bytes: self.bytes, md5: self.md5.finalize().iter().map(|byte| format!("{byte:02x}")).collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_round_trip() {
        for text in ["s3://bucket/a/b.zip", "/opt/a b.zip"] {
            let source = Source::from_argument(text).unwrap();
            let (bucket_arn, key) = source.location();
            assert_eq!((Source::new(&bucket_arn, &key, None).unwrap(), &*source.to_string()), (source, text));
        }
        for arn in ["bucket", "arn:aws:s3:::", "arn:aws:s3:::a/../b", "arn:aws:s3:::a@host", "file://relative"] {
            assert!(Source::new(arn, "key", None).is_err(), "{arn}");
        }
    }

    #[tokio::test]
    async fn only_regular_files_within_the_limit_are_copied() {
        let dir = tempfile::tempdir().unwrap();
        let (from, to) = (dir.path().join("from"), dir.path().join("to"));
        std::fs::write(&from, "abc").unwrap();
        let copied = Source::File(from.clone()).copy_to(&to, 3).await.unwrap();
        assert_eq!((copied.bytes, &*copied.md5), (3, "900150983cd24fb0d6963f7d28e17f72"));
        std::fs::File::create(&from).unwrap().set_len(4).unwrap();
        for (path, why) in [(from, "larger than"), (dir.path().to_owned(), "not a regular file")] {
            assert!(Source::File(path).copy_to(&to, 3).await.unwrap_err().to_string().contains(why));
        }
        assert_eq!(std::fs::read(to).unwrap(), b"abc");
    }
}
