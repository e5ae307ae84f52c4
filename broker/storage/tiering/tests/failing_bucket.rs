//! A bucket whose reads time out on request. It implements and calls the methods of release 0.3.0.

use std::future::ready;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use millrace_tiering::bucket::{Bucket, BucketError};

pub struct FailingBucket {
    pub inner: Arc<dyn Bucket>,
    pub fails_reads: AtomicBool,
}

impl Bucket for FailingBucket {
    fn put<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> BoxFuture<'a, Result<(), BucketError>> {
        self.inner.put(name, parts)
    }

    fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<bool, BucketError>> {
        self.inner.create(name, bytes)
    }

    fn get<'a>(
        &'a self,
        name: &'a str,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'a, Result<Option<Bytes>, BucketError>> {
        if self.fails_reads.load(Ordering::Relaxed) {
            return Box::pin(ready(Err(BucketError("timed out".to_owned()))));
        }
        self.inner.get(name, range)
    }

    fn list<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<String, BucketError>> {
        self.inner.list(folder)
    }

    fn delete(&self, names: Vec<String>) -> BoxFuture<'_, Result<(), BucketError>> {
        self.inner.delete(names)
    }
}
