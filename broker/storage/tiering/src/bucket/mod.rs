//! The requests that tiered storage sends to a bucket.

mod api;
mod directory;
mod memory;
mod request;
mod s3;
mod s3_settings;
mod server;
mod transport;

pub use api::{Bucket, BucketError, RequestError};
pub use memory::MemoryBucket;
pub use server::{open, open_with};

#[cfg(test)]
mod s3_tests;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use futures::{FutureExt, TryStreamExt};
    use millrace_config::BucketConfig;

    use super::*;

    async fn list(bucket: &dyn Bucket, folder: &str) -> Vec<String> {
        let mut names: Vec<String> = bucket.list_objects(folder).try_collect().await.unwrap();
        names.sort();
        names
    }

    async fn check_contract(bucket: &dyn Bucket) {
        assert_eq!(bucket.get_object("a/b/1", None).await.unwrap(), None);
        assert_eq!(list(bucket, "a").await, [""; 0]);

        bucket.put_object("a/b/1", vec![Bytes::from("he"), Bytes::from("llo")]).await.unwrap();
        assert!(bucket.create_object("a/2", Bytes::from("first")).await.unwrap());
        assert!(!bucket.create_object("a/2", Bytes::from("second")).await.unwrap());
        bucket.put_object("ab/3", Vec::new()).await.unwrap();

        assert_eq!(bucket.get_object("a/b/1", Some(1..4)).await.unwrap().unwrap(), "ell");
        assert_eq!(bucket.get_object("a/b/1", Some(3..9)).await.unwrap().unwrap(), "lo");
        for (name, range) in [("a/b/1", 5..9), ("a/b/1", 7..9), ("ab/3", 0..1)] {
            assert_eq!(bucket.get_object(name, Some(range)).await.unwrap().unwrap(), "");
        }
        assert_eq!(bucket.get_object("a/2", None).await.unwrap().unwrap(), "first");
        assert_eq!(list(bucket, "a").await, ["a/2", "a/b/1"]);
        assert_eq!(bucket.list_sizes("a/b").try_next().await.unwrap(), Some(("a/b/1".to_owned(), Some(5))));

        bucket.delete_objects(vec!["a/b/1".to_owned(), "a/absent".to_owned()]).await.unwrap();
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
    async fn a_directory_loses_only_its_own_interrupted_writes() {
        const OBJECT: &str = "data/00000000-00000001/0000000000000002-00000003";
        const SNAPSHOT: &str = "snapshots/00000000-0000000000000001-2";

        let dir = tempfile::tempdir().unwrap();
        let bucket = open(&config(format!("file://{}", dir.path().display()))).unwrap();
        let interrupted = [format!("{OBJECT}#1"), format!("{SNAPSHOT}#12")];
        let others = [
            OBJECT.to_owned(),
            format!("{OBJECT}#"),
            format!("{OBJECT}#1.bak"),
            format!("data/old/{OBJECT}#1"),
            "data/reports/issue #12.txt".to_owned(),
            "snapshots/db#2".to_owned(),
        ];
        for name in interrupted.iter().chain(&others) {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "").unwrap();
        }

        for (before_ms, remain) in [(0, true), (i64::MAX, false)] {
            bucket.remove_interrupted("data", before_ms).await.unwrap();
            bucket.remove_interrupted("snapshots", before_ms).await.unwrap();
            for name in interrupted.iter().chain(&others) {
                assert_eq!(dir.path().join(name).exists(), remain || others.contains(name), "{name}");
            }
        }
    }

    /// Opening a FIFO blocks like a file on a hard NFS mount.
    #[test]
    fn a_directory_that_hangs_leaves_blocking_threads_for_other_work() {
        const THREADS: usize = 32;

        let dir = tempfile::tempdir().unwrap();
        let fifo = dir.path().join("hangs");
        assert!(std::process::Command::new("mkfifo").arg(&fifo).status().unwrap().success());
        let bucket = open(&config(format!("file://{}", dir.path().display()))).unwrap();
        let runtime =
            tokio::runtime::Builder::new_current_thread().max_blocking_threads(THREADS).enable_time().build().unwrap();

        let other_work = runtime.block_on(async {
            for _ in 0..2 * THREADS {
                assert!(bucket.get_object("hangs", None).now_or_never().is_none());
                tokio::task::yield_now().await;
            }
            tokio::time::timeout(Duration::from_secs(20), tokio::task::spawn_blocking(|| ())).await
        });

        let _unblocks = std::fs::File::options().read(true).write(true).open(fifo).unwrap();
        drop(runtime);
        assert!(other_work.is_ok());
    }

    /// The only blocking thread is busy, so every request hangs. A write that gets into its queue runs afterwards.
    #[test]
    fn abandoned_writes_lists_and_deletes_keep_further_ones_from_taking_threads() {
        let mut unbounded = Vec::new();
        for kind in ["put", "create", "list", "delete", "clean"] {
            let dir = tempfile::tempdir().unwrap();
            let bucket = open(&config(format!("file://{}", dir.path().display()))).unwrap();
            let runtime =
                tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).enable_time().build().unwrap();
            let (release, released) = std::sync::mpsc::channel::<()>();
            runtime.spawn_blocking(move || released.recv());

            runtime.block_on(async {
                for _ in 0..32 {
                    match kind {
                        "put" => abandon(bucket.put_object("a", Vec::new())).await,
                        "create" => abandon(bucket.create_object("a", Bytes::new())).await,
                        "list" => abandon(list(&*bucket, "a")).await,
                        "delete" => abandon(bucket.delete_objects(vec!["a".to_owned()])).await,
                        _ => abandon(bucket.remove_interrupted("a", 0)).await,
                    }
                }
                abandon(bucket.put_object("late", Vec::new())).await;
                drop(release);
                tokio::task::spawn_blocking(|| ()).await.unwrap();
            });
            unbounded.extend(dir.path().join("late").exists().then_some(kind));
        }
        assert_eq!(unbounded, [""; 0]);
    }

    async fn abandon(request: impl Future) {
        assert!(request.now_or_never().is_none());
        tokio::task::yield_now().await;
    }
}
