//! The second disk of broker 1 is away for one run, and returns intact.

use std::ops::Range;
use std::path::PathBuf;

use anyhow::Result;
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest, TopicName};
use millrace_tests::cluster::{Cluster, NewTopic, Ramdisk};
use millrace_tests::harness::{preloaded_library, require};
use rustix::io::Errno;

use super::histories::{TOPIC, expect_everywhere, put, start, wait_for_isr};
use super::{TIMEOUT, data, millrace, plan, scratch, split_plan, succeed};

const FIRST: Range<usize> = 0..1;
const SECOND: Range<usize> = 1..2;
const BOTH: Range<usize> = 0..2;

fn second_dir(cluster: &Cluster) -> String {
    scratch(cluster, 1, "second").display().to_string()
}

fn restart_with(cluster: &mut Cluster, disks: Range<usize>) -> Result<()> {
    let dirs = [scratch(cluster, 1, "data").display().to_string(), second_dir(cluster)];
    *cluster.spec_mut(1)? = cluster.spec(1).clone().set("log.dirs", &dirs[disks].join(","));
    if cluster.pid(1).is_some() { cluster.restart(1) } else { cluster.start_node(1) }
}

fn dirs_with_a_log(cluster: &Cluster) -> Result<Vec<String>> {
    let response = cluster.connect(1)?.request(2, &DescribeLogDirsRequest::default().with_topics(None))?;
    let dirs = response.results.iter().filter(|dir| dir.topics.iter().any(|topic| **topic.name == *TOPIC));
    Ok(dirs.map(|dir| dir.log_dir.to_string()).collect())
}

fn request_move(cluster: &Cluster) -> Result<()> {
    let topic = AlterReplicaLogDirTopic::default().with_name(TopicName(TOPIC.into())).with_partitions(vec![0]);
    let target = AlterReplicaLogDir::default().with_path(second_dir(cluster).into()).with_topics(vec![topic]);
    cluster.connect(1)?.request(2, &AlterReplicaLogDirsRequest::default().with_dirs(vec![target])).map(drop)
}

fn move_to_second_dir(cluster: &mut Cluster) -> Result<()> {
    request_move(cluster)?;
    cluster.wait("the move", TIMEOUT, |cluster| Ok((dirs_with_a_log(cluster)? == [second_dir(cluster)]).then_some(())))
}

fn stop_and_dump(cluster: &mut Cluster) -> Result<String> {
    cluster.stop(1)?;
    succeed(cluster, &["storage", "dump", &second_dir(cluster), "--records", "-o", "json"])
}

#[test]
fn a_log_survives_if_the_controller_has_not_learnt_of_its_move() -> Result<()> {
    let mut cluster = start(&split_plan(), &[1], "delete", "1")?;
    put(&cluster, &[("kept", Some("1"))])?;
    restart_with(&mut cluster, BOTH)?;

    let controller = cluster.controllers()[0];
    cluster.kill9(controller)?;
    move_to_second_dir(&mut cluster)?;
    cluster.stop(1)?;

    cluster.spawn(controller)?;
    restart_with(&mut cluster, FIRST)?;
    assert!(dirs_with_a_log(&cluster)?.is_empty(), "an empty log has replaced the missing one");

    restart_with(&mut cluster, BOTH)?;
    expect_everywhere(&mut cluster, &[("kept", "1")])
}

#[test]
fn a_full_disk_gives_up_its_claim_to_a_log_that_has_left_it() -> Result<()> {
    let mut cluster = start(&split_plan(), &[1], "delete", "1")?;
    put(&cluster, &[("kept", Some("1"))])?;
    cluster.stop(1)?;

    let first = scratch(&cluster, 1, "data");
    let original = scratch(&cluster, 1, "original");
    std::fs::rename(&first, &original)?;
    let disk = Ramdisk::mount(&first, 256)?;
    assert!(require::command("cp").arg("-aT").args([&original, &first]).status()?.success());
    restart_with(&mut cluster, BOTH)?;

    let controller = cluster.controllers()[0];
    cluster.kill9(controller)?;
    disk.fill_up_to(10)?;
    move_to_second_dir(&mut cluster)?;
    cluster.stop(1)?;
    disk.free()?;

    cluster.spawn(controller)?;
    restart_with(&mut cluster, FIRST)?;
    assert!(dirs_with_a_log(&cluster)?.is_empty(), "an empty log has replaced the missing one");

    restart_with(&mut cluster, BOTH)?;
    expect_everywhere(&mut cluster, &[("kept", "1")])?;
    cluster.stop(1).map(drop)
}

/// Restarts broker 1 with both disks. While the returned file exists, syncs of the second one fail with `errno`.
fn restart_on_thin_volume(cluster: &mut Cluster, errno: Errno) -> Result<PathBuf> {
    let pool_full = scratch(cluster, 1, "pool-full");
    let library = preloaded_library("thin_volume", include_str!("thin_volume.c"))?;
    let variables = [
        ("LD_PRELOAD", library.display().to_string()),
        ("MILLRACE_POOL_FULL", pool_full.display().to_string()),
        ("MILLRACE_THIN_DIR", second_dir(cluster)),
        ("MILLRACE_THIN_ERRNO", errno.raw_os_error().to_string()),
    ];
    cluster.spec_mut(1)?.env.extend(variables.map(|(name, value)| (name.to_owned(), value)));
    restart_with(cluster, BOTH)?;
    Ok(pool_full)
}

