//! Locations of the form `s3://bucket/prefix`.

use object_store::path::Path;

#[derive(Debug, thiserror::Error)]
pub enum InvalidS3Url {
    #[error("must be s3://bucket/prefix, with a valid bucket name")]
    Bucket,
    #[error("has an invalid prefix: {0}")]
    Prefix(#[from] object_store::path::Error),
}

#[derive(Debug)]
pub struct S3Url<'a> {
    pub bucket: &'a str,
    /// It may be empty.
    pub prefix: Path,
}

impl S3Url<'_> {
    /// # Errors
    /// The message continues the name of the setting.
    pub fn parse(url: &str) -> Result<S3Url<'_>, InvalidS3Url> {
        let location = url.strip_prefix("s3://").ok_or(InvalidS3Url::Bucket)?;
        let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));

        if bucket.is_empty() || !bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte)) {
            return Err(InvalidS3Url::Bucket);
        }
        Ok(S3Url { bucket, prefix: Path::parse(prefix)? })
    }
}
