//! A bucket in S3 or in a directory, through `object_store`.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use millrace_config::{BucketConfig, S3Options};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{Error, GetOptions, ObjectStore, ObjectStoreExt, PutMode, PutPayload, collect_bytes};

use super::api::{Bucket, BucketError, RequestError};
use super::directory::Directory;
use super::request::{REQUEST_TIMEOUT, download, failed, time_limit, within};
use super::s3::S3;

/// For the response to one LIST or DELETE request.
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);
const CONCURRENT_FILE_DELETES: usize = 10;

struct ServerBucket {
    store: Arc<dyn ObjectStore>,
    backend: Backend,
}

enum Backend {
    S3(Box<S3>),
    Directory(Directory),
}

/// As [`open_with`], with the default options.
pub fn open(config: &BucketConfig) -> Result<Arc<dyn Bucket>, BucketError> {
    open_with(config, &S3Options::default())
}

/// Sends no request. The bucket's connections belong to the runtime that first uses them.
pub fn open_with(config: &BucketConfig, options: &S3Options) -> Result<Arc<dyn Bucket>, BucketError> {
    if !config.url.starts_with("s3://") {
        return Ok(Arc::new(open_directory(&config.url)?));
    }

    let s3 = S3::open(config, options)?;
    Ok(Arc::new(ServerBucket { store: s3.store.clone(), backend: Backend::S3(Box::new(s3)) }))
}

fn open_directory(url: &str) -> Result<ServerBucket, BucketError> {
    let path =
        reqwest::Url::parse(url).ok().filter(|url| url.scheme() == "file").and_then(|url| url.to_file_path().ok());
    let path = path.ok_or_else(|| BucketError("the URL must be s3://bucket/prefix or file:///directory".to_owned()))?;
    std::fs::create_dir_all(&path)
        .map_err(|error| BucketError(format!("cannot create {}: {error}", path.display())))?;

    let store = LocalFileSystem::new_with_prefix(&path).map_err(failed)?.with_fsync(true).with_automatic_cleanup(true);
    Ok(ServerBucket { store: Arc::new(store), backend: Backend::Directory(Directory::new(path)) })
}

impl ServerBucket {
    async fn read<T: Send + 'static>(
        &self,
        step: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        match &self.backend {
            Backend::Directory(directory) => directory.reads.run(step).await,
            Backend::S3(_) => step.await,
        }
    }

    /// Tells a truncated object from an outage, for which `object_store` has the same kind of error.
    async fn ends_before(&self, name: &str, range: Option<Range<u64>>) -> bool {
        let Some(range) = range else { return false };
        let store = self.store.clone();
        let path = Path::from(name);

        let found = within(REQUEST_TIMEOUT, self.read(async move { store.head(&path).await })).await;
        matches!(found, Ok(Ok(object)) if object.size <= range.start)
    }

    /// Returns false if `mode` is `Create` and the object exists.
    async fn write(&self, path: Path, payload: PutPayload, mode: PutMode) -> Result<bool, RequestError> {
        let directory = match &self.backend {
            Backend::S3(s3) => return s3.write(&path, payload, mode).await,
            Backend::Directory(directory) => directory,
        };

        let limit = time_limit(payload.content_length() as u64);
        let is_create = mode == PutMode::Create;
        let store = self.store.clone();
        let written = directory.others.run(async move { store.put_opts(&path, payload, mode.into()).await });
        match within(limit, written).await? {
            Ok(_) => Ok(true),
            Err(Error::AlreadyExists { .. }) if is_create => Ok(false),
            Err(error) => Err(failed(error)),
        }
    }

    fn deletions(&self, names: Vec<String>) -> BoxStream<'_, Result<Path, Error>> {
        let paths = stream::iter(names).map(Path::from);
        let Backend::Directory(directory) = &self.backend else {
            return self.store.delete_stream(paths.map(Ok).boxed());
        };

        let deletions = paths.map(|path| {
            let store = self.store.clone();
            directory.others.run(async move { store.delete(&path).await.map(|()| path) })
        });
        deletions.buffered(CONCURRENT_FILE_DELETES).boxed()
    }
}

impl Bucket for ServerBucket {
    fn put_object<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(self.write(name.into(), PutPayload::from_iter(parts), PutMode::Overwrite).map_ok(drop))
    }

    fn create_object<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(self.write(name.into(), bytes.into(), PutMode::Create))
    }

    fn get_object<'a>(
        &'a self,
        name: &'a str,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'a, Result<Option<Bytes>, RequestError>> {
        Box::pin(async move {
            let options = GetOptions { range: range.clone().map(Into::into), ..GetOptions::default() };
            let store = self.store.clone();
            let path = Path::from(name);
            let opened = self.read(async move { store.get_opts(&path, options).await });
            let response = match within(REQUEST_TIMEOUT, opened).await? {
                Ok(response) => response,
                Err(Error::NotFound { .. }) => return Ok(None),
                Err(Error::Generic { .. }) if self.ends_before(name, range).await => return Ok(Some(Bytes::new())),
                Err(error) => return Err(failed(error)),
            };

            let length = response.range.end - response.range.start;
            let body = match self.backend {
                Backend::S3(_) => collect_bytes(download(response), Some(length)).await,
                Backend::Directory(_) => within(time_limit(length), self.read(response.bytes())).await?.map_err(failed),
            };
            body.map(Some)
        })
    }

    fn list_objects<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<String, RequestError>> {
        Box::pin(self.list_sizes(folder).map_ok(|(name, _)| name))
    }

    fn list_sizes<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<(String, Option<u64>), RequestError>> {
        let objects = self.store.list(Some(&folder.into()));
        let objects = match &self.backend {
            Backend::Directory(directory) => directory.others.list(objects),
            Backend::S3(_) => objects,
        };

        Box::pin(stream::try_unfold(objects, |mut objects| async {
            let object = within(PAGE_TIMEOUT, objects.next()).await?.transpose().map_err(failed)?;
            Ok(object.map(|object| ((object.location.into(), Some(object.size)), objects)))
        }))
    }

    fn delete_objects(&self, names: Vec<String>) -> BoxFuture<'_, Result<(), RequestError>> {
        Box::pin(async move {
            let mut results = self.deletions(names);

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
            let Backend::Directory(directory) = &self.backend else { return Ok(()) };

            match directory.remove_staged_files(folder, before_ms).await {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    Err(BucketError(format!("cannot remove the temporary files in {folder}: {error}")))
                }
                _ => Ok(()),
            }
        })
    }
}
