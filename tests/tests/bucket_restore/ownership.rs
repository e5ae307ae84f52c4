//! Only one cluster writes to a bucket, and only a restore that succeeds claims it.

use std::fs;

use anyhow::Result;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::json;

use super::{
    Bucket, EARLIEST_LOCAL, EVICTED, LATEST_TIERED, TIERED, TIMEOUT, append, destroy, offset, run, succeed,
    wait_for_log, wait_for_offset,
};
use crate::compaction::read_committed;

const TOPIC: &str = "orders";

/// A node whose only record is in the bucket, and in a snapshot.
fn start(bucket: &Bucket) -> Result<Cluster> {
    let mut cluster = bucket.start(&bucket.plan(1))?;
    cluster.create_topic(TOPIC, 1, 1, &[TIERED, EVICTED])?;
    append(&mut cluster, TOPIC)?;
    wait_for_offset(&mut cluster, TOPIC, EARLIEST_LOCAL, 1)?;
    bucket.wait_for_whole_snapshot(&mut cluster)?;
    Ok(cluster)
}

/// Checks that the cluster reads the first record, and uploads a second.
fn check_owns_bucket(cluster: &mut Cluster) -> Result<()> {
    assert_eq!(append(cluster, TOPIC)?, 1);
    wait_for_offset(cluster, TOPIC, EARLIEST_LOCAL, 2)?;
    assert_eq!(read_committed(cluster, TOPIC, 0)?.len(), 2);
    Ok(())
}

#[test]
fn a_running_cluster_loses_the_bucket_only_to_a_confirmed_restore() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut old = start(&bucket)?;

    let unused = bucket.scratch("unused");
    let in_use = old.spec(1).data_dir().display().to_string();
    for (dir, flags, expected, part) in [
        (&unused, &[][..], 2, "may still run"),
        (&unused, &["--dry-run"], 0, "would be restored"),
        (&unused, &["--yes", "--snapshot=monday"], 1, "has no snapshot monday"),
        (&unused, &["--yes", "--node=1"], 2, "--brokers"),
        (&in_use, &["--yes"], 1, "is not empty"),
    ] {
        let (code, out, err) = bucket.try_restore(dir, flags)?;
        assert!(code == expected && (out.clone() + &err).contains(part), "{flags:?}: {code}\n{out}{err}");
    }
    assert!(bucket.list("claims").len() == 1 && !fs::exists(&unused)?);

    let (mut new, _) = bucket.restore(&bucket.plan(1), &[])?;
    wait_for_log(&mut old, "failed to upload to the bucket: another cluster was restored")?;
    append(&mut old, TOPIC)?;
    check_owns_bucket(&mut new)?;
    bucket.wait_for_whole_snapshot(&mut new)?;
    assert_eq!((offset(&mut old, TOPIC, LATEST_TIERED)?, read_committed(&old, TOPIC, 0)?.len()), (0, 2));
    Ok(())
}

#[test]
fn a_cluster_that_has_lost_the_bucket_evicts_nothing_and_still_compacts() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut old = bucket.start(&bucket.plan(1))?;
    old.create_topic(TOPIC, 1, 1, &[TIERED])?;
    old.create_topic("table", 1, 1, &[TIERED, ("cleanup.policy", "compact"), ("segment.ms", "100")])?;
    append(&mut old, TOPIC)?;
    bucket.wait_for_whole_snapshot(&mut old)?;

    assert_eq!(bucket.try_restore(bucket.scratch("new"), &["--yes"])?.0, 0);
    wait_for_log(&mut old, "failed to upload to the bucket: another cluster was restored")?;
    succeed(&old, &["config", "set", "topic", TOPIC, "local.retention.ms=0", "--yes"])?;

    let producer: BaseProducer = ClientConfig::new().set("bootstrap.servers", old.bootstrap()).create()?;
    for value in ["first", "second"] {
        producer.send(BaseRecord::to("table").key("key").payload(value)).map_err(|(error, _)| error)?;
        producer.flush(TIMEOUT)?;
    }
    old.wait("the cleaner", TIMEOUT, |old| Ok((read_committed(old, "table", 0)?.len() == 1).then_some(())))?;

    assert!(succeed(&old, &["topic", "describe", TOPIC])?.contains("the bucket does not belong to this cluster"));
    assert_eq!(offset(&mut old, TOPIC, EARLIEST_LOCAL)?, 0);
    Ok(())
}

