//! `millrace backup`.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Result;
use millrace_tests::bench::growth::create_acls;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::raw::{ProducePart, sample_batch};

use super::ledger::{Ledger, TOPIC, label};
use super::{TIMEOUT, data, flip, millrace, plan, scratch, split_plan, succeed};

const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Users, ACLs, topics and settings, as `millrace` prints them.
fn metadata(cluster: &Cluster) -> Result<Vec<String>> {
    let commands: [&[&str]; 4] =
        [&["user", "list"], &["acl", "list"], &["topic", "list", "-o", "name"], &["config", "list", "topic", TOPIC]];
    commands.iter().map(|args| succeed(cluster, args)).collect()
}

/// Takes a backup while a producer writes to another topic.
fn back_up_under_load(cluster: &Cluster, backup: &str) -> Result<()> {
    let (done, batch) = (AtomicBool::new(false), sample_batch(10_000, 100));
    let mut conn = cluster.connect_long_timeout(cluster.leader("busy", 0)?)?;
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for _ in (0..5_000).take_while(|_| !done.load(Ordering::Relaxed)) {
                conn.produce(&ProducePart { topic: "busy", partition: 0, batch: &batch }, 1).unwrap();
            }
        });
        let created = succeed(cluster, &["backup", "create", backup]);
        done.store(true, Ordering::Relaxed);
        created.map(drop)
    })
}

fn restores_everything(plan: Plan) -> Result<()> {
    let plan = plan.set("authorizer.class.name", AUTHORIZER).set("super.users", "User:ANONYMOUS");
    let (mut cluster, mut ledger) = Ledger::start(&plan)?;
    let brokers = cluster.brokers();
    cluster.create_topic("busy", 1, brokers.len() as i16, &[])?;
    let password = scratch(&cluster, brokers[0], "password");
    fs::write(&password, "wonderland")?;
    succeed(&cluster, &["user", "create", "ann", "--password-file", password.to_str().unwrap()])?;
    succeed(&cluster, &["acl", "add", "ann", "read", "topic", TOPIC])?;
    let expected = cluster.wait("the user and the ACL", TIMEOUT, |cluster| {
        Ok(Some(metadata(cluster)?).filter(|lists| lists[..2].iter().all(|list| list.contains("ann"))))
    })?;
    let backup = scratch(&cluster, brokers[0], "backup").display().to_string();
    back_up_under_load(&cluster, &backup)?;
    succeed(&cluster, &["topic", "delete", TOPIC, "--yes"])?;

    cluster.ids().into_iter().try_for_each(|id| cluster.kill9(id))?;
    for id in cluster.ids() {
        let (dir, node) = (data(&cluster, id), format!("--node={id}"));
        let restore = ["backup", "restore", &backup, &dir, if brokers.contains(&id) { &node } else { "--controller" }];
        assert!(millrace(&cluster, &restore)?.2.contains("is not empty"));
        fs::remove_dir_all(&dir)?;
        succeed(&cluster, &restore)?;
        cluster.spawn(id)?;
    }
    cluster.wait_formed(TIMEOUT)?;
    ledger.wait_served(&mut cluster)?;
    [TOPIC, "busy"].iter().try_for_each(|topic| cluster.wait_in_sync(topic, TIMEOUT))?;
    assert_eq!(metadata(&cluster)?, expected);
    ledger.write_small(&mut cluster)?;
    cluster.ids().into_iter().try_for_each(|id| cluster.restart(id))?;
    ledger.wait_served(&mut cluster)?;
    assert_eq!(cluster.logged_errors(), Vec::<String>::new());
    Ok(())
}

#[test]
fn one_node_is_restored() -> Result<()> {
    restores_everything(plan(1)?)
}

#[test]
fn a_cluster_is_restored() -> Result<()> {
    restores_everything(plan(3)?)
}

#[test]
fn a_cluster_with_separate_controllers_is_restored() -> Result<()> {
    restores_everything(split_plan())
}

