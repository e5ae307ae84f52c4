//! Stores objects in S3, or in folders of a local directory.

mod local;
mod object;
mod s3;

use std::sync::Arc;

use millrace_aws::Volumes;

use self::local::Directory;
use self::s3::{KMS_NOT_APPLIED, Server};
use crate::failure::Failure;
use crate::outbound::Outbound;

#[cfg(fuzzing)]
pub use self::local::escape;
pub use self::object::{Bucket, Object};

/// The option that only encrypted volumes can honour.
pub const LOCAL_KMS: &str = "KMSEncryptionConfig for a local bucket";

pub enum Buckets {
    Local(Directory, Volumes),
    S3(Server),
}

impl Buckets {
    pub fn new(outbound: Arc<Outbound>, node_id: i32) -> Buckets {
        match outbound.settings.s3_endpoint.clone() {
            Some(endpoint) => Buckets::S3(Server { outbound, endpoint }),
            None => Buckets::Local(
                Directory::new(outbound.settings.s3_directory.clone(), node_id),
                outbound.settings.volumes,
            ),
        }
    }

    /// Stores the object durably and atomically.
    pub async fn put(&self, bucket: &Bucket, object: Object) -> Result<(), Failure> {
        match self {
            Buckets::Local(directory, volumes) => {
                if bucket.kms_key_arn.is_some() {
                    volumes.accept(LOCAL_KMS).map_err(|error| Failure::new(KMS_NOT_APPLIED, error.message))?;
                }
                directory.put(&bucket.name, object).await
            }
            Buckets::S3(server) => server.put(bucket, object).await,
        }
    }

    /// Whether the object is known to exist. It is not if the broker may only write to the bucket.
    pub async fn contains(&self, bucket: &Bucket, key: &str) -> Result<bool, Failure> {
        match self {
            Buckets::Local(directory, _) => directory.contains(&bucket.name, key).await,
            Buckets::S3(server) => server.contains(bucket, key).await,
        }
    }
}