#[test]
fn a_new_cluster_leaves_the_bucket_alone_and_a_damaged_snapshot_is_skipped() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut old = start(&bucket)?;
    destroy(&mut old)?;

    let contents = || ["claims", "snapshots", "data", "data/00000000-00000001"].map(|folder| bucket.list(folder));
    let before = contents();
    old.start_node(1)?;
    wait_for_log(&mut old, "the bucket belongs to another cluster")?;
    old.create_topic(TOPIC, 1, 1, &[TIERED, EVICTED])?;
    append(&mut old, TOPIC)?;
    destroy(&mut old)?;
    assert_eq!(contents(), before);

    let newest = bucket.list("snapshots").into_iter().rfind(|name| !name.ends_with("partial")).unwrap();
    fs::write(bucket.path().join("snapshots").join(&newest), "damaged")?;
    let (mut new, report) = bucket.restore(&bucket.plan(1), &[])?;
    assert_eq!(report["damaged_snapshots"], json!([newest]));
    check_owns_bucket(&mut new)
}

#[test]
fn a_partition_whose_index_is_lost_is_listed_and_waits_for_it() -> Result<()> {
    let bucket = Bucket::new()?;
    destroy(&mut start(&bucket)?)?;
    let data = bucket.path().join("data");
    fs::rename(&data, bucket.scratch("kept"))?;

    let (code, out, _) = bucket.try_restore(bucket.scratch("unused"), &["--dry-run"])?;
    assert!(code == 0 && out.contains("offline: orders-0"), "{out}");

    let (mut new, report) = bucket.restore(&bucket.plan(1), &[])?;
    assert_eq!(report["unreadable_partitions"], json!(["orders-0"]));
    assert_eq!(report["missing_records"], json!(["orders-0 between offsets 0 and 0"]));
    fs::rename(bucket.scratch("kept"), data)?;
    check_owns_bucket(&mut new)
}

#[test]
fn a_restore_with_other_choices_replaces_an_earlier_one_only_if_confirmed() -> Result<()> {
    let bucket = Bucket::new()?;
    destroy(&mut start(&bucket)?)?;
    assert_eq!(bucket.try_restore(bucket.scratch("first"), &["--yes", "--brokers=7,8"])?.0, 0);

    let (code, _, err) = bucket.try_restore(bucket.scratch("second"), &["--brokers=1"])?;
    assert!(code == 2 && err.contains("the brokers 7,8") && bucket.list("claims").len() == 2, "{code} {err}");
    check_owns_bucket(&mut bucket.restore(&bucket.plan(1), &["--brokers=1"])?.0)
}

#[test]
fn a_directory_backup_takes_over_the_bucket_only_on_a_confirmed_command() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut cluster = start(&bucket)?;
    let backup = bucket.scratch("backup");
    let note = "only the local records of tiered topics";
    assert!(succeed(&cluster, &["backup", "create", &backup])?.contains(note));
    destroy(&mut cluster)?;

    let data = cluster.spec(1).data_dir().display().to_string();
    assert!(succeed(&cluster, &["backup", "restore", &backup, &data])?.contains(note));
    cluster.start_node(1)?;
    wait_for_log(&mut cluster, "only reads the bucket")?;
    let (code, _, prompt) = run(&["--bootstrap-server", &cluster.bootstrap(), "backup", "take-over"])?;
    assert!(code == 2 && prompt.contains("all records that it has evicted"), "{code} {prompt}");

    assert!(succeed(&cluster, &["backup", "take-over", "--yes"])?.contains("is taken over"));
    check_owns_bucket(&mut cluster)?;
    assert_eq!(bucket.list("claims"), ["00000000", "00000001"]);
    Ok(())
}

