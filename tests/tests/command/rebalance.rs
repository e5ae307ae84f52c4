//! `millrace rebalance` spreads, adds and removes replicas. `PEER=kafka` validates the tests.

use std::collections::BTreeMap;
use std::time::Duration;

use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;
use serde_json::Value;

use crate::command::records::shell;

const TIMEOUT: Duration = Duration::from_secs(60);

/// How many replicas and leaders of `t` each broker has.
fn shares(cluster: &Cluster) -> anyhow::Result<(BTreeMap<i32, usize>, BTreeMap<i32, usize>)> {
    let (mut replicas, mut leaders) = (BTreeMap::new(), BTreeMap::new());
    for view in cluster.leaders("t")? {
        view.replicas.iter().for_each(|id| *replicas.entry(*id).or_default() += 1);
        *leaders.entry(view.leader).or_default() += 1;
    }
    Ok((replicas, leaders))
}

#[test]
fn a_throttled_rebalance_spreads_replicas_and_keeps_all_records() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::from_env(), 3))?;
    let home = tempfile::tempdir()?;
    let address = cluster.bootstrap();
    let run = |line: &str| shell(home.path(), &address, line);
    run("millrace topic create t --partitions 6 --replication-factor 1");
    for at in 0..6 {
        run(&format!("millrace reassign start t {at} --replicas 1"));
    }
    cluster.wait("the partitions on broker 1", TIMEOUT, |cluster| {
        Ok((shares(cluster)?.0 == BTreeMap::from([(1, 6)])).then_some(()))
    })?;
    run("seq 50000 | sed 's/.*/&:&/' | millrace produce t -K :");
    let plan: Value = serde_json::from_str(&run("millrace rebalance plan t -o json"))?;
    assert_eq!(plan["moves"].as_array().unwrap().len(), 4, "{plan}");
    assert!(plan["bytes"].as_u64().is_some() && plan["seconds"].is_u64(), "{plan}");
    assert_eq!(shares(&cluster)?.0, BTreeMap::from([(1, 6)]), "a plan changes nothing");
    run("millrace rebalance apply t --throttle 10 --at-once 2");
    let even = BTreeMap::from([(1, 2), (2, 2), (3, 2)]);
    assert_eq!(shares(&cluster)?.0, even);
    assert!(run("millrace rebalance plan t").contains("nothing needs to move"));
    run("millrace rebalance apply t --replication-factor 3 --throttle 0");
    cluster.wait_in_sync("t", TIMEOUT)?;
    assert_eq!(shares(&cluster)?, (BTreeMap::from([(1, 6), (2, 6), (3, 6)]), even.clone()));
    run("millrace rebalance apply t --replication-factor 2 --throttle 0");
    run("millrace broker drain 3");
    assert_eq!(shares(&cluster)?.0, BTreeMap::from([(1, 6), (2, 6)]));
    run("millrace broker undrain 3");
    cluster.wait("leaders on broker 3", TIMEOUT, |cluster| {
        let (replicas, leaders) = shares(cluster)?;
        Ok((replicas.get(&3) >= Some(&3) && leaders.get(&3) >= Some(&1)).then_some(()))
    })?;
    // The throttle is removed afterwards.
    assert!(!run("millrace topic describe t").contains("throttled"));
    assert_eq!(run("millrace consume t | sort -n | uniq | wc -l").trim(), "50000");
    Ok(())
}

#[test]
fn the_replication_factor_can_be_lowered_after_losing_a_broker() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::from_env(), 3))?;
    let home = tempfile::tempdir()?;
    cluster.create_topic("t", 6, 3, &[])?;
    cluster.kill9(3)?;
    cluster.wait("broker 3 to be fenced", TIMEOUT, |cluster| {
        let known = cluster.on_any_broker(|conn| conn.brokers())?;
        Ok((!known.contains(&3)).then_some(()))
    })?;
    let address = format!("{},{}", cluster.addr(1), cluster.addr(2));
    shell(home.path(), &address, "millrace rebalance apply t --replication-factor 2 --throttle 0");
    assert_eq!(shares(&cluster)?.0, BTreeMap::from([(1, 6), (2, 6)]));
    Ok(())
}
