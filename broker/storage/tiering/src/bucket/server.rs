//! A bucket in S3 or in a directory, through `object_store`.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use millrace_config::BucketConfig;
use millrace_http_client::s3_url::S3Url;
use millrace_http_client::{Connector, direct, root_cause, system_tls};
use millrace_metadata::config::hide_url_credentials;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{Error, GetOptions, ObjectStore, ObjectStoreExt, PutMode, PutPayload, RetryConfig};

use super::api::{Bucket, BucketError};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A request, with its retries, has this long, and the time that its bytes take at the minimum rate.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const MIN_BYTES_PER_SECOND: u64 = 256 << 10;
/// For the response to one LIST or DELETE request.
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_RETRIES: usize = 5;
const MAX_IDLE_CONNECTIONS: usize = 64;
/// How much of an error response a message quotes.
const MAX_MESSAGE_BYTES: usize = 600;

struct ServerBucket {
    store: Box<dyn ObjectStore>,
    directory: Option<PathBuf>,
}

/// Sends no request. The bucket's connections belong to the runtime that first uses them.
pub fn open(config: &BucketConfig) -> Result<Arc<dyn Bucket>, BucketError> {
    let bucket = if config.url.starts_with("s3://") { open_s3(config) } else { open_directory(&config.url) };
    Ok(Arc::new(bucket?))
}

fn open_directory(url: &str) -> Result<ServerBucket, BucketError> {
    let path =
        reqwest::Url::parse(url).ok().filter(|url| url.scheme() == "file").and_then(|url| url.to_file_path().ok());
    let path = path.ok_or_else(|| BucketError("the URL must be s3://bucket/prefix or file:///directory".to_owned()))?;
    std::fs::create_dir_all(&path)
        .map_err(|error| BucketError(format!("cannot create {}: {error}", path.display())))?;

    let store = LocalFileSystem::new_with_prefix(&path).map_err(failed)?.with_fsync(true).with_automatic_cleanup(true);
    Ok(ServerBucket { store: Box::new(store), directory: Some(path) })
}

fn open_s3(config: &BucketConfig) -> Result<ServerBucket, BucketError> {
    let url = S3Url::parse(&config.url).map_err(|error| BucketError(format!("the URL {error}")))?;

    let mut builder = AmazonS3Builder::from_env();
    if let Some((id, secret)) = &config.access_key {
        // The variables may have the session token of another key.
        let variables = std::mem::take(&mut builder);
        for key in [AmazonS3ConfigKey::Region, AmazonS3ConfigKey::Endpoint, AmazonS3ConfigKey::S3Endpoint] {
            if let Some(value) = variables.get_config_value(&key) {
                builder = builder.with_config(key, value);
            }
        }
        builder = builder.with_access_key_id(id).with_secret_access_key(secret);
    }
    // Without keys, `object_store` asks the instance metadata service. Only the setting permits that.
    if builder.get_config_value(&AmazonS3ConfigKey::AccessKeyId).is_none() && !config.instance_credentials {
        return Err(BucketError(
            "S3 needs keys: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or rsm.config.aws.access.key.id, or aws.s3.instance.credentials=true"
                .to_owned(),
        ));
    }
    if let Some(endpoint) = &config.endpoint {
        builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, endpoint);
    }
    if let Some(region) = &config.region {
        builder = builder.with_region(region);
    }

    let client = direct(system_tls()).connect_timeout(CONNECT_TIMEOUT).pool_max_idle_per_host(MAX_IDLE_CONNECTIONS);
    let client = client.build().map_err(|error| BucketError(root_cause(&error)))?;
    let store = builder
        .with_bucket_name(url.bucket)
        .with_http_connector(Connector(client))
        // The CRC protects an object on its way as a signed hash would, at a fraction of the CPU.
        .with_unsigned_payload(true)
        .with_checksum_algorithm(Checksum::CRC64NVME)
        .with_retry(RetryConfig { max_retries: MAX_RETRIES, retry_timeout: REQUEST_TIMEOUT, ..RetryConfig::default() })
        .build();
    Ok(ServerBucket { store: Box::new(PrefixStore::new(store.map_err(failed)?, url.prefix)), directory: None })
}

