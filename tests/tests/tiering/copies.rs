//! Copies of a cluster's directories, and a cluster whose bucket changes.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::Result;
use millrace_tests::cluster::Cluster;
use millrace_tests::cluster::tiering::{EARLIEST_LOCAL, LATEST_TIERED};
use millrace_tests::damage::replace_dir;
use millrace_tests::harness::Dir;

use super::fixture::{
    EVICTED, TIMEOUT, TOPIC, check, confirm, delete_records, files, files_with, label, set_on, single_node, start,
    start_with, url, wait_logged, wait_swept, with_bucket, write,
};

const READ_ONLY: &str = "only reads the bucket until you run `millrace backup take-over`";
const DISPUTED: &str = "another copy of this cluster has used the bucket";
const NO_SWEEPS: [(&str, &str); 1] = [("remote.log.erasure.deadline.ms", "86400000")];

/// A stopped node with 100 evicted records.
fn stopped(settings: &[(&str, &str)]) -> Result<(Dir, Cluster)> {
    let (bucket, mut cluster) = start_with(single_node(), settings)?;
    cluster.create_topic(TOPIC, 1, 1, &EVICTED)?;
    write(&cluster, TOPIC, 0..100)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    cluster.stop(1)?;
    Ok((bucket, cluster))
}

fn start_again(cluster: &mut Cluster) -> Result<()> {
    cluster.start_node(1)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)
}

/// A copy that the node cannot tell from the original, like a snapshot of the volume.
fn snapshot_volume(from: &Path, to: &Path) -> Result<()> {
    replace_dir(from, to)?;
    let mut marks = files(to);
    marks.retain(|path| path.extension().is_some_and(|extension| extension == "origin" || extension == "run"));
    assert_eq!(marks.len(), 2, "{marks:?}");
    Ok(marks.iter().try_for_each(fs::remove_file)?)
}

fn write_and_evict(cluster: &mut Cluster) -> Result<()> {
    write(cluster, TOPIC, 100..200)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)
}

#[test]
fn an_old_volume_snapshot_keeps_its_new_records_until_a_takeover() -> Result<()> {
    let (bucket, mut cluster) = stopped(&[])?;
    let data = cluster.spec(1).data_dir();
    let saved = data.with_file_name("saved");
    snapshot_volume(&data, &saved)?;

    start_again(&mut cluster)?;
    write_and_evict(&mut cluster)?;
    wait_swept(&mut cluster, &bucket)?;
    cluster.stop(1)?;

    replace_dir(&saved, &data)?;
    let mut objects = BTreeSet::from_iter(files(bucket.path()));
    objects.insert(bucket.path().join("leases/00000000-disputed"));
    start_again(&mut cluster)?;
    write(&cluster, TOPIC, 100..140)?;
    wait_logged(&mut cluster, READ_ONLY)?;
    let refusal = confirm(&cluster, &["backup", "take-over"]).unwrap_err().to_string();
    assert!(refusal.contains("--accept-loss"), "{refusal}");
    // Several tasks may try to store the dispute, each through a temporary file.
    let stored = files(bucket.path()).into_iter().filter(|path| !path.to_string_lossy().contains("disputed#"));
    assert_eq!(BTreeSet::from_iter(stored), objects);

    let report = confirm(&cluster, &["backup", "take-over", "--accept-loss"])?;
    assert!(report.contains("tiered-0 between offsets 0 and 99"), "{report}");
    delete_records(&cluster, TOPIC, 100)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    wait_swept(&mut cluster, &bucket)?;
    check(&cluster, TOPIC, 100..140)
}

#[test]
fn clones_leave_the_bucket_to_the_original() -> Result<()> {
    let (bucket, mut original) = stopped(&[])?;
    let plan = with_bucket(single_node(), &bucket);
    let mut copied = plan.prepare()?;
    let mut snapshot = plan.prepare()?;
    for clone in [&copied, &snapshot] {
        fs::create_dir_all(clone.spec(1).data_dir())?;
    }
    replace_dir(&original.spec(1).data_dir(), &copied.spec(1).data_dir())?;
    snapshot_volume(&original.spec(1).data_dir(), &snapshot.spec(1).data_dir())?;

    // The bucket has not changed yet, so only the files show that this is a copy.
    start_again(&mut copied)?;
    check(&copied, TOPIC, 0..100)?;
    start_again(&mut original)?;
    write_and_evict(&mut original)?;
    wait_swept(&mut original, &bucket)?;
    start_again(&mut snapshot)?;

    for clone in [&mut copied, &mut snapshot] {
        write(clone, TOPIC, 100..110)?;
        wait_logged(clone, READ_ONLY)?;
    }
    wait_logged(&mut original, DISPUTED)?;
    assert!(confirm(&original, &["backup", "take-over"])?.contains("is taken over"));
    wait_swept(&mut original, &bucket)?;
    for clone in [&copied, &snapshot] {
        assert_eq!(clone.query_offset(TOPIC, 0, LATEST_TIERED)?.offset, 99);
        assert_eq!(clone.query_offset(TOPIC, 0, EARLIEST_LOCAL)?.offset, 100);
    }
    check(&original, TOPIC, 0..200)
}

