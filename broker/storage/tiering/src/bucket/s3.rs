//! Verified writes to S3.
//!
//! A server may ignore any checksum, so a write succeeds only with one of these, from the cheapest:
//! its CRC in the response (Amazon S3), its MD5 as the ETag (SeaweedFS), or the same MD5 when it is read back.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::TryStreamExt;
use md5::{Digest, Md5};
use millrace_config::{BucketConfig, S3Options};
use millrace_http_client::s3_url::S3Url;
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    ClientOptions, Error, HeaderMap, HeaderValue, ObjectStore, ObjectStoreExt, PutMode, PutOptions, PutPayload,
    PutResult,
};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::api::{BucketError, RequestError};
use super::request::{MIN_BYTES_PER_SECOND, REQUEST_TIMEOUT, download, failed, time_limit, timed_out, within};
use super::s3_settings;
use super::transport::{CrcConfirmed, Upload};

/// How the names of S3 Express buckets and access points end.
const EXPRESS_SUFFIXES: [&str; 2] = ["--x-s3", "--xa-s3"];

pub struct S3 {
    /// Its PUTs have a CRC, which takes a fraction of the CPU of an MD5.
    pub store: Arc<dyn ObjectStore>,
    /// Shares the connections and credentials of `store`.
    builder: AmazonS3Builder,
    prefix: Path,
    supports_md5: bool,
    ignores_crc: AtomicBool,
    /// Each running PUT holds a clone.
    running: Arc<()>,
}

impl S3 {
    pub fn open(config: &BucketConfig, options: &S3Options) -> Result<S3, BucketError> {
        let url = S3Url::parse(&config.url).map_err(|error| BucketError(format!("the URL {error}")))?;
        let builder = s3_settings::builder(config, options)?.with_bucket_name(url.bucket);
        let store = builder.clone().with_checksum_algorithm(Checksum::CRC64NVME).build().map_err(failed)?;

        Ok(S3 {
            builder: builder.with_credentials(store.credentials().clone()),
            store: Arc::new(PrefixStore::new(store, url.prefix.clone())),
            prefix: url.prefix,
            supports_md5: !EXPRESS_SUFFIXES.iter().any(|suffix| url.bucket.ends_with(suffix)),
            ignores_crc: AtomicBool::new(false),
            running: Arc::default(),
        })
    }

    /// Returns false if `mode` is `Create` and the object exists.
    pub async fn write(&self, path: &Path, payload: PutPayload, mode: PutMode) -> Result<bool, RequestError> {
        // A created object is never replaced or deleted, so the server must refuse a damaged one.
        let is_create = mode == PutMode::Create;
        let needs_md5 = is_create || self.ignores_crc.load(Ordering::Relaxed);
        let sent_md5 = (needs_md5 && self.supports_md5).then(|| md5_of(&payload));
        let store = match sent_md5 {
            Some(md5) => self.store_with_md5(md5)?,
            None => self.store.clone(),
        };

        let upload = Upload { payload: payload.clone(), progress: Arc::default() };
        let mut options = PutOptions::from(mode);
        options.extensions.insert(upload.clone());
        let result = tokio::select! {
            biased;
            result = store.put_opts(path, payload.clone(), options) => result,
            error = self.stalled(path, payload.content_length() as u64, &upload.progress) => return Err(error),
        };
        let response = match result {
            Err(Error::AlreadyExists { .. }) if is_create => return Ok(false),
            result => result.map_err(failed)?,
        };

        if response.extensions.get::<CrcConfirmed>().is_some() {
            return Ok(true);
        }
        if sent_md5.is_none() {
            self.ignores_crc.store(true, Ordering::Relaxed);
        }
        let md5 = sent_md5.unwrap_or_else(|| md5_of(&payload));
        if etag_as_md5(&response) == Some(md5) || self.read_md5(path).await? == md5 {
            return Ok(true);
        }

        // A listing would find a damaged snapshot. The write fails whether or not this succeeds.
        if !is_create {
            _ = within(REQUEST_TIMEOUT, self.store.delete(path)).await;
        }
        Err(RequestError::Unavailable(format!("{path} was damaged on its way to the bucket")))
    }

    /// `object_store` signs the default headers of a store, and has no way to add a header to one request.
    fn store_with_md5(&self, md5: [u8; 16]) -> Result<Arc<dyn ObjectStore>, RequestError> {
        let value = HeaderValue::try_from(STANDARD.encode(md5)).map_err(|error| BucketError(error.to_string()))?;
        let mut headers = HeaderMap::new();
        headers.insert("content-md5", value);

        let store =
            self.builder.clone().with_client_options(ClientOptions::new().with_default_headers(headers)).build();
        Ok(Arc::new(PrefixStore::new(store.map_err(failed)?, self.prefix.clone())))
    }

    async fn read_md5(&self, path: &Path) -> Result<[u8; 16], RequestError> {
        let mut parts = download(within(REQUEST_TIMEOUT, self.store.get(path)).await?.map_err(failed)?);
        let mut md5 = Md5::new();
        while let Some(part) = parts.try_next().await? {
            md5.update(part);
        }
        Ok(md5.finalize().into())
    }

    /// Completes when a PUT of `bytes` has made no progress for too long.
    async fn stalled(&self, path: &Path, bytes: u64, progress: &Notify) -> RequestError {
        let _running = self.running.clone();
        loop {
            let since = Instant::now();
            tokio::select! {
                biased;
                () = progress.notified() => continue,
                () = self.overdue(bytes) => {}
                () = self.unresponsive(path, bytes) => {}
            }
            return timed_out(since.elapsed());
        }
    }

    /// Sockets and proxies may buffer a whole payload, whose progress is then invisible. Waits for as long as it takes
    /// if all running PUTs share the minimum rate.
    async fn overdue(&self, mut bytes: u64) {
        while bytes > 0 {
            sleep(Duration::from_secs(1)).await;
            let running = Arc::strong_count(&self.running) as u64 - 1;
            bytes = bytes.saturating_sub(MIN_BYTES_PER_SECOND.div_ceil(running));
        }
        sleep(REQUEST_TIMEOUT).await;
    }

    /// Tells a server that hangs from a slow link, once a single PUT would be overdue. Any response counts.
    async fn unresponsive(&self, path: &Path, bytes: u64) {
        sleep(time_limit(bytes)).await;
        while within(REQUEST_TIMEOUT, self.store.head(path)).await.is_ok() {
            sleep(REQUEST_TIMEOUT).await;
        }
    }
}

fn md5_of(payload: &PutPayload) -> [u8; 16] {
    payload.iter().fold(Md5::new(), Md5::chain_update).finalize().into()
}

/// With encryption, an ETag may only look like an MD5.
fn etag_as_md5(response: &PutResult) -> Option<[u8; 16]> {
    u128::from_str_radix(response.e_tag.as_ref()?.trim_matches('"'), 16).ok().map(u128::to_be_bytes)
}
