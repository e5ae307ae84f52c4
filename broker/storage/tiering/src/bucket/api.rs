//! The interface of a bucket. Names are relative to `rsm.config.url`.

use std::ops::Range;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{TryFutureExt, TryStreamExt};

/// Why the bucket cannot be opened or reached, for display.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct BucketError(pub String);

#[derive(Debug, Clone, thiserror::Error)]
pub enum RequestError {
    /// The credentials do not allow the request. It was not done, and a retry does not help.
    #[error("{0}")]
    Denied(String),
    /// A write may have happened, or may still happen. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
}

impl From<BucketError> for RequestError {
    fn from(error: BucketError) -> RequestError {
        RequestError::Unavailable(error.0)
    }
}

impl From<RequestError> for BucketError {
    fn from(error: RequestError) -> BucketError {
        BucketError(error.to_string())
    }
}

/// Implement all requests. Their defaults serve only implementations for release 0.3.0.
pub trait Bucket: Send + Sync {
    /// Stores the concatenation of `parts`, atomically and durably.
    fn put_object<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(self.put(name, parts).err_into())
    }

    /// As [`Bucket::put_object`], but returns false and changes nothing if the object exists.
    fn create_object<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(self.create(name, bytes).err_into())
    }

    /// `None` if the object does not exist. A range ends early at the end of the object.
    fn get_object<'a>(
        &'a self,
        name: &'a str,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'a, Result<Option<Bytes>, RequestError>> {
        Box::pin(self.get(name, range).err_into())
    }

    /// The names of all objects below `folder`, in no order.
    fn list_objects<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<String, RequestError>> {
        Box::pin(self.list(folder).err_into())
    }

    /// As [`Bucket::list_objects`], with the size of each in bytes if the bucket knows it.
    fn list_sizes<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<(String, Option<u64>), RequestError>> {
        Box::pin(self.list_objects(folder).map_ok(|name| (name, None)))
    }

    /// Ignores objects that do not exist. After any error, some of them may be deleted.
    fn delete_objects(&self, names: Vec<String>) -> BoxFuture<'_, Result<(), RequestError>> {
        Box::pin(self.delete(names).err_into())
    }

    /// Removes what writes below `folder` have left that were interrupted before `before_ms`, in ms since 1970.
    fn remove_interrupted<'a>(&'a self, _folder: &'a str, _before_ms: i64) -> BoxFuture<'a, Result<(), BucketError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    former_bucket_methods!();
}
