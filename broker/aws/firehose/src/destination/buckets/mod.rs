//! Stores objects in S3, or in folders of a local directory.

mod local;
mod s3;

use std::sync::Arc;

use self::local::Directory;
use self::s3::Server;
use crate::failure::Failure;
use crate::format::layout::Object;
use crate::outbound::Outbound;

#[cfg(fuzzing)]
pub use self::local::escape;

pub enum Buckets {
    Local(Directory),
    S3(Server),
}

impl Buckets {
    pub fn new(outbound: Arc<Outbound>, node_id: i32) -> Buckets {
        match outbound.settings.s3_endpoint.clone() {
            Some(endpoint) => Buckets::S3(Server { outbound, endpoint }),
            None => Buckets::Local(Directory::new(outbound.settings.s3_directory.clone(), node_id)),
        }
    }

    /// Stores the object durably and atomically.
    pub async fn put(&self, bucket: &str, object: Object) -> Result<(), Failure> {
        match self {
            Buckets::Local(directory) => directory.put(bucket, object).await,
            Buckets::S3(server) => server.put(bucket, object).await,
        }
    }

    /// Whether the object is known to exist. It is not if the broker may only write to the bucket.
    pub async fn contains(&self, bucket: &str, key: &str) -> Result<bool, Failure> {
        match self {
            Buckets::Local(directory) => directory.contains(bucket, key).await,
            Buckets::S3(server) => server.contains(bucket, key).await,
        }
    }
}
