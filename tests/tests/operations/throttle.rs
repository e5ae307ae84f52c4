//! Replication throttles (KIP-73). A listed replica is copied at no more than the leader's or follower's rate, and
//! unlisted replicas are not throttled.

use std::time::{Duration, Instant};

use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::protocol::StrBytes;
use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::harness::Peer;
use millrace_tests::raw::{ProducePart, sample_batch};

use super::{TIMEOUT, TOPIC};

const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
/// IncrementalAlterConfigs sets (0) or deletes (1).
const SET: i8 = 0;
const DELETE: i8 = 1;

const RATE: u64 = 2 << 20;
const BATCH: usize = 1 << 19;
const BATCHES: u64 = 24;
const SOURCE: i32 = 1;
const TARGET: i32 = 2;
/// The allowed burst: well under a second of the rate, plus one extra batch on each side.
const FREE: u64 = RATE + 2 * BATCH as u64;

fn alter(cluster: &Cluster, (resource_type, name): (i8, &str), configs: &[(&str, Option<&str>)]) -> anyhow::Result<()> {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let configs = configs.iter().map(|(key, value)| {
        AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(if value.is_some() { SET } else { DELETE })
            .with_value(value.map(text))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(name))
        .with_configs(configs.collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    // A broker's configs must be sent to that broker.
    let to = if resource_type == BROKER_RESOURCE { name.parse()? } else { SOURCE };
    let response = cluster.connect(to)?.request(1, &request)?;
    anyhow::ensure!(response.responses.iter().all(|r| r.error_code == 0), "{response:?}");
    Ok(())
}

/// Adds a replica and removes it again. Returns how long that took.
fn copy(cluster: &mut Cluster) -> anyhow::Result<Duration> {
    let begin = Instant::now();
    for replicas in [&[SOURCE, TARGET][..], &[SOURCE]] {
        let error = cluster.on_any_broker(|conn| conn.reassign(TOPIC, 0, Some(replicas)))?;
        anyhow::ensure!(error == 0, "reassign to {replicas:?}: error {error}");
        cluster.wait("the end of the reassignment", TIMEOUT, |cluster| {
            let view = cluster.leaders(TOPIC)?.swap_remove(0);
            Ok((view.replicas == replicas && view.isr.len() == replicas.len()).then_some(()))
        })?;
    }
    let took = begin.elapsed();
    // A lagging broker would keep its log for the next copy.
    cluster.wait("the replica's deletion", TIMEOUT, |cluster| {
        Ok((cluster.connect(TARGET)?.log_bytes(TOPIC)? == 0).then_some(()))
    })?;
    Ok(took)
}

/// A cluster with one unreplicated partition, and that partition's size in bytes.
fn start(batches: u64) -> anyhow::Result<(Cluster, u64)> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3))?;
    let assignment = vec![vec![SOURCE]];
    let configs = vec![("min.insync.replicas", "1")];
    cluster.create(&NewTopic { name: TOPIC, partitions: 1, replicas: 1, assignment, configs })?;
    let batch = sample_batch(BATCH, 1 << 10);
    for _ in 0..batches {
        let part = ProducePart { topic: TOPIC, partition: 0, batch: &batch };
        anyhow::ensure!(cluster.connect(SOURCE)?.produce(&part, -1)?.error == 0);
    }
    let held = cluster.connect(SOURCE)?.log_bytes(TOPIC)?;
    Ok((cluster, held))
}

/// One fetch uses two seconds of the quota. Fetches for other partitions continue meanwhile.
#[test]
fn a_follower_keeps_to_a_low_rate_beside_idle_partitions() -> anyhow::Result<()> {
    const LOW: u64 = 256 << 10;
    let (mut cluster, held) = start(5)?;
    let assignment = vec![vec![SOURCE, TARGET]];
    cluster.create(&NewTopic { name: "idle", partitions: 1, replicas: 2, assignment, configs: Vec::new() })?;
    let rate = ("follower.replication.throttled.rate", Some("262144"));
    alter(&cluster, (BROKER_RESOURCE, &TARGET.to_string()), &[rate])?;
    let list = ("follower.replication.throttled.replicas", Some("*"));
    alter(&cluster, (TOPIC_RESOURCE, TOPIC), &[list])?;
    // The first fetch is not delayed, and no delay follows the last one.
    let least = Duration::from_secs_f64((held - 2 * BATCH as u64) as f64 / LOW as f64);
    let took = copy(&mut cluster)?;
    eprintln!("{held} bytes in {took:?}, at least {least:?}");
    assert!(took >= least, "{held} bytes in {took:?}, at least {least:?}");
    Ok(())
}

#[test]
fn a_throttled_replica_moves_at_the_rate() -> anyhow::Result<()> {
    let (mut cluster, held) = start(BATCHES)?;
    let least = Duration::from_secs_f64((held - FREE) as f64 / RATE as f64);
    let rate = RATE.to_string();
    let sides = [
        ("leader.replication.throttled.rate", "leader.replication.throttled.replicas", SOURCE),
        ("follower.replication.throttled.rate", "follower.replication.throttled.replicas", TARGET),
    ];
    for (rate_key, list_key, broker) in sides {
        // A rate applies only to listed replicas: at one byte per second this copy would never finish.
        alter(&cluster, (BROKER_RESOURCE, &broker.to_string()), &[(rate_key, Some("1"))])?;
        copy(&mut cluster)?;
        alter(&cluster, (BROKER_RESOURCE, &broker.to_string()), &[(rate_key, Some(&rate))])?;
        alter(&cluster, (TOPIC_RESOURCE, TOPIC), &[(list_key, Some(&format!("0:{broker}")))])?;
        let throttled = copy(&mut cluster)?;
        assert!(throttled >= least, "{rate_key}: {held} bytes in {throttled:?}, at least {least:?}");
        alter(&cluster, (TOPIC_RESOURCE, TOPIC), &[(list_key, None)])?;
        alter(&cluster, (BROKER_RESOURCE, &broker.to_string()), &[(rate_key, None)])?;
    }
    assert_eq!(cluster.logged_errors(), Vec::<String>::new());
    Ok(())
}