#[test]
fn a_volume_snapshot_that_renews_first_deletes_nothing_of_the_original() -> Result<()> {
    let (bucket, mut original) = stopped(&NO_SWEEPS)?;
    let (deadline, long) = NO_SWEEPS[0];
    let mut clone = with_bucket(single_node(), &bucket).set(deadline, long).prepare()?;
    fs::create_dir_all(clone.spec(1).data_dir())?;
    snapshot_volume(&original.spec(1).data_dir(), &clone.spec(1).data_dir())?;

    start_again(&mut clone)?;
    write_and_evict(&mut clone)?;
    delete_records(&clone, TOPIC, 200)?;
    start_again(&mut original)?;
    wait_logged(&mut original, READ_ONLY)?;

    let unused = Dir::temp()?;
    let plan = confirm(&original, &["backup", "restore", &url(&bucket), unused.path().to_str().unwrap(), "--dry-run"])?;
    assert!(plan.contains("which may be a clone"), "{plan}");

    set_on(&mut clone, 1, deadline, "6400")?;
    clone.restart(1)?;
    // Each refresh leaves another copy of this record, four times per deadline.
    write(&clone, TOPIC, 200..201)?;
    clone.wait("twice the erasure deadline", TIMEOUT, |_| {
        let is_erased = files_with(bucket.path(), &label(0)).is_empty();
        Ok((is_erased || files_with(bucket.path(), &label(200)).len() > 8).then_some(()))
    })?;

    confirm(&original, &["backup", "take-over"])?;
    write_and_evict(&mut original)?;
    check(&original, TOPIC, 0..200)
}

#[test]
fn a_bucket_that_moved_too_early_is_refused_until_it_is_copied_again() -> Result<()> {
    let moved = Dir::temp()?;
    let (bucket, mut cluster) = stopped(&NO_SWEEPS)?;
    replace_dir(bucket.path(), moved.path())?;
    start_again(&mut cluster)?;
    write_and_evict(&mut cluster)?;

    set_on(&mut cluster, 1, "rsm.config.url", &url(&moved))?;
    cluster.restart(1)?;
    wait_logged(&mut cluster, "the bucket is an older copy")?;
    write(&cluster, TOPIC, 200..300)?;
    let refusal = confirm(&cluster, &["backup", "take-over"]).unwrap_err().to_string();
    assert!(refusal.contains("--accept-loss"), "{refusal}");

    cluster.stop(1)?;
    replace_dir(bucket.path(), moved.path())?;
    start_again(&mut cluster)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    check(&cluster, TOPIC, 0..300)
}

#[test]
fn a_cluster_without_uploaded_records_claims_another_prefix() -> Result<()> {
    let real = Dir::temp()?;
    let (trial, mut cluster) = start(single_node())?;
    cluster.wait("a snapshot", TIMEOUT, |_| Ok(files(&trial.path().join("snapshots")).pop()))?;

    set_on(&mut cluster, 1, "rsm.config.url", &url(&real))?;
    cluster.restart(1)?;
    cluster.create_topic(TOPIC, 1, 1, &EVICTED)?;
    write(&cluster, TOPIC, 0..100)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    check(&cluster, TOPIC, 0..100)
}

#[test]
fn a_bucket_can_move_and_a_takeover_replaces_its_lost_claims() -> Result<()> {
    let moved = Dir::temp()?;
    let (bucket, mut cluster) = stopped(&NO_SWEEPS)?;
    set_on(&mut cluster, 1, "rsm.config.url", &url(&moved))?;
    start_again(&mut cluster)?;
    wait_logged(&mut cluster, "lacks this cluster's claim")?;
    cluster.stop(1)?;
    assert!(files(moved.path()).is_empty());

    replace_dir(bucket.path(), moved.path())?;
    start_again(&mut cluster)?;
    write_and_evict(&mut cluster)?;

    fs::remove_dir_all(moved.path().join("claims"))?;
    assert!(confirm(&cluster, &["backup", "take-over"])?.contains("is taken over"));
    write(&cluster, TOPIC, 200..300)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    assert!(confirm(&cluster, &["backup", "take-over"])?.contains("already owns"));
    check(&cluster, TOPIC, 0..300)
}