#[test]
fn a_damaged_or_incomplete_backup_is_refused_before_anything_is_written() -> Result<()> {
    let (cluster, _) = Ledger::start(&plan(1)?)?;
    let [backup, target] = ["backup", "target"].map(|name| scratch(&cluster, 1, name));
    let restore = ["backup", "restore", backup.to_str().unwrap(), target.to_str().unwrap()];
    succeed(&cluster, &["backup", "create", restore[2]])?;
    flip(&backup.join("broker-1/0/store/db"), "sst", label(0, 4).as_bytes())?;
    assert!(millrace(&cluster, &restore)?.2.contains("fails its checksum"));
    fs::remove_file(backup.join("backup.json"))?;
    assert!(millrace(&cluster, &restore)?.2.contains("backup.json"));
    assert!(!target.exists());
    Ok(())
}

#[test]
fn metadata_that_exceeds_one_raft_entry_is_refused() -> Result<()> {
    let plan = plan(1)?.set("authorizer.class.name", AUTHORIZER).set("super.users", "User:ANONYMOUS");
    let cluster = Cluster::start(&plan)?;
    let names = Vec::from_iter((0..2_000).map(|number| format!("{number:030000}")));
    let mut conn = cluster.connect_long_timeout(1)?;
    names.chunks(50).try_for_each(|names| create_acls(&mut conn, names))?;
    let backup = scratch(&cluster, 1, "backup");
    let (code, _, why) = millrace(&cluster, &["backup", "create", backup.to_str().unwrap()])?;
    assert!(code != 0 && why.contains("the limit of a backup is 58720256"), "{code} {why}");
    assert!(!backup.join("backup.json").exists());
    Ok(())
}

#[test]
fn a_directory_that_is_named_twice_is_refused_before_anything_is_written() -> Result<()> {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let both = format!("{},{}", dirs[0].path().display(), dirs[1].path().display());
    let cluster = Cluster::start(&plan(1)?.set("log.dirs", &both))?;
    let [backup, target] = ["backup", "target"].map(|name| scratch(&cluster, 1, name).display().to_string());
    succeed(&cluster, &["backup", "create", &backup])?;
    let (_, _, why) = millrace(&cluster, &["backup", "restore", &backup, &target, &format!("{target}/")])?;
    assert!(why.contains("is named twice") && !fs::exists(&target)?, "{why}");
    Ok(())
}

#[test]
fn restored_metadata_is_found_in_any_directory() -> Result<()> {
    let metadata_dir = tempfile::tempdir()?;
    let mut cluster = Cluster::start(&plan(1)?.set("metadata.log.dir", &metadata_dir.path().display().to_string()))?;
    cluster.create_topic("kept", 1, 1, &[])?;
    let backup = scratch(&cluster, 1, "backup").display().to_string();
    succeed(&cluster, &["backup", "create", &backup])?;

    cluster.stop(1)?;
    fs::remove_dir_all(data(&cluster, 1))?;
    fs::remove_dir_all(metadata_dir.path())?;
    succeed(&cluster, &["backup", "restore", &backup, &data(&cluster, 1)])?;

    cluster.start_node(1)?;
    cluster.wait_in_sync("kept", TIMEOUT)
}

/// Root can read every file, so a broken link stands for one of another user.
#[test]
fn unreadable_restored_metadata_stops_the_start() -> Result<()> {
    let mut cluster = plan(1)?.prepare()?;
    let dir = cluster.spec(1).data_dir();
    fs::create_dir_all(&dir)?;
    std::os::unix::fs::symlink("nowhere", dir.join("restored-metadata"))?;
    assert!(cluster.start_failing(1, TIMEOUT)?.contains("the owner of the restored files"));

    // Like a file on a failing disk, a directory opens and then fails to be read.
    fs::remove_file(dir.join("restored-metadata"))?;
    fs::create_dir(dir.join("restored-metadata"))?;
    assert!(cluster.start_failing(1, TIMEOUT)?.contains("restore it again"));
    Ok(())
}
