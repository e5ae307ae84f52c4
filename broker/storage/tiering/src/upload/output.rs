//! Names new objects, and collects the small parts of many partitions into shared ones.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use millrace_metadata::tiering::{Generation, Location, ObjectId};
use parking_lot::Mutex;

use super::buffers::Buffers;
use crate::bucket::RequestError;
use crate::format::{locate, object_name};
use crate::objects::Objects;
use crate::settings::Settings;

/// The size of a shared object, as a multiple of [`Settings::object_bytes`].
const SHARED_OBJECT_FACTOR: usize = 2;

/// Never gives an id or a version twice.
#[derive(Debug)]
pub struct Ids {
    writer: u64,
    objects: AtomicU32,
    versions: AtomicU32,
}

impl Ids {
    /// `writer` must be random.
    pub fn new(writer: u64) -> Ids {
        Ids { writer, objects: AtomicU32::new(0), versions: AtomicU32::new(0) }
    }

    pub fn next_version(&self) -> u64 {
        self.writer.wrapping_add(self.versions.fetch_add(1, Ordering::Relaxed).into()).clamp(1, u64::MAX - 1)
    }
}

/// Where new objects go.
#[derive(Clone, Copy)]
pub struct Output<'a> {
    pub objects: &'a Objects,
    pub ids: &'a Ids,
    pub buffers: &'a Buffers,
    pub generation: Generation,
    pub settings: &'a Settings,
}

impl Output<'_> {
    pub fn begin_object(&self) -> NewObject {
        let counter = self.ids.objects.fetch_add(1, Ordering::Relaxed);
        let id = ObjectId { generation: self.generation, writer: self.ids.writer, counter };
        NewObject { id, parts: BTreeMap::new(), len: 0 }
    }

    pub async fn put(&self, object: NewObject) -> Result<(), RequestError> {
        self.objects.bucket.put_object(&object_name(object.id), object.parts.into_values().collect()).await
    }
}

pub struct NewObject {
    id: ObjectId,
    /// By offset.
    parts: BTreeMap<u32, Bytes>,
    len: usize,
}

impl NewObject {
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn add(&mut self, part: Bytes) -> Location {
        let location = locate(self.id, self.len, &part);
        self.len += part.len();
        self.parts.insert(location.offset, part);
        location
    }
}

/// The shared objects of one round. Their locations are valid only once [`SharedObjects::finish`] has succeeded.
pub struct SharedObjects<'a> {
    output: Output<'a>,
    /// Locked while a full object is written, which bounds the memory.
    current: tokio::sync::Mutex<Option<NewObject>>,
    failure: Mutex<Option<RequestError>>,
}

impl<'a> SharedObjects<'a> {
    pub fn new(output: Output<'a>) -> SharedObjects<'a> {
        SharedObjects { output, current: tokio::sync::Mutex::default(), failure: Mutex::default() }
    }

    pub async fn add(&self, part: Bytes) -> Result<Location, RequestError> {
        let mut current = self.current.lock().await;
        self.check()?;
        let location = current.get_or_insert_with(|| self.output.begin_object()).add(part);

        let limit = self.output.settings.object_bytes * SHARED_OBJECT_FACTOR;
        if let Some(full) = current.take_if(|object| object.len >= limit) {
            self.output.put(full).await.inspect_err(|error| *self.failure.lock() = Some(error.clone()))?;
        }
        Ok(location)
    }

    /// The part at `location`, if its object is not in the bucket yet.
    pub async fn unwritten(&self, location: Location) -> Option<Bytes> {
        let current = self.current.lock().await;
        let object = current.as_ref().filter(|object| object.id == location.object)?;
        object.parts.get(&location.offset).cloned()
    }

    fn check(&self) -> Result<(), RequestError> {
        match &*self.failure.lock() {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    pub async fn finish(self) -> Result<(), RequestError> {
        self.check()?;
        match self.current.into_inner() {
            Some(object) => self.output.put(object).await,
            None => Ok(()),
        }
    }
}