#[test]
fn a_directory_backup_whose_objects_were_swept_leaves_the_bucket_restorable() -> Result<()> {
    let bucket = Bucket::new()?;
    let plan = bucket.plan(1).set("remote.log.erasure.deadline.ms", "6400");
    let mut cluster = bucket.start(&plan)?;
    cluster.create_topic(TOPIC, 1, 1, &[TIERED, EVICTED])?;
    append(&mut cluster, TOPIC)?;
    wait_for_offset(&mut cluster, TOPIC, EARLIEST_LOCAL, 1)?;

    let backup = bucket.scratch("backup");
    succeed(&cluster, &["backup", "create", &backup])?;
    let folders = bucket.list("data");
    cluster.wait("the sweep of the backup's objects", TIMEOUT, |_| {
        Ok(folders.iter().all(|folder| bucket.list(&format!("data/{folder}")).is_empty()).then_some(()))
    })?;
    bucket.wait_for_whole_snapshot(&mut cluster)?;

    destroy(&mut cluster)?;
    let snapshots = bucket.list("snapshots");
    succeed(&cluster, &["backup", "restore", &backup, &cluster.spec(1).data_dir().display().to_string()])?;
    cluster.start_node(1)?;
    cluster.wait("doctor to name the cause", TIMEOUT, |cluster| {
        let (_, report, _) = run(&["--bootstrap-server", &cluster.bootstrap(), "doctor", "-o", "json"])?;
        Ok(report.contains("millrace backup take-over").then_some(()))
    })?;
    let refusal = succeed(&cluster, &["backup", "take-over", "--yes"]).unwrap_err().to_string();
    assert!(refusal.contains("too old for the bucket"), "{refusal}");
    assert_eq!((bucket.list("claims").len(), bucket.list("snapshots")), (1, snapshots));

    destroy(&mut cluster)?;
    check_owns_bucket(&mut bucket.restore(&plan, &[])?.0)
}

#[test]
fn a_read_only_restore_has_a_deleted_topic_and_leaves_the_bucket_to_its_owner() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut live = start(&bucket)?;
    let mut drill = bucket.plan(1).prepare()?;
    let (code, out, err) = bucket.try_restore(drill.spec(1).data_dir(), &["--read-only"])?;
    assert!(code == 0 && out.contains("read-only"), "{out}{err}");
    let (code, _, err) = bucket.try_restore(bucket.scratch("unused"), &["--read-only", "--brokers=1,2"])?;
    assert!(code == 1 && err.contains("pass --snapshot"), "{err}");

    succeed(&live, &["topic", "delete", TOPIC, "--yes"])?;
    drill.start_node(1)?;
    assert_eq!(append(&mut drill, TOPIC)?, 1);
    wait_for_log(&mut drill, "only reads the bucket")?;
    assert_eq!(read_committed(&drill, TOPIC, 0)?.len(), 2);

    bucket.wait_for_whole_snapshot(&mut live)?;
    assert_eq!((bucket.list("claims").len(), offset(&mut drill, TOPIC, LATEST_TIERED)?), (1, 0));
    Ok(())
}

#[test]
fn a_cluster_gets_its_bucket_back_from_a_trial_restore() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut live = start(&bucket)?;
    let (mut trial, _) = bucket.restore(&bucket.plan(1), &[])?;
    bucket.wait_for_whole_snapshot(&mut trial)?;

    succeed(&live, &["backup", "take-over", "--yes"])?;
    wait_for_log(&mut trial, "failed to upload to the bucket")?;
    check_owns_bucket(&mut live)
}