fn failed(error: Error) -> BucketError {
    let cause = root_cause(&error);
    let mut message = error.to_string();
    if !message.contains(&cause) {
        message = format!("{message}: {cause}");
    }

    let words: Vec<_> = message.split_whitespace().map(hide_url_credentials).collect();
    let message = words.join(" ");
    BucketError(message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)].to_owned())
}

fn time_limit(bytes: u64) -> Duration {
    REQUEST_TIMEOUT + Duration::from_secs(bytes / MIN_BYTES_PER_SECOND)
}

async fn within<T>(limit: Duration, request: impl Future<Output = T>) -> Result<T, BucketError> {
    let response = tokio::time::timeout(limit, request).await;
    response.map_err(|_| BucketError(format!("the bucket did not respond within {} s", limit.as_secs())))
}

impl Bucket for ServerBucket {
    fn put<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> BoxFuture<'a, Result<(), BucketError>> {
        Box::pin(async move {
            let payload = PutPayload::from_iter(parts);
            let limit = time_limit(payload.content_length() as u64);
            within(limit, self.store.put(&name.into(), payload)).await?.map(drop).map_err(failed)
        })
    }

    fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<bool, BucketError>> {
        Box::pin(async move {
            let limit = time_limit(bytes.len() as u64);
            match within(limit, self.store.put_opts(&name.into(), bytes.into(), PutMode::Create.into())).await? {
                Ok(_) => Ok(true),
                Err(Error::AlreadyExists { .. }) => Ok(false),
                Err(error) => Err(failed(error)),
            }
        })
    }

    fn get<'a>(
        &'a self,
        name: &'a str,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'a, Result<Option<Bytes>, BucketError>> {
        Box::pin(async move {
            let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
            let response = match within(REQUEST_TIMEOUT, self.store.get_opts(&name.into(), options)).await? {
                Ok(response) => response,
                Err(Error::NotFound { .. }) => return Ok(None),
                Err(error) => return Err(failed(error)),
            };

            let limit = time_limit(response.range.end - response.range.start);
            within(limit, response.bytes()).await?.map(Some).map_err(failed)
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<String, BucketError>> {
        Box::pin(stream::try_unfold(self.store.list(Some(&folder.into())), |mut objects| async {
            let object = within(PAGE_TIMEOUT, objects.next()).await?.transpose().map_err(failed)?;
            Ok(object.map(|object| (object.location.into(), objects)))
        }))
    }

    fn delete(&self, names: Vec<String>) -> BoxFuture<'_, Result<(), BucketError>> {
        Box::pin(async move {
            let paths = stream::iter(names.into_iter().map(|name| Ok(Path::from(name))));
            let mut results = self.store.delete_stream(paths.boxed());

            while let Some(result) = within(PAGE_TIMEOUT, results.next()).await? {
                match result {
                    Ok(_) | Err(Error::NotFound { .. }) => {}
                    Err(error) => return Err(failed(error)),
                }
            }
            Ok(())
        })
    }

    fn remove_interrupted<'a>(&'a self, folder: &'a str, before_ms: i64) -> BoxFuture<'a, Result<(), BucketError>> {
        Box::pin(async move {
            let Some(path) = self.directory.as_ref().map(|directory| directory.join(folder)) else { return Ok(()) };
            let removed = tokio::task::spawn_blocking(move || remove_staged_files(&path, before_ms)).await;

            match removed.map_err(std::io::Error::other).flatten() {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    Err(BucketError(format!("cannot remove the temporary files in {folder}: {error}")))
                }
                _ => Ok(()),
            }
        })
    }
}

/// `object_store` writes to `NAME#NUMBER` first, and does not list such files.
fn remove_staged_files(directory: &std::path::Path, before_ms: i64) -> std::io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove_staged_files(&entry.path(), before_ms)?;
        } else if entry.file_name().as_encoded_bytes().contains(&b'#') {
            let modified = entry.metadata()?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
            if modified.as_millis() < u128::try_from(before_ms).unwrap_or(0) {
                std::fs::remove_file(entry.path())?;
            }
        }
    }
    Ok(())
}
