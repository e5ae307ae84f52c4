//! A leader's disk fails or fills up.

use millrace_tests::cluster::{BreakableDisk, NewTopic, Plan};
use millrace_tests::harness::Peer;
use millrace_tests::raw::{ProducePart, sample_batch};

use super::background_producer::BackgroundProducer;
use super::{TIMEOUT, TOPIC};

const BROKEN: i32 = 1;
const DISK_MIB: u64 = 256;
const PARTITIONS: usize = 8;

#[test]
fn a_failed_disk_affects_only_its_replicas() -> anyhow::Result<()> {
    let mut cluster = Plan::combined(Peer::Millrace, 3).prepare()?;
    let dir = cluster.spec(BROKEN).dir.path().to_owned();
    let disk = BreakableDisk::mount(&dir.join("disk"), DISK_MIB)?;
    let (kept, broken) = (dir.join("kept"), disk.path().join("data"));
    let spec = cluster.spec(BROKEN).clone().set("log.dirs", &format!("{},{}", kept.display(), broken.display()));
    *cluster.spec_mut(BROKEN)? = spec;
    (1..=3).try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_formed(TIMEOUT)?;
    let assignment = vec![vec![BROKEN, 2, 3]; PARTITIONS];
    cluster.create(&NewTopic { name: TOPIC, partitions: 0, replicas: 0, assignment, configs: Vec::new() })?;
    let producer = BackgroundProducer::start(&cluster, TOPIC)?;
    producer.wait_for_acks(&mut cluster, 500)?;
    disk.fail()?;
    // Only partitions on the failed disk change their leader. The broker keeps running.
    let led = cluster.wait("other leaders", TIMEOUT, |cluster| {
        let views = cluster.leaders(TOPIC)?;
        let led = views.iter().filter(|view| view.leader == BROKEN).count();
        Ok((led < PARTITIONS && views.iter().all(|view| view.leader >= 0)).then_some(led))
    })?;
    producer.wait_for_acks(&mut cluster, 500)?;
    assert_eq!(led, PARTITIONS / 2, "partitions are spread over both disks");
    let still = cluster.leaders(TOPIC)?.iter().filter(|view| view.leader == BROKEN && view.isr.len() == 3).count();
    assert_eq!(still, PARTITIONS / 2);
    let log = cluster.log_texts();
    assert!(log.lines().any(|line| line.contains(" ERROR ") && line.contains(&broken.display().to_string())), "{log}");
    // After the disk is replaced with an empty one, the broker replicates everything again.
    cluster.kill9(BROKEN)?;
    disk.replace()?;
    cluster.start_node(BROKEN)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    let count = producer.check(&cluster, TOPIC)?;
    eprintln!("{count} acknowledged, all read once");
    Ok(())
}

/// While the disk is full, another replica leads and writes do not wait for the full one. It leads again afterwards.
#[test]
fn a_leader_with_a_full_disk_resigns_until_space_is_freed() -> anyhow::Result<()> {
    const FULL: i32 = 1;
    const BULK: &str = "bulk";
    const BATCH: usize = 256 << 10;
    /// Less than the log store's reserve.
    const LEFT_MIB: u64 = 20;
    // Longer than the test, so the full replica cannot leave the ISR merely by lagging.
    let plan = Plan::combined(Peer::Millrace, 3).ramdisk(DISK_MIB).set("replica.lag.time.max.ms", "200000");
    let mut cluster = plan.prepare()?;
    for id in cluster.ids() {
        // Keep the metadata log off the full disk.
        let metadata = cluster.spec(id).dir.path().join("metadata").display().to_string();
        *cluster.spec_mut(id)? = cluster.spec(id).clone().set("metadata.log.dir", &metadata);
        cluster.spawn(id)?;
    }
    cluster.wait_formed(TIMEOUT)?;
    for (name, assignment) in [(TOPIC, vec![vec![FULL, 2, 3], vec![2, 3, FULL]]), (BULK, vec![vec![FULL, 2, 3]])] {
        cluster.create(&NewTopic { name, partitions: 0, replicas: 0, assignment, configs: Vec::new() })?;
    }
    let producer = BackgroundProducer::start(&cluster, TOPIC)?;
    producer.wait_for_acks(&mut cluster, 500)?;
    cluster.disk(FULL)?.fill_up_to(LEFT_MIB)?;
    let batch = sample_batch(BATCH, 1024);
    cluster.wait("other leaders", TIMEOUT, |cluster| {
        let views = [cluster.leaders(TOPIC)?, cluster.leaders(BULK)?].concat();
        if views.iter().all(|view| view.leader != FULL && view.leader >= 0) {
            return Ok(Some(()));
        }
        // These writes eventually fail.
        let part = ProducePart { topic: BULK, partition: 0, batch: &batch };
        cluster.connect(FULL).and_then(|mut conn| conn.produce(&part, 1)).ok();
        Ok(None)
    })?;
    producer.wait_for_acks(&mut cluster, 500)?;
    assert!(
        cluster.leaders(TOPIC)?.iter().all(|view| !view.isr.contains(&FULL)),
        "the full replica must leave the ISR"
    );
    cluster.disk(FULL)?.free()?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    assert_eq!(cluster.on_any_broker(|conn| conn.elect_preferred())?, 0);
    cluster.wait("the preferred leader", TIMEOUT, |cluster| Ok((cluster.leader(TOPIC, 0)? == FULL).then_some(())))?;
    producer.wait_for_acks(&mut cluster, 500)?;
    let count = producer.check(&cluster, TOPIC)?;
    eprintln!("{count} acknowledged, all read once");
    Ok(())
}

/// The other controllers keep the quorum, and this one rejoins once it has space.
#[test]
fn a_controller_with_a_full_disk_exits() -> anyhow::Result<()> {
    const SMALL_MIB: u64 = 64;
    let mut cluster = Plan::combined(Peer::Millrace, 3).ramdisk(SMALL_MIB).prepare()?;
    for id in cluster.ids() {
        let path = |name: &str| cluster.spec(id).dir.path().join(name).display().to_string();
        let spec = cluster.spec(id).clone().set("log.dirs", &path("data"));
        *cluster.spec_mut(id)? = spec.set("metadata.log.dir", &path("disk/metadata"));
        cluster.spawn(id)?;
    }
    cluster.wait_formed(TIMEOUT)?;
    cluster.create_topic(TOPIC, 3, 3, &[])?;
    let producer = BackgroundProducer::start(&cluster, TOPIC)?;
    producer.wait_for_acks(&mut cluster, 200)?;
    let full = cluster.active_controller()?;
    cluster.disk(full)?.fill()?;
    let log = cluster.spec(full).clone();
    // Trigger metadata writes, which the remaining controllers handle.
    let begin = std::time::Instant::now();
    let ended = loop {
        drop(cluster.on_any_broker(|conn| conn.create_topic("another", 1, &[])));
        let ended = cluster.reap()?;
        if !ended.is_empty() {
            break ended;
        }
        anyhow::ensure!(begin.elapsed() < TIMEOUT, "the controller did not exit\n{}", cluster.logs());
    };
    assert_eq!(ended, [full]);
    let stderr = std::fs::read_to_string(log.dir.path().join("stderr.log"))?;
    let cause = stderr.lines().find_map(|line| line.split_once("millrace-broker: controller: the metadata log failed"));
    assert!(cause.is_some_and(|(_, cause)| cause.contains("no space left")), "{stderr}");
    producer.wait_for_acks(&mut cluster, 200)?;
    cluster.disk(full)?.free()?;
    cluster.start_node(full)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    producer.check(&cluster, TOPIC)?;
    Ok(())
}
