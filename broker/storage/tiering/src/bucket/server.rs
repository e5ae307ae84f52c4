//! A bucket in S3 or in a directory, through `object_store`.

use std::ffi::OsString;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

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

use super::api::{Bucket, BucketError, RequestError};
use super::directory::Directory;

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
    store: Arc<dyn ObjectStore>,
    directory: Option<Directory>,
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
    Ok(ServerBucket { store: Arc::new(store), directory: Some(Directory::new(path)) })
}

fn open_s3(config: &BucketConfig) -> Result<ServerBucket, BucketError> {
    let url = S3Url::parse(&config.url).map_err(|error| BucketError(format!("the URL {error}")))?;

    let mut builder = match &config.access_key {
        Some((id, secret)) => {
            without_credentials(std::env::vars_os()).with_access_key_id(id).with_secret_access_key(secret)
        }
        None => AmazonS3Builder::from_env(),
    };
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
    Ok(ServerBucket { store: Arc::new(PrefixStore::new(store.map_err(failed)?, url.prefix)), directory: None })
}

/// As [`AmazonS3Builder::from_env`], for use with another key. That key takes precedence over all other sources.
fn without_credentials(variables: impl Iterator<Item = (OsString, OsString)>) -> AmazonS3Builder {
    let mut builder = AmazonS3Builder::new();
    for (name, value) in variables {
        let (Some(name), Some(value)) = (name.to_str(), value.to_str()) else { continue };
        if name.starts_with("AWS_")
            && let Ok(key) = name.to_ascii_lowercase().parse()
            && !matches!(key, AmazonS3ConfigKey::Token | AmazonS3ConfigKey::SkipSignature)
        {
            builder = builder.with_config(key, value);
        }
    }
    builder
}

fn failed(error: Error) -> RequestError {
    let cause = root_cause(&error);
    let mut message = error.to_string();
    if !message.contains(&cause) {
        message = format!("{message}: {cause}");
    }

    let words: Vec<_> = message.split_whitespace().map(hide_url_credentials).collect();
    let message = words.join(" ");
    let message = message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)].to_owned();
    match error {
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => RequestError::Denied(message),
        _ => RequestError::Unavailable(message),
    }
}

fn time_limit(bytes: u64) -> Duration {
    REQUEST_TIMEOUT + Duration::from_secs(bytes / MIN_BYTES_PER_SECOND)
}

async fn within<T>(limit: Duration, request: impl Future<Output = T>) -> Result<T, RequestError> {
    let response = tokio::time::timeout(limit, request).await;
    response.map_err(|_| RequestError::Unavailable(format!("the bucket did not respond within {} s", limit.as_secs())))
}

impl ServerBucket {
    async fn read<T: Send + 'static>(
        &self,
        step: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        match &self.directory {
            Some(directory) => directory.limit(step).await,
            None => step.await,
        }
    }
}

impl Bucket for ServerBucket {
    fn put_object<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let payload = PutPayload::from_iter(parts);
            let limit = time_limit(payload.content_length() as u64);
            within(limit, self.store.put(&name.into(), payload)).await?.map(drop).map_err(failed)
        })
    }

    fn create_object<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            let limit = time_limit(bytes.len() as u64);
            match within(limit, self.store.put_opts(&name.into(), bytes.into(), PutMode::Create.into())).await? {
                Ok(_) => Ok(true),
                Err(Error::AlreadyExists { .. }) => Ok(false),
                Err(error) => Err(failed(error)),
            }
        })
    }

    fn get_object<'a>(
        &'a self,
        name: &'a str,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'a, Result<Option<Bytes>, RequestError>> {
        Box::pin(async move {
            let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
            let store = self.store.clone();
            let path = Path::from(name);
            let opened = self.read(async move { store.get_opts(&path, options).await });
            let response = match within(REQUEST_TIMEOUT, opened).await? {
                Ok(response) => response,
                Err(Error::NotFound { .. }) => return Ok(None),
                Err(error) => return Err(failed(error)),
            };

            let limit = time_limit(response.range.end - response.range.start);
            within(limit, self.read(response.bytes())).await?.map(Some).map_err(failed)
        })
    }

    fn list_objects<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<String, RequestError>> {
        Box::pin(stream::try_unfold(self.store.list(Some(&folder.into())), |mut objects| async {
            let object = within(PAGE_TIMEOUT, objects.next()).await?.transpose().map_err(failed)?;
            Ok(object.map(|object| (object.location.into(), objects)))
        }))
    }

    fn delete_objects(&self, names: Vec<String>) -> BoxFuture<'_, Result<(), RequestError>> {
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
            let Some(directory) = &self.directory else { return Ok(()) };

            match directory.remove_staged_files(folder, before_ms).await {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    Err(BucketError(format!("cannot remove the temporary files in {folder}: {error}")))
                }
                _ => Ok(()),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_in_the_settings_replaces_only_the_credentials() {
        let kept = [
            ("AWS_SERVER_SIDE_ENCRYPTION", "aws:kms"),
            ("AWS_SSE_KMS_KEY_ID", "k"),
            ("AWS_DISABLE_BULK_DELETE", "true"),
            ("AWS_REGION", "r"),
        ];
        let dropped = [("AWS_SESSION_TOKEN", "t"), ("AWS_SKIP_SIGNATURE", "true"), ("ENDPOINT", "e")];
        let builder = without_credentials(kept.iter().chain(&dropped).map(|(name, value)| (name.into(), value.into())));

        for variable @ (name, value) in kept.iter().chain(&dropped) {
            let found = builder.get_config_value(&name.to_lowercase().parse().unwrap());
            assert_eq!(found.as_deref() == Some(*value), kept.contains(variable), "{name}");
        }
    }
}
