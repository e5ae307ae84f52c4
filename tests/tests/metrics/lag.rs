//! Consumer group lag metrics.

use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, free_port, metrics, proc};
use millrace_tests::raw::Conn;

use super::{TIMEOUT, now_ms, produce, start, value};

const HOUR: f64 = 3600.0;

/// The group's lag in offsets and in seconds.
fn lag(http: u16, group: &str, topic: &str) -> anyhow::Result<Option<(f64, f64)>> {
    let page = metrics(http)?;
    let labels = format!("{{group=\"{group}\",topic=\"{topic}\"}}");
    let of = |name: &str| value(&page, &format!("{name}{labels}"));
    Ok(of("millrace_group_lag").zip(of("millrace_group_max_lag_seconds")))
}

#[test]
fn lag_follows_the_committed_offset() {
    let (broker, http) = start(&[]);
    let mut conn = Conn::open(broker.port()).unwrap();
    conn.create_and_wait("t", 1, &[]).unwrap();
    conn.coordinator("readers").unwrap();
    // Two hours ago, one hour ago, and now.
    let begin = now_ms();
    for hours in [2, 1, 0] {
        produce(&mut conn, "t", 0, 10, begin - hours * 3_600_000);
    }
    let shows = |offset: i64, behind: f64, hours: f64| {
        let mut conn = Conn::open(broker.port()).unwrap();
        proc::wait_for("a commit", TIMEOUT, || Ok((conn.commit("readers", "t", offset)? == 0).then_some(()))).unwrap();
        let (records, seconds) = lag(http, "readers", "t").unwrap().unwrap();
        assert_eq!(records, behind, "at offset {offset}");
        let passed = (now_ms() - begin) as f64 / 1000.0;
        let oldest = hours * HOUR;
        assert!((oldest - 1.0..=oldest + passed + 1.0).contains(&seconds), "{seconds} s at offset {offset}");
    };
    shows(0, 30.0, 2.0);
    shows(15, 15.0, 1.0);
    shows(20, 10.0, 0.0);
    shows(30, 0.0, 0.0);
    broker.stop().unwrap();
}

#[test]
fn partitions_without_a_commit_are_counted() {
    let (broker, http) = start(&[]);
    let mut conn = Conn::open(broker.port()).unwrap();
    conn.create_and_wait("t", 3, &[]).unwrap();
    conn.coordinator("readers").unwrap();
    for (partition, left) in [(0, 2.0), (1, 1.0), (2, 0.0)] {
        let commit = || Ok((conn.commit_at("readers", "t", partition, 0)? == 0).then_some(()));
        proc::wait_for("a commit", TIMEOUT, commit).unwrap();
        let series = "millrace_group_uncommitted_partitions{group=\"readers\",topic=\"t\"}";
        assert_eq!(value(&metrics(http).unwrap(), series), Some(left));
    }
    broker.stop().unwrap();
}

/// The coordinator has no replica of the consumed partition.
#[test]
fn lag_covers_partitions_on_other_brokers() {
    let ports = [free_port().unwrap(), free_port().unwrap()];
    let mut plan = Plan::combined(Peer::Millrace, 2).set("offsets.topic.num.partitions", "1");
    let ids = plan.prepare().unwrap().ids();
    for (id, port) in ids.iter().zip(ports) {
        plan = plan.set_on(*id, "http.listeners", &format!("127.0.0.1:{port}"));
    }
    let mut cluster = Cluster::start(&plan).unwrap();
    cluster.create_topic("t", 2, 1, &[]).unwrap();
    let coordinator = cluster.on_any_broker(|conn| conn.coordinator("readers")).unwrap();
    let views = cluster.leaders("t").unwrap();
    let elsewhere = views.iter().position(|view| view.leader != coordinator).unwrap();
    let leader = views[elsewhere].leader;
    let written = now_ms() - 3_600_000;
    produce(&mut cluster.connect(leader).unwrap(), "t", elsewhere as i32, 10, written);
    cluster
        .wait("a commit", TIMEOUT, |cluster| {
            let code = cluster.connect(coordinator)?.commit_at("readers", "t", elsewhere as i32, 4)?;
            Ok((code == 0).then_some(()))
        })
        .unwrap();
    let http = ports[ids.iter().position(|id| *id == coordinator).unwrap()];
    let (records, seconds) =
        proc::wait_for("the lag", TIMEOUT, || Ok(lag(http, "readers", "t")?.filter(|(_, s)| *s > 0.0))).unwrap();
    assert_eq!(records, 6.0);
    assert!((HOUR - 1.0..HOUR + 60.0).contains(&seconds), "{seconds}");
}
