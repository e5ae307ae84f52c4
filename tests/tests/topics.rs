//! Recreated topics and committed offsets while brokers stop and start.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use kafka_protocol::messages::{GroupId, OffsetFetchRequest};
use millrace_tests::cluster::{Cluster, Plan, failover};
use millrace_tests::harness::Peer;
use millrace_tests::raw::{ProducePart, sample_batch};

const TIMEOUT: Duration = Duration::from_secs(60);
const PARTITIONS: i32 = 3;
/// Bytes of a batch, which has one record.
const BATCH: usize = 100;

/// Appends `batches` to every partition.
fn fill(cluster: &mut Cluster, topic: &str, batches: usize) -> anyhow::Result<()> {
    let batch = sample_batch(BATCH, BATCH);
    for partition in (0..PARTITIONS).cycle().take(PARTITIONS as usize * batches) {
        cluster.wait("an acknowledged batch", TIMEOUT, |cluster| {
            let part = ProducePart { topic, partition, batch: &batch };
            let leader = cluster.leader(topic, partition);
            let response = leader.and_then(|leader| cluster.connect(leader)?.produce(&part, -1));
            Ok(response.ok().filter(|response| response.error == 0))
        })?;
    }
    Ok(())
}

/// Deletes through any healthy broker.
fn delete(cluster: &mut Cluster, topic: &str) -> anyhow::Result<()> {
    const UNKNOWN: i16 = 3;
    let mut attempts = 0;
    let error = cluster.on_any_broker(|conn| {
        attempts += 1;
        conn.delete_topic(topic)
    })?;
    // An earlier attempt whose response was lost may have deleted it.
    ensure!(error == 0 || (error == UNKNOWN && attempts > 1), "topic {topic} was not deleted: error {error}");
    Ok(())
}

/// Every broker holds only the new records, and the leaders serve them.
fn only_new(cluster: &mut Cluster, topic: &str) -> anyhow::Result<()> {
    cluster.wait_in_sync(topic, TIMEOUT)?;
    let ids = cluster.ids();
    let sizes = cluster.wait("equal logs", TIMEOUT, |cluster| {
        let sizes = ids.iter().map(|id| cluster.connect(*id)?.log_bytes(topic));
        let sizes = sizes.collect::<anyhow::Result<Vec<u64>>>().ok();
        Ok(sizes.filter(|sizes| sizes.windows(2).all(|pair| pair[0] == pair[1])))
    })?;
    ensure!(sizes[0] > 0 && sizes[0] < 2 * (PARTITIONS as u64) * (2 * BATCH as u64), "logs of {sizes:?} bytes");
    for partition in 0..PARTITIONS {
        // A new leader may return an error, or not know the high watermark yet.
        let end = cluster.wait("the end of the log", TIMEOUT, |cluster| {
            let leader = cluster.leader(topic, partition);
            let end = leader.and_then(|leader| cluster.connect(leader)?.list_offset(topic, partition, -1));
            Ok(end.ok().filter(|(error, end)| *error == 0 && *end > 0))
        })?;
        ensure!(end == (0, 1), "{topic}-{partition}: {end:?}");
    }
    Ok(())
}

#[test]
fn a_recreated_topic_has_none_of_the_old_records() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::from_env(), 3))?;
    for (order, away) in
        ["away for both", "away for the deletion", "away for the creation", "all restart"].into_iter().zip([1, 2, 0, 1])
    {
        let topic = "again";
        let away = cluster.ids()[away];
        cluster.create_topic(topic, PARTITIONS, 3, &[])?;
        fill(&mut cluster, topic, 5)?;
        match order {
            "away for both" => {
                cluster.kill9(away)?;
                delete(&mut cluster, topic)?;
                create(&mut cluster, topic)?;
                fill(&mut cluster, topic, 1)?;
                cluster.start_node(away)?;
            }
            "away for the deletion" => {
                cluster.stop(away)?;
                delete(&mut cluster, topic)?;
                cluster.start_node(away)?;
                create(&mut cluster, topic)?;
                fill(&mut cluster, topic, 1)?;
            }
            "away for the creation" => {
                delete(&mut cluster, topic)?;
                cluster.kill9(away)?;
                create(&mut cluster, topic)?;
                fill(&mut cluster, topic, 1)?;
                cluster.start_node(away)?;
            }
            _ => {
                delete(&mut cluster, topic)?;
                create(&mut cluster, topic)?;
                for id in cluster.ids() {
                    cluster.kill9(id)?;
                }
                for id in cluster.ids() {
                    cluster.spawn(id)?;
                }
                cluster.wait_formed(TIMEOUT)?;
                fill(&mut cluster, topic, 1)?;
            }
        }
        only_new(&mut cluster, topic).with_context(|| format!("a broker was {order}"))?;
        // Let the broker that was down lead too.
        let other = cluster.ids().into_iter().find(|id| *id != away).unwrap();
        cluster.kill9(other)?;
        cluster.start_node(other)?;
        only_new(&mut cluster, topic).with_context(|| format!("a broker was {order}, and another one then"))?;
        delete(&mut cluster, topic)?;
    }
    Ok(())
}

