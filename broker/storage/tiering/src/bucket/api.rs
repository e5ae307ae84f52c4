//! The interface of a bucket. Names are relative to `rsm.config.url`.

use std::ops::Range;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;

/// A request failed. A write may have happened, or may still happen.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct BucketError(pub String);

pub trait Bucket: Send + Sync {
    /// Stores the concatenation of `parts`, atomically and durably.
    fn put<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> BoxFuture<'a, Result<(), BucketError>>;

    /// As [`Bucket::put`], but returns false and changes nothing if the object exists.
    fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<bool, BucketError>>;

    /// `None` if the object does not exist. A range ends early at the end of the object.
    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>)
    -> BoxFuture<'a, Result<Option<Bytes>, BucketError>>;

    /// The names of all objects below `folder`, in no order.
    fn list<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<String, BucketError>>;

    /// Ignores objects that do not exist.
    fn delete(&self, names: Vec<String>) -> BoxFuture<'_, Result<(), BucketError>>;

    /// Removes what writes below `folder` have left that were interrupted before `before_ms`, in ms since 1970.
    fn remove_interrupted<'a>(&'a self, _folder: &'a str, _before_ms: i64) -> BoxFuture<'a, Result<(), BucketError>> {
        Box::pin(std::future::ready(Ok(())))
    }
}
