//! Streams whose records are only in the bucket. The assertions are in `python/test_tiering.py`.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::Result;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use millrace_tests::harness::require;

use super::fixture::Aws;

/// The bucket is `tiers` in the programs' directory. New streams keep nothing on disk. The key file is `master.keys`.
fn start() -> Result<Aws> {
    Aws::start(1, |plan, dir| {
        let keys = dir.join("master.keys");
        fs::write(&keys, format!("first={}\n", STANDARD.encode([7; 32])))?;
        fs::set_permissions(&keys, fs::Permissions::from_mode(0o600))?;

        Ok(plan
            .set("secrets.keys.location", &keys.to_string_lossy())
            .set("remote.log.storage.system.enable", "true")
            .set("rsm.config.url", &format!("file://{}", dir.join("tiers").display()))
            .set("remote.log.manager.task.interval.ms", "100")
            .set("log.retention.check.interval.ms", "100")
            .set("log.initial.task.delay.ms", "100")
            .set("log.local.retention.ms", "0")
            .set("aws.remote.storage.enable", "true")
            .set("aws.s3.directory", &dir.join("buckets").to_string_lossy())
            .set("aws.lambda.endpoint", "http://127.0.0.1:4000"))
    })
}

#[test]
fn all_readers_of_a_stream_read_the_bucket() -> Result<()> {
    start()?.python("test_tiering", "stream_")
}

#[test]
fn a_slow_or_broken_bucket_delays_only_its_readers() -> Result<()> {
    start()?.python("test_tiering", "outage_")
}

#[test]
fn video_plays_from_the_bucket_and_uploads_need_none() -> Result<()> {
    require::program("ffmpeg");
    start()?.python("test_tiering_video", "test_")
}

#[test]
fn streams_leases_and_deliveries_continue_after_a_restore_from_the_bucket() -> Result<()> {
    start()?.python("test_tiering_restore", "streams_")
}

#[test]
fn a_cluster_with_only_video_is_restored_from_the_bucket() -> Result<()> {
    require::program("ffmpeg");
    start()?.python("test_tiering_restore", "video_")
}

#[test]
fn a_cluster_without_a_bucket_refuses_tiered_streams() -> Result<()> {
    Aws::start(1, |plan, _| Ok(plan))?.python("test_tiering", "disabled_")
}

mod full {
    use super::*;

    #[test]
    fn errors_name_the_bucket() -> Result<()> {
        start()?.python("test_tiering", "errors_")
    }
}