/// Creates the topic without waiting for a broker that may be down.
fn create(cluster: &mut Cluster, topic: &str) -> anyhow::Result<()> {
    use millrace_tests::cluster::NewTopic;
    let wanted =
        NewTopic { name: topic, partitions: PARTITIONS, replicas: 3, assignment: Vec::new(), configs: Vec::new() };
    const EXISTS: i16 = 36;
    let mut attempts = 0;
    let error = cluster.on_any_broker(|conn| {
        attempts += 1;
        conn.create(&wanted)
    })?;
    // An earlier attempt whose response was lost may have created it.
    ensure!(error == 0 || (error == EXISTS && attempts > 1), "topic {topic} was not created: error {error}");
    Ok(())
}

#[test]
fn committed_offsets_survive_a_coordinator_kill() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::from_env(), 3))?;
    let topic = "committed";
    cluster.create_topic(topic, 1, 3, &[])?;
    let group = "going-on";
    let coordinator = |cluster: &Cluster| cluster.on_any_broker(|conn| conn.coordinator(group));
    let mut next = 0;
    for round in 0..4 {
        let mut acknowledged = -1;
        for _ in 0..50 {
            next += 1;
            acknowledged = cluster.wait("an acknowledged commit", TIMEOUT, |cluster| {
                let done = coordinator(cluster).and_then(|id| cluster.connect(id)?.commit(group, topic, next));
                Ok(matches!(done, Ok(0)).then_some(next))
            })?;
        }
        let killed = cluster.wait("a coordinator", TIMEOUT, |cluster| Ok(coordinator(cluster).ok()))?;
        cluster.kill9(killed)?;
        let begin = Instant::now();
        let found = cluster.wait("the committed offset", TIMEOUT, |cluster| {
            let id = coordinator(cluster).ok().filter(|id| *id != killed);
            let found = id.map(|id| cluster.connect(id)?.committed(group, topic, 0)).transpose().ok().flatten();
            Ok(found.filter(|(error, _)| *error == 0))
        })?;
        eprintln!("round {round}: offset {} from the new coordinator after {:?}", found.1, begin.elapsed());
        ensure!(found.1 >= acknowledged, "{} was acknowledged, {} is left", acknowledged, found.1);
        cluster.start_node(killed)?;
        cluster.wait_in_sync("__consumer_offsets", TIMEOUT)?;
    }
    Ok(())
}

/// The benchmark row `cluster-crash` measures how long this takes.
#[test]
fn committed_offsets_survive_a_kill_of_all_nodes() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::from_env(), 3))?;
    cluster.create_topic("crashed", 1, 3, &[])?;
    failover::recover_committed_offset(&mut cluster, "crashed").map(drop)
}

#[test]
fn a_coordinator_that_missed_a_deletion_drops_the_offsets() -> anyhow::Result<()> {
    let plan = Plan::split(Peer::Millrace, 2, 1).set("offsets.topic.replication.factor", "1");
    let mut cluster = Cluster::start(&plan.set("offsets.topic.num.partitions", "1"))?;
    let coordinator = cluster.on_any_broker(|conn| conn.coordinator("g"))?;
    for topic in ["kept", "deleted", "recreated"] {
        cluster.create_topic(topic, 1, 2, &[])?;
        cluster.wait("a commit", TIMEOUT, |cluster| {
            Ok((cluster.connect(coordinator)?.commit("g", topic, 50)? == 0).then_some(()))
        })?;
    }

    cluster.stop(coordinator)?;
    delete(&mut cluster, "deleted")?;
    delete(&mut cluster, "recreated")?;
    cluster.create_topic("recreated", 1, 1, &[])?;
    cluster.start_node(coordinator)?;

    let request = OffsetFetchRequest::default().with_group_id(GroupId("g".into())).with_topics(None);
    let response = cluster.wait("the loaded group", TIMEOUT, |cluster| {
        Ok(Some(cluster.connect(coordinator)?.request(7, &request)?).filter(|response| response.error_code == 0))
    })?;
    let topics: Vec<&str> = response.topics.iter().map(|topic| topic.name.as_str()).collect();
    assert_eq!(topics, ["kept"]);
    Ok(())
}
