//! A bucket in memory, for tests and the simulation. Its requests complete at once.

use std::collections::BTreeMap;
use std::future::ready;
use std::ops::Range;

use bytes::Bytes;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use parking_lot::Mutex;

use super::api::{Bucket, RequestError};

#[derive(Debug, Default)]
pub struct MemoryBucket {
    pub objects: Mutex<BTreeMap<String, Bytes>>,
}

impl Bucket for MemoryBucket {
    fn put_object<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> BoxFuture<'a, Result<(), RequestError>> {
        self.objects.lock().insert(name.to_owned(), parts.concat().into());
        Box::pin(ready(Ok(())))
    }

    fn create_object<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<bool, RequestError>> {
        let mut objects = self.objects.lock();
        let is_new = !objects.contains_key(name);
        objects.entry(name.to_owned()).or_insert(bytes);
        Box::pin(ready(Ok(is_new)))
    }

    fn get_object<'a>(
        &'a self,
        name: &'a str,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'a, Result<Option<Bytes>, RequestError>> {
        let found = self.objects.lock().get(name).map(|bytes| {
            let Some(range) = range else { return bytes.clone() };
            let len = bytes.len() as u64;
            bytes.slice(range.start.min(len) as usize..range.end.min(len) as usize)
        });
        Box::pin(ready(Ok(found)))
    }

    fn list_objects<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<String, RequestError>> {
        Box::pin(self.list_sizes(folder).map_ok(|(name, _)| name))
    }

    fn list_sizes<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<(String, Option<u64>), RequestError>> {
        let prefix = format!("{folder}/");
        let objects = self.objects.lock();
        let listed = objects.iter().filter(|(name, _)| name.starts_with(&prefix));
        let sizes: Vec<_> = listed.map(|(name, bytes)| Ok((name.clone(), Some(bytes.len() as u64)))).collect();
        Box::pin(stream::iter(sizes))
    }

    fn delete_objects(&self, names: Vec<String>) -> BoxFuture<'_, Result<(), RequestError>> {
        let mut objects = self.objects.lock();
        for name in names {
            objects.remove(&name);
        }
        Box::pin(ready(Ok(())))
    }
}
