//! Buckets as folders of a directory.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use millrace_http_client::root_cause;
use object_store::Error::{NotFound, PermissionDenied};
use object_store::ObjectStoreExt;
use object_store::local::LocalFileSystem;
use object_store::path::Path;

use super::object::Object;
use crate::failure::{Failure, blocking};

/// Objects are written here and then renamed, so that a crash leaves no partial file in a bucket.
const UPLOADS: &str = ".uploads";
/// The errors of a bucket that cannot have accepted an object. `object_store` has no variants for them.
const UNUSABLE: [ErrorKind; 2] = [ErrorKind::NotADirectory, ErrorKind::PermissionDenied];
/// The limit of file systems.
const MAX_NAME_BYTES: usize = 255;

pub struct Directory {
    path: PathBuf,
    /// This broker's folder in [`UPLOADS`].
    uploads: String,
}

impl Directory {
    /// Removes the partial objects of this broker's previous run.
    pub fn new(path: PathBuf, node_id: i32) -> Directory {
        let uploads = format!("{UPLOADS}/{node_id}");
        // Usually the folder does not exist.
        let _ = std::fs::remove_dir_all(path.join(&uploads));
        Directory { path, uploads }
    }

    pub async fn put(&self, bucket: &str, object: Object) -> Result<(), Failure> {
        let store = self.open().await?;
        let path = path(bucket, &object.key)?;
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
        stored.map_err(|error| failure(bucket, &error))
    }

    pub async fn contains(&self, bucket: &str, key: &str) -> Result<bool, Failure> {
        match self.open().await?.head(&path(bucket, key)?).await {
            Ok(_) => Ok(true),
            Err(NotFound { .. } | PermissionDenied { .. }) => Ok(false),
            Err(error) if is_unusable(&error) => Ok(false),
            Err(error) => Err(failure(bucket, &error)),
        }
    }

    async fn open(&self) -> Result<LocalFileSystem, Failure> {
        let directory = self.path.clone();
        let open = move || {
            let unusable = |error: &dyn std::fmt::Display| {
                Failure::new("S3.InternalError", format!("aws.s3.directory {}: {error}", directory.display()))
            };
            std::fs::create_dir_all(&directory).map_err(|error| unusable(&error))?;
            LocalFileSystem::new_with_prefix(&directory).map_err(|error| unusable(&error))
        };
        Ok(blocking(open).await??.with_fsync(true))
    }
}

fn is_unusable(error: &(dyn Error + 'static)) -> bool {
    match error.downcast_ref::<io::Error>() {
        Some(error) => UNUSABLE.contains(&error.kind()),
        None => error.source().is_some_and(is_unusable),
    }
}

fn path(bucket: &str, key: &str) -> Result<Path, Failure> {
    Path::parse(format!("{bucket}/{}", escape(key))).map_err(Failure::internal)
}

/// A relative file path for a key. A key that is one already stays as it is.
pub fn escape(key: &str) -> String {
    let mut names = Vec::new();
    let mut name = String::new();
    for c in key.chars() {
        match c {
            '/' if !name.is_empty() => split_name(&std::mem::take(&mut name), &mut names),
            c if c == '/' || c == '\\' || c.is_ascii_control() => name += &format!("%{:02X}", c as u32),
            c => name.push(c),
        }
    }

    split_name(&name, &mut names);
    names.join("/")
}

/// Cuts from the end, so that an object keeps its whole name and extension.
fn split_name(name: &str, names: &mut Vec<String>) {
    let (start, end) = name.split_at(name.ceil_char_boundary(name.len().saturating_sub(MAX_NAME_BYTES)));
    if !start.is_empty() {
        split_name(start, names);
    }
    names.push(if matches!(end, "." | "..") { end.replace('.', "%2E") } else { end.to_owned() });
}

fn failure(bucket: &str, error: &object_store::Error) -> Failure {
    let code = match error {
        NotFound { .. } => "S3.NoSuchBucket",
        PermissionDenied { .. } => "S3.AccessDenied",
        _ => "S3.InternalError",
    };
    Failure::new(code, format!("bucket {bucket}: {}", root_cause(error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_key_becomes_a_path_below_the_bucket() {
        let long = "x".repeat(MAX_NAME_BYTES);
        for (key, path) in [
            ("größe 1/%2e/a", "größe 1/%2e/a"),
            ("/logs//aws/a", "%2Flogs/%2Faws/a"),
            ("a///../b", "a/%2F/%2E%2E/b"),
            ("../a\\b\n/c", "%2E%2E/a%5Cb%0A/c"),
            (&format!("..{long}/ü{long}"), &format!("%2E%2E/{long}/ü/{long}")),
        ] {
            assert_eq!(escape(key), path);
        }
    }
}
