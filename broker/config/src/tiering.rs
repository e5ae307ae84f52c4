//! Tiered storage settings.

use std::fmt;

use crate::reader::Reader;

/// Each step of an erasure can take one upload interval longer than its share of the deadline.
const MIN_DEADLINE_INTERVALS: u64 = 32;

/// Times in ms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TieringConfig {
    /// `None` unless `remote.log.storage.system.enable` is set.
    pub bucket: Option<BucketConfig>,
    pub upload_interval_ms: u64,
    pub erasure_deadline_ms: i64,
    pub fetch_wait_ms: u64,
    pub lookup_timeout_ms: u64,
    /// In bytes per second; `None` is unlimited.
    pub upload_rate: Option<u64>,
    pub download_rate: Option<u64>,
    /// An empty follower starts at the end of the uploaded records.
    pub follower_skips_uploaded: bool,
}

#[derive(Clone, PartialEq, Eq)]
pub struct BucketConfig {
    pub url: String,
    pub endpoint: Option<String>,
    pub region: Option<String>,
    /// The id and the secret.
    pub access_key: Option<(String, String)>,
    pub instance_credentials: bool,
}

impl fmt::Debug for BucketConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BucketConfig").field("url", &self.url).finish_non_exhaustive()
    }
}

/// The settings of a bucket in S3 besides [`BucketConfig`]. The default leaves them to the `AWS_*` variables.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct S3Options {
    /// The value of `x-amz-server-side-encryption`.
    pub sse_type: Option<String>,
    pub kms_key_id: Option<String>,
    pub disable_bulk_delete: bool,
}

pub(super) fn s3_options(read: &Reader<'_>) -> S3Options {
    S3Options {
        sse_type: read.optional("rsm.config.s3.sse.type"),
        kms_key_id: read.optional("rsm.config.s3.sse.kms.key.id"),
        disable_bulk_delete: !read.flag("rsm.config.s3.bulk.delete.enable"),
    }
}

pub(super) fn tiering(read: &Reader<'_>) -> Result<TieringConfig, String> {
    let rate = |key: &str| Some(read.number::<u64>(key)).filter(|rate| *rate < i64::MAX as u64);

    let config = TieringConfig {
        bucket: read.flag("remote.log.storage.system.enable").then(|| bucket(read)).transpose()?,
        upload_interval_ms: read.number("remote.log.manager.task.interval.ms"),
        erasure_deadline_ms: read.number("remote.log.erasure.deadline.ms"),
        fetch_wait_ms: read.number("remote.fetch.max.wait.ms"),
        lookup_timeout_ms: read.number("remote.list.offsets.request.timeout.ms"),
        upload_rate: rate("remote.log.manager.copy.max.bytes.per.second"),
        download_rate: rate("remote.log.manager.fetch.max.bytes.per.second"),
        follower_skips_uploaded: read.flag("follower.fetch.last.tiered.offset.enable"),
    };

    let min_deadline_ms = config.upload_interval_ms.saturating_mul(MIN_DEADLINE_INTERVALS);
    if config.bucket.is_some() && config.erasure_deadline_ms.unsigned_abs() < min_deadline_ms {
        return Err(format!(
            "remote.log.erasure.deadline.ms={} is shorter than {MIN_DEADLINE_INTERVALS} upload intervals; raise it to \
             {min_deadline_ms}, or lower remote.log.manager.task.interval.ms",
            config.erasure_deadline_ms
        ));
    }
    Ok(config)
}

/// The errors omit the values, which may have passwords.
fn bucket(read: &Reader<'_>) -> Result<BucketConfig, String> {
    let is_url = |url: &str| url.starts_with("s3://") || url.starts_with("file:///");
    let url = read.optional("rsm.config.url").ok_or(
        "remote.log.storage.system.enable=true needs rsm.config.url=s3://bucket/prefix or file:///directory instead of a plug-in",
    )?;
    if !is_url(&url) {
        return Err("rsm.config.url must begin with s3://, or with file:/// for an absolute path".to_owned());
    }

    let endpoint = read.optional("rsm.config.s3.endpoint.url");
    if endpoint.as_ref().is_some_and(|url| !url.starts_with("http://") && !url.starts_with("https://")) {
        return Err("rsm.config.s3.endpoint.url must be a URL that starts with http:// or https://".to_owned());
    }

    let id = read.optional("rsm.config.aws.access.key.id");
    let secret = read.optional("rsm.config.aws.secret.access.key");
    if id.is_some() != secret.is_some() {
        return Err("set both rsm.config.aws.access.key.id and rsm.config.aws.secret.access.key, or neither".to_owned());
    }

    let options = s3_options(read);
    if options.sse_type.is_some() && !url.starts_with("s3://") {
        return Err("rsm.config.s3.sse.type cannot encrypt a directory; remove it, or use an s3:// URL".to_owned());
    }
    if let Some(key_id) = &options.kms_key_id {
        if !matches!(options.sse_type.as_deref(), Some("aws:kms" | "aws:kms:dsse")) {
            return Err("rsm.config.s3.sse.kms.key.id needs rsm.config.s3.sse.type=aws:kms or aws:kms:dsse".to_owned());
        }
        if !key_id.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("rsm.config.s3.sse.kms.key.id must be an id, alias or ARN, in ASCII without spaces".to_owned());
        }
    }

    Ok(BucketConfig {
        url,
        endpoint,
        region: read.optional("rsm.config.s3.region"),
        access_key: id.zip(secret),
        instance_credentials: read.flag("aws.s3.instance.credentials"),
    })
}
