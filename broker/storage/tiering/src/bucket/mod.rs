//! The requests that tiered storage sends to a bucket.

mod api;
mod memory;
mod server;

pub use api::{Bucket, BucketError};
pub use memory::MemoryBucket;
pub use server::open;

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::TryStreamExt;
    use millrace_config::BucketConfig;

    use super::*;

    async fn list(bucket: &dyn Bucket, folder: &str) -> Vec<String> {
        let mut names: Vec<String> = bucket.list(folder).try_collect().await.unwrap();
        names.sort();
        names
    }

    async fn check_contract(bucket: &dyn Bucket) {
        assert_eq!(bucket.get("a/b/1", None).await.unwrap(), None);
        assert_eq!(list(bucket, "a").await, [""; 0]);

        bucket.put("a/b/1", vec![Bytes::from("he"), Bytes::from("llo")]).await.unwrap();
        assert!(bucket.create("a/2", Bytes::from("first")).await.unwrap());
        assert!(!bucket.create("a/2", Bytes::from("second")).await.unwrap());
        bucket.put("ab/3", Vec::new()).await.unwrap();

        assert_eq!(bucket.get("a/b/1", Some(1..4)).await.unwrap().unwrap(), "ell");
        assert_eq!(bucket.get("a/b/1", Some(3..9)).await.unwrap().unwrap(), "lo");
        assert_eq!(bucket.get("a/2", None).await.unwrap().unwrap(), "first");
        assert_eq!(list(bucket, "a").await, ["a/2", "a/b/1"]);

        bucket.delete(vec!["a/b/1".to_owned(), "a/absent".to_owned()]).await.unwrap();
        assert_eq!(list(bucket, "a").await, ["a/2"]);
    }

    fn config(url: String) -> BucketConfig {
        BucketConfig { url, endpoint: None, region: None, access_key: None, instance_credentials: false }
    }

    #[tokio::test]
    async fn all_buckets_keep_the_contract() {
        check_contract(&MemoryBucket::default()).await;

        let dir = tempfile::tempdir().unwrap();
        check_contract(&*open(&config(format!("file://{}/new dir", dir.path().display()))).unwrap()).await;
        assert!(dir.path().join("new dir/a/2").is_file());
    }

    #[tokio::test]
    async fn a_directory_loses_its_interrupted_writes() {
        let dir = tempfile::tempdir().unwrap();
        let bucket = open(&config(format!("file://{}", dir.path().display()))).unwrap();
        bucket.put("a/b/1", vec![Bytes::from("kept")]).await.unwrap();
        std::fs::write(dir.path().join("a/b/2#1"), "interrupted").unwrap();

        bucket.remove_interrupted("a", 0).await.unwrap();
        assert!(dir.path().join("a/b/2#1").exists());
        bucket.remove_interrupted("a", i64::MAX).await.unwrap();
        assert!(!dir.path().join("a/b/2#1").exists() && dir.path().join("a/b/1").exists());
    }
}