#[test]
fn an_exceeded_disk_quota_takes_the_directory_offline_until_a_restart() -> Result<()> {
    let mut cluster = start(&split_plan(), &[1], "delete", "1")?;
    let pool_full = restart_on_thin_volume(&mut cluster, Errno::DQUOT)?;
    move_to_second_dir(&mut cluster)?;
    put(&cluster, &[("kept", Some("1"))])?;

    // Each new log syncs the WAL of its directory. The first sync succeeds, so the second disk needs several logs.
    std::fs::write(&pool_full, "")?;
    for number in 0..8 {
        let name = &format!("other-{number}");
        let topic = NewTopic { name, partitions: -1, replicas: -1, assignment: vec![vec![1]; 2], configs: Vec::new() };
        cluster.connect_long_timeout(1)?.create(&topic)?;
    }
    cluster.wait("an offline directory", TIMEOUT, |cluster| {
        let response = cluster.connect(1)?.request(2, &DescribeLogDirsRequest::default().with_topics(None))?;
        Ok(response.results.iter().any(|dir| dir.error_code != 0).then_some(()))
    })?;
    cluster.kill9(1)?;

    std::fs::remove_file(pool_full)?;
    restart_with(&mut cluster, BOTH)?;
    expect_everywhere(&mut cluster, &[("kept", "1")])
}

#[test]
fn a_log_survives_a_move_whose_last_sync_finds_no_space() -> Result<()> {
    let mut cluster = start(&split_plan(), &[1], "delete", "1")?;
    put(&cluster, &[("kept", Some("1"))])?;
    let pool_full = restart_on_thin_volume(&mut cluster, Errno::NOSPC)?;

    std::fs::write(&pool_full, "")?;
    request_move(&cluster)?;
    cluster.wait("the failure", TIMEOUT, |cluster| {
        Ok(cluster.log_text(1).contains("another log directory failed").then_some(()))
    })?;
    put(&cluster, &[("later", Some("2"))])?;
    cluster.kill9(1)?;

    std::fs::remove_file(pool_full)?;
    restart_with(&mut cluster, BOTH)?;
    expect_everywhere(&mut cluster, &[("kept", "1"), ("later", "2")])
}

#[test]
fn the_last_copy_wins_against_the_empty_log_that_replaced_it() -> Result<()> {
    let mut cluster = start(&split_plan(), &[1, 2], "delete", "1")?;
    restart_with(&mut cluster, BOTH)?;
    move_to_second_dir(&mut cluster)?;
    wait_for_isr(&mut cluster, &[1, 2])?;
    cluster.stop(2)?;
    put(&cluster, &[("kept", Some("1"))])?;
    // Also lets the broker report the move.
    restart_with(&mut cluster, BOTH)?;

    restart_with(&mut cluster, FIRST)?;
    restart_with(&mut cluster, BOTH)?;
    assert_eq!(dirs_with_a_log(&cluster)?, [second_dir(&cluster)]);

    succeed(&cluster, &["leader", "elect", TOPIC, "--unclean", "--yes"])?;
    cluster.start_node(2)?;
    expect_everywhere(&mut cluster, &[("kept", "1")])
}

#[test]
fn a_log_of_an_abandoned_history_does_not_replace_the_restored_one() -> Result<()> {
    let mut cluster = start(&plan(1)?, &[1], "delete", "1")?;
    let backup = scratch(&cluster, 1, "backup").display().to_string();
    put(&cluster, &[("saved", Some("1"))])?;
    succeed(&cluster, &["backup", "create", &backup])?;
    restart_with(&mut cluster, BOTH)?;
    move_to_second_dir(&mut cluster)?;
    put(&cluster, &[("abandoned", Some("1")), ("abandoned", Some("2"))])?;

    cluster.stop(1)?;
    std::fs::remove_dir_all(data(&cluster, 1))?;
    succeed(&cluster, &["backup", "restore", &backup, &data(&cluster, 1)])?;
    restart_with(&mut cluster, FIRST)?;
    put(&cluster, &[("new", Some("1"))])?;
    // The disk is refused until the metadata index has passed the one that it has seen.
    for number in 0..30 {
        cluster.create_topic(&format!("other-{number}"), 1, 1, &[])?;
    }

    restart_with(&mut cluster, BOTH)?;
    expect_everywhere(&mut cluster, &[("new", "1"), ("saved", "1")])?;

    assert!(stop_and_dump(&mut cluster)?.contains("abandoned"));

    cluster.start_node(1)?;
    succeed(&cluster, &["topic", "delete", TOPIC, "--yes"])?;
    assert!(!stop_and_dump(&mut cluster)?.contains("abandoned"));
    Ok(())
}