#[test]
fn a_restore_needs_no_claim_and_can_be_repeated() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut cluster = start(&bucket)?;
    destroy(&mut cluster)?;
    fs::remove_dir_all(bucket.path().join("claims"))?;

    let dir = cluster.spec(1).data_dir();
    let mut results = Vec::new();
    for _ in 0..2 {
        let (code, out, err) = bucket.try_restore(&dir, &["--yes"])?;
        assert_eq!(code, 0, "{out}{err}");
        results.push(fs::read(dir.join("restored-metadata"))?);
        // A restore that is killed leaves its temporary file.
        fs::write(dir.join(".tmpAbC123"), "")?;
    }
    assert_eq!(results[0], results[1]);

    cluster.start_node(1)?;
    check_owns_bucket(&mut cluster)
}

#[test]
fn a_clean_stop_of_one_broker_makes_all_acknowledged_records_restorable() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut old = bucket.start(&bucket.plan(2).set("remote.log.manager.task.interval.ms", "3600000"))?;
    old.create_topic(TOPIC, 1, 1, &[TIERED])?;
    append(&mut old, TOPIC)?;

    let leader = old.leader(TOPIC, 0)?;
    old.wait("the topic on the other broker", TIMEOUT, |old| Ok(old.connect(3 - leader)?.partitions(TOPIC)?.pop()))?;
    old.stop(3 - leader)?;
    old.kill9(leader)?;
    let (mut new, _) = bucket.restore(&bucket.plan(1), &["--brokers=1"])?;
    assert_eq!(append(&mut new, TOPIC)?, 1);
    assert_eq!(read_committed(&new, TOPIC, 0)?.len(), 2);
    Ok(())
}

#[test]
fn a_cluster_that_has_lost_the_bucket_keeps_its_old_replicas_until_a_takeover() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut old = bucket.start(&bucket.plan(2))?;
    old.create_topic(TOPIC, 1, 1, &[TIERED])?;
    append(&mut old, TOPIC)?;
    bucket.wait_for_whole_snapshot(&mut old)?;

    let other = 3 - old.leader(TOPIC, 0)?;
    assert_eq!(bucket.try_restore(bucket.scratch("new"), &["--yes"])?.0, 0);
    let loss = "failed to upload to the bucket: another cluster was restored";
    old.wait(loss, TIMEOUT, |old| Ok(old.log_text(other).contains(loss).then_some(())))?;

    assert_eq!(old.connect(other)?.reassign(TOPIC, 0, Some(&[other]))?, 0);
    old.wait("both replicas in sync", TIMEOUT, |old| Ok((old.leaders(TOPIC)?[0].isr.len() == 2).then_some(())))?;
    succeed(&old, &["backup", "take-over", "--yes"])?;
    old.wait("the reassignment", TIMEOUT, |old| Ok((old.leaders(TOPIC)?[0].replicas == [other]).then_some(())))?;
    assert_eq!(offset(&mut old, TOPIC, EARLIEST_LOCAL)?, 0);
    Ok(())
}

#[test]
fn a_cluster_that_has_lost_the_bucket_copies_all_records_to_a_replaced_broker() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut old = bucket.start(&bucket.configure(Plan::split(Peer::Millrace, 2, 1)))?;
    old.create_topic(TOPIC, 1, 2, &[TIERED])?;
    append(&mut old, TOPIC)?;
    bucket.wait_for_whole_snapshot(&mut old)?;
    assert_eq!(bucket.try_restore(bucket.scratch("new"), &["--yes"])?.0, 0);
    wait_for_log(&mut old, "failed to upload to the bucket: another cluster was restored")?;

    old.stop(2)?;
    fs::remove_dir_all(old.spec(2).data_dir())?;
    old.start_node(2)?;
    old.wait("the record on the new disk", TIMEOUT, |old| Ok((old.connect(2)?.log_bytes(TOPIC)? > 0).then_some(())))
}
