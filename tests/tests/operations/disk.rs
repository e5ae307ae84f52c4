//! A disk of a broker breaks or fills up while the broker leads.

use millrace_tests::cluster::{BreakableDisk, NewTopic, Plan};
use millrace_tests::harness::Peer;
use millrace_tests::raw::{ProducePart, ready_batch};

use super::background_producer::Steady;
use super::{LIMIT, TOPIC};

const BROKEN: i32 = 1;
const DISK_MIB: u64 = 256;
const PARTITIONS: usize = 8;

#[test]
fn a_broken_disk_takes_only_its_replicas() -> anyhow::Result<()> {
    let mut cluster = Plan::combined(Peer::Millrace, 3).lay_out()?;
    let dir = cluster.spec(BROKEN).dir.path().to_owned();
    let disk = BreakableDisk::mount(&dir.join("disk"), DISK_MIB)?;
    let (kept, broken) = (dir.join("kept"), disk.path().join("data"));
    let spec = cluster.spec(BROKEN).clone().set("log.dirs", &format!("{},{}", kept.display(), broken.display()));
    *cluster.spec_mut(BROKEN)? = spec;
    (1..=3).try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_whole(LIMIT)?;
    let assignment = vec![vec![BROKEN, 2, 3]; PARTITIONS];
    cluster.create(&NewTopic { name: TOPIC, partitions: 0, replicas: 0, assignment, configs: Vec::new() })?;
    let steady = Steady::start(&cluster, TOPIC)?;
    steady.go_on(&mut cluster, 500)?;
    disk.fail()?;
    // Those that lay on it have other leaders; those on the other disk have not. The broker goes on.
    let led = cluster.wait("other leaders", LIMIT, |cluster| {
        let views = cluster.leaders(TOPIC)?;
        let led = views.iter().filter(|view| view.leader == BROKEN).count();
        Ok((led < PARTITIONS && views.iter().all(|view| view.leader >= 0)).then_some(led))
    })?;
    steady.go_on(&mut cluster, 500)?;
    assert_eq!(led, PARTITIONS / 2, "partitions are spread over both disks");
    let still = cluster.leaders(TOPIC)?.iter().filter(|view| view.leader == BROKEN && view.isr.len() == 3).count();
    assert_eq!(still, PARTITIONS / 2);
    let log = cluster.log_texts();
    assert!(log.lines().any(|line| line.contains(" ERROR ") && line.contains(&broken.display().to_string())), "{log}");
    // A new disk in its place, empty: everything comes back from the others.
    cluster.kill9(BROKEN)?;
    disk.replace()?;
    cluster.start_node(BROKEN)?;
    cluster.wait_in_sync(TOPIC, LIMIT)?;
    let count = steady.check(&cluster, TOPIC)?;
    eprintln!("{count} acknowledged, all read once");
    Ok(())
}

/// Another replica leads while there is no room, nobody waits for the one that has none, and it leads again afterwards.
#[test]
fn a_leader_without_room_hands_over_until_there_is_some() -> anyhow::Result<()> {
    const FULL: i32 = 1;
    const BULK: &str = "bulk";
    const BATCH: usize = 256 << 10;
    /// Too little for the log store, which keeps a reserve.
    const LEFT_MIB: u64 = 20;
    // Whoever waited until a full replica lags for too long would wait longer than this test does.
    let plan = Plan::combined(Peer::Millrace, 3).ramdisk(DISK_MIB).set("replica.lag.time.max.ms", "200000");
    let mut cluster = plan.lay_out()?;
    for id in cluster.ids() {
        // The metadata has room in any case.
        let metadata = cluster.spec(id).dir.path().join("metadata").display().to_string();
        *cluster.spec_mut(id)? = cluster.spec(id).clone().set("metadata.log.dir", &metadata);
        cluster.spawn(id)?;
    }
    cluster.wait_whole(LIMIT)?;
    for (name, assignment) in [(TOPIC, vec![vec![FULL, 2, 3], vec![2, 3, FULL]]), (BULK, vec![vec![FULL, 2, 3]])] {
        cluster.create(&NewTopic { name, partitions: 0, replicas: 0, assignment, configs: Vec::new() })?;
    }
    let steady = Steady::start(&cluster, TOPIC)?;
    steady.go_on(&mut cluster, 500)?;
    cluster.disk(FULL)?.fill_up_to(LEFT_MIB)?;
    let batch = ready_batch(BATCH, 1024);
    cluster.wait("other leaders", LIMIT, |cluster| {
        let views = [cluster.leaders(TOPIC)?, cluster.leaders(BULK)?].concat();
        if views.iter().all(|view| view.leader != FULL && view.leader >= 0) {
            return Ok(Some(()));
        }
        // Refused from some time on.
        let part = ProducePart { topic: BULK, partition: 0, batch: &batch };
        cluster.connect(FULL).and_then(|mut conn| conn.produce(&part, 1)).ok();
        Ok(None)
    })?;
    steady.go_on(&mut cluster, 500)?;
    assert!(cluster.leaders(TOPIC)?.iter().all(|view| !view.isr.contains(&FULL)), "it cannot keep pace");
    cluster.disk(FULL)?.free()?;
    cluster.wait_in_sync(TOPIC, LIMIT)?;
    assert_eq!(cluster.ask(|conn| conn.elect_preferred())?, 0);
    cluster.wait("the preferred leader", LIMIT, |cluster| Ok((cluster.leader(TOPIC, 0)? == FULL).then_some(())))?;
    steady.go_on(&mut cluster, 500)?;
    let count = steady.check(&cluster, TOPIC)?;
    eprintln!("{count} acknowledged, all read once");
    Ok(())
}

/// One of several controllers: the others decide without it, and it comes back when there is room.
#[test]
fn a_controller_without_room_gives_up_its_place() -> anyhow::Result<()> {
    const SMALL_MIB: u64 = 64;
    let mut cluster = Plan::combined(Peer::Millrace, 3).ramdisk(SMALL_MIB).lay_out()?;
    for id in cluster.ids() {
        let place = |name: &str| cluster.spec(id).dir.path().join(name).display().to_string();
        let spec = cluster.spec(id).clone().set("log.dirs", &place("data"));
        *cluster.spec_mut(id)? = spec.set("metadata.log.dir", &place("disk/metadata"));
        cluster.spawn(id)?;
    }
    cluster.wait_whole(LIMIT)?;
    cluster.create_topic(TOPIC, 3, 3, &[])?;
    let steady = Steady::start(&cluster, TOPIC)?;
    steady.go_on(&mut cluster, 200)?;
    let full = cluster.active_controller()?;
    cluster.disk(full)?.fill()?;
    let log = cluster.spec(full).clone();
    // Whoever asks for a change is heard by the others.
    let begin = std::time::Instant::now();
    let ended = loop {
        drop(cluster.ask(|conn| conn.create_topic("another", 1, &[])));
        let ended = cluster.reap()?;
        if !ended.is_empty() {
            break ended;
        }
        anyhow::ensure!(begin.elapsed() < LIMIT, "it goes on without room\n{}", cluster.logs());
    };
    assert_eq!(ended, [full]);
    let said = std::fs::read_to_string(log.dir.path().join("stderr.log"))?;
    eprintln!("{said}");
    steady.go_on(&mut cluster, 200)?;
    cluster.disk(full)?.free()?;
    cluster.start_node(full)?;
    cluster.wait_in_sync(TOPIC, LIMIT)?;
    steady.check(&cluster, TOPIC)?;
    Ok(())
}