#[test]
fn a_returning_log_is_kept_if_its_disk_hides_the_newer_one() -> Result<()> {
    let mut cluster = start(&split_plan(), &[1, 2], "delete", "1")?;
    put(&cluster, &[("first", Some("1"))])?;
    cluster.stop(2)?;
    put(&cluster, &[("last-copy", Some("1"))])?;

    restart_with(&mut cluster, SECOND)?;
    cluster.start_node(2)?;
    succeed(&cluster, &["leader", "elect", TOPIC, "--unclean", "--yes"])?;
    wait_for_isr(&mut cluster, &[1, 2])?;
    put(&cluster, &[("later", Some("1"))])?;

    restart_with(&mut cluster, FIRST)?;
    expect_everywhere(&mut cluster, &[("first", "1"), ("later", "1")])?;
    cluster.stop(1)?;
    let first = scratch(&cluster, 1, "data").display().to_string();
    assert!(succeed(&cluster, &["storage", "dump", &first, "--records", "-o", "json"])?.contains("last-copy"));
    Ok(())
}

#[test]
fn a_reassignment_does_not_hide_a_missing_directory() -> Result<()> {
    let mut cluster = start(&split_plan(), &[1], "delete", "1")?;
    restart_with(&mut cluster, BOTH)?;
    move_to_second_dir(&mut cluster)?;
    put(&cluster, &[("kept", Some("1"))])?;
    // Also lets the broker report the move.
    restart_with(&mut cluster, BOTH)?;
    cluster.stop(2)?;
    assert_eq!(cluster.on_any_broker(|conn| conn.reassign(TOPIC, 0, Some(&[2])))?, 0);

    restart_with(&mut cluster, FIRST)?;
    assert!(dirs_with_a_log(&cluster)?.is_empty(), "an empty log has replaced the missing one");

    restart_with(&mut cluster, BOTH)?;
    cluster.start_node(2)?;
    wait_for_isr(&mut cluster, &[2])?;
    expect_everywhere(&mut cluster, &[("kept", "1")])
}

#[test]
fn a_returning_log_is_kept_if_an_unclean_election_gave_up_its_records() -> Result<()> {
    let mut cluster = start(&split_plan(), &[1, 2], "delete", "1")?;
    restart_with(&mut cluster, BOTH)?;
    move_to_second_dir(&mut cluster)?;
    wait_for_isr(&mut cluster, &[1, 2])?;
    cluster.stop(2)?;
    put(&cluster, &[("last-copy", Some("1"))])?;
    restart_with(&mut cluster, BOTH)?;

    restart_with(&mut cluster, FIRST)?;
    cluster.start_node(2)?;
    succeed(&cluster, &["leader", "elect", TOPIC, "--unclean", "--yes"])?;
    wait_for_isr(&mut cluster, &[1, 2])?;
    put(&cluster, &[("later", Some("1")), ("later", Some("2"))])?;

    restart_with(&mut cluster, BOTH)?;
    assert!(stop_and_dump(&mut cluster)?.contains("last-copy"));
    let (_, export, note) =
        millrace(&cluster, &["storage", "dump", &second_dir(&cluster), "--topic", TOPIC, "--records", "-o", "json"])?;
    assert!(!export.contains("last-copy"), "{export}");
    assert!(note.contains("omitted 1 kept log(s)") && note.contains("--partition 1000000000"), "{note}");
    Ok(())
}

#[test]
fn a_returning_log_is_deleted_once_the_replica_has_copied_its_records() -> Result<()> {
    let mut cluster = start(&split_plan(), &[1, 2], "delete", "1")?;
    restart_with(&mut cluster, BOTH)?;
    move_to_second_dir(&mut cluster)?;
    wait_for_isr(&mut cluster, &[1, 2])?;
    put(&cluster, &[("copied", Some("1"))])?;
    assert!(stop_and_dump(&mut cluster)?.contains("copied"));

    restart_with(&mut cluster, FIRST)?;
    wait_for_isr(&mut cluster, &[1, 2])?;
    restart_with(&mut cluster, BOTH)?;
    assert!(!stop_and_dump(&mut cluster)?.contains("copied"));
    Ok(())
}

#[test]
fn an_outdated_log_does_not_stand_in_for_a_missing_directory() -> Result<()> {
    let mut cluster = start(&split_plan(), &[1, 2], "delete", "1")?;
    restart_with(&mut cluster, BOTH)?;
    move_to_second_dir(&mut cluster)?;
    restart_with(&mut cluster, FIRST)?;
    wait_for_isr(&mut cluster, &[1, 2])?;
    assert_eq!(cluster.connect(1)?.reassign(TOPIC, 0, Some(&[1]))?, 0);
    wait_for_isr(&mut cluster, &[1])?;
    put(&cluster, &[("kept", Some("1"))])?;

    restart_with(&mut cluster, SECOND)?;
    assert!(dirs_with_a_log(&cluster)?.is_empty(), "the outdated log is in use");

    restart_with(&mut cluster, BOTH)?;
    expect_everywhere(&mut cluster, &[("kept", "1")])
}
