//! Stores objects in S3, or in folders of a local directory.

use std::sync::Arc;

use millrace_aws_client::http::root_cause;
use object_store::aws::AmazonS3Builder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{Attribute, Attributes, ObjectStore, ObjectStoreExt, RetryConfig};

use crate::failure::{Failure, blocking};
use crate::format::layout::Object;
use crate::outbound::Outbound;

/// Local objects are written here and then renamed, so that a crash leaves no partial file in a bucket.
const UPLOADS: &str = ".uploads";
/// The errors of a bucket that cannot have accepted an object: one in another region, one with an invalid name, and
/// local ones. `object_store` has no variants for them.
const UNUSABLE: [&str; 4] = ["redirect", "400 Bad Request", "Not a directory", "Permission denied"];

pub struct Buckets {
    outbound: Arc<Outbound>,
    /// This broker's folder in [`UPLOADS`].
    uploads: String,
}

impl Buckets {
    /// Removes the partial local objects of this broker's previous run.
    pub fn new(outbound: Arc<Outbound>, node_id: i32) -> Buckets {
        let uploads = format!("{UPLOADS}/{node_id}");
        // Usually the folder does not exist.
        let _ = std::fs::remove_dir_all(outbound.settings.s3_directory.join(&uploads));
        Buckets { outbound, uploads }
    }

    /// Stores the object durably and atomically.
    pub async fn put(&self, bucket: &str, object: Object) -> Result<(), Failure> {
        let (store, path) = self.locate(bucket, &object.key).await?;
        let stored = if self.outbound.settings.s3_endpoint.is_some() {
            let mut attributes = Attributes::from_iter([(Attribute::ContentType, "application/octet-stream")]);
            if let Some(encoding) = object.content_encoding {
                attributes.insert(Attribute::ContentEncoding, encoding.into());
            }
            store.put_opts(&path, object.body.into(), attributes.into()).await.map(drop)
        } else {
            let upload = Path::from(format!("{}/{}", self.uploads, uuid::Uuid::new_v4()));
            let stored = async {
                store.put(&upload, object.body.into()).await?;
                store.rename(&upload, &path).await
            };
            let stored = stored.await;
            if stored.is_err() {
                // The next start removes it otherwise.
                let _ = store.delete(&upload).await;
            }
            stored
        };

        stored.map_err(|error| failure(bucket, &error))
    }

    /// Whether the object is known to exist. It is not if the broker may only write to the bucket.
    pub async fn contains(&self, bucket: &str, key: &str) -> Result<bool, Failure> {
        use object_store::Error::{NotFound, PermissionDenied};
        let (store, path) = self.locate(bucket, key).await?;
        match store.head(&path).await {
            Ok(_) => Ok(true),
            Err(NotFound { .. } | PermissionDenied { .. }) => Ok(false),
            Err(error) if UNUSABLE.iter().any(|text| root_cause(&error).contains(text)) => Ok(false),
            Err(error) => Err(failure(bucket, &error)),
        }
    }

    async fn locate(&self, bucket: &str, key: &str) -> Result<(Box<dyn ObjectStore>, Path), Failure> {
        let Outbound { settings, connector, credentials, .. } = &*self.outbound;
        let Some(endpoint) = &settings.s3_endpoint else {
            let directory = settings.s3_directory.clone();
            let open = move || {
                let unusable = |error: &dyn std::fmt::Display| {
                    Failure::new("S3.InternalError", format!("aws.s3.directory {}: {error}", directory.display()))
                };
                std::fs::create_dir_all(&directory).map_err(|error| unusable(&error))?;
                LocalFileSystem::new_with_prefix(&directory).map_err(|error| unusable(&error))
            };
            let path = Path::parse(format!("{bucket}/{key}")).map_err(Failure::internal)?;
            return Ok((Box::new(blocking(open).await??.with_fsync(true)), path));
        };

        // Explicit credentials keep `object_store` from looking for others. The caller retries.
        let builder = match credentials {
            Some(provider) => AmazonS3Builder::new().with_credentials(provider.clone()),
            None => AmazonS3Builder::new().with_access_key_id("").with_secret_access_key("").with_skip_signature(true),
        };

        let store = builder
            .with_endpoint(endpoint.as_str())
            // TLS already protects the body, so hashing it would only cost time.
            .with_unsigned_payload(endpoint.scheme() == "https")
            .with_region(&settings.region)
            .with_bucket_name(bucket)
            .with_http_connector(connector.clone())
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .build();

        Ok((Box::new(store.map_err(Failure::internal)?), Path::parse(key).map_err(Failure::internal)?))
    }
}

fn failure(bucket: &str, error: &object_store::Error) -> Failure {
    use object_store::Error::{NotFound, PermissionDenied, Unauthenticated};
    let code = match error {
        NotFound { .. } => "S3.NoSuchBucket",
        PermissionDenied { .. } | Unauthenticated { .. } => "S3.AccessDenied",
        _ => "S3.InternalError",
    };
    // After its message, S3's response can repeat the session token.
    let cause = root_cause(error);
    Failure::new(code, format!("bucket {bucket}: {}", cause.split("</Message>").next().unwrap_or_default()))
}
