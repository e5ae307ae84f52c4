//! Plays incidents, and compares what the command, the console, the metrics and the alerts say about each.

mod limited;
mod tiering;
mod views;

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TopicName, TransactionalId};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, free_port, http_exchange};
use millrace_tests::raw::{Batch, Conn};
use rdkafka::producer::{BaseRecord, Producer};

use super::prometheus::Prometheus;
use super::{now_ms, produce};
use crate::command::conventions::Cli;
use views::{Expected, Views};

const TIMEOUT: Duration = Duration::from_secs(90);
const THREE_HOURS_MS: i64 = 3 * 3_600_000;
/// A producer id that no coordinator has given out.
const STRAY_PRODUCER: i64 = 4_000_000;

/// Changes the cluster, and what is expected of it.
type Incident = fn(&mut Cluster, &Views<'_>, &mut Expected) -> Result<()>;

fn play(plan: Plan, incidents: &[(&str, Incident)]) -> Result<()> {
    let mut plan = plan
        .set("offsets.topic.num.partitions", "3")
        .set("transaction.state.log.num.partitions", "3")
        .set("transaction.partition.verification.enable", "false");
    let prepared = plan.prepare()?;
    let ports = prepared.ids().iter().map(|_| free_port()).collect::<Result<Vec<_>>>()?;
    for (id, port) in prepared.ids().iter().zip(&ports) {
        plan = plan.set_on(*id, "http.listeners", &format!("127.0.0.1:{port}"));
    }

    let mut cluster = Cluster::start(&plan)?;
    cluster.create_topic("orders", 1, 3, &[])?;
    let home = tempfile::tempdir()?;
    let console = ports[cluster.ids().iter().position(|id| *id == 1).context("no node 1")?];
    let views = Views { cli: cli(home.path(), &cluster), console, prometheus: Prometheus::start(&ports), ports };

    let mut expected = Expected { state: "ok", brokers_up: 3, brokers: 3, ..Expected::default() };
    for (name, incident) in incidents {
        incident(&mut cluster, &views, &mut expected).with_context(|| name.to_string())?;
        let mut difference = None;
        let agree = |_: &mut Cluster| Ok(views.compare(&expected).map_err(|error| difference = Some(error)).ok());
        cluster.wait(name, TIMEOUT, agree).with_context(|| format!("{expected:?}: {difference:?}"))?;
    }
    Ok(())
}

/// Node 1 survives every incident.
fn cli<'a>(home: &'a Path, cluster: &Cluster) -> Cli<'a> {
    Cli { home, env: vec![("MILLRACE_BOOTSTRAP_SERVER", cluster.spec(1).addr())] }
}

fn commit(views: &Views<'_>, group: &str, offset: i64) {
    views.cli.json(&format!("group reset-offsets {group} --topic orders --to-offset {offset} --yes"));
}

/// Writes a transactional batch that no coordinator knows.
fn write_stray_batch(leader: &mut Conn, topic: &'static str, producer_id: i64) -> Result<()> {
    let batch = Batch::of_values([&b"stray"[..]], now_ms());
    let batch = Batch { attributes: 0x10, producer_id, producer_epoch: 0, sequence: 0, ..batch };
    let partition = PartitionProduceData::default().with_records(Some(batch.encode().into()));
    let data = TopicProduceData::default().with_name(TopicName(topic.into())).with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_transactional_id(Some(TransactionalId("stray".into())))
        .with_acks(-1)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![data]);
    let code = leader.request(9, &request)?.responses[0].partition_responses[0].error_code;
    ensure!(code == 0, "error {code}");
    Ok(())
}

fn nothing(_: &mut Cluster, _: &Views<'_>, _: &mut Expected) -> Result<()> {
    Ok(())
}

/// Offset 0 is committed, 1 its marker, 2 aborted and 3 that marker. A consumer commits the offset after its last record.
fn only_markers_and_aborted_records_are_unread(
    cluster: &mut Cluster,
    views: &Views<'_>,
    expected: &mut Expected,
) -> Result<()> {
    let producer = crate::transactions::producer(cluster, "checkout", "600000")?;
    for is_committed in [true, false] {
        producer.begin_transaction()?;
        let record = BaseRecord::<(), _>::to("orders").payload("paid").timestamp(now_ms() - THREE_HOURS_MS);
        producer.send(record).map_err(|(error, _)| error)?;
        producer.flush(TIMEOUT)?;
        if is_committed { producer.commit_transaction(TIMEOUT)? } else { producer.abort_transaction(TIMEOUT)? }
    }

    cluster.wait("both markers", TIMEOUT, |cluster| {
        Ok((cluster.connect(cluster.leader("orders", 0)?)?.list_offset("orders", 0, -1)?.1 == 4).then_some(()))
    })?;
    commit(views, "current", 1);
    expected.lags.insert("current", (0, 0));
    Ok(())
}

fn a_stalled_group_loses_records(cluster: &mut Cluster, views: &Views<'_>, expected: &mut Expected) -> Result<()> {
    produce(&mut cluster.connect(cluster.leader("orders", 0)?)?, "orders", 0, 600, now_ms() - THREE_HOURS_MS);
    views.cli.json("topic trim orders --before 554 --yes");
    // A reset would move the offset to the start of the log.
    cluster.wait("a commit", TIMEOUT, |cluster| {
        let coordinator = cluster.on_any_broker(|conn| conn.coordinator("stalled"))?;
        Ok((cluster.connect(coordinator)?.commit("stalled", "orders", 104)? == 0).then_some(()))
    })?;
    commit(views, "current", 604);

    for text in [views.cli.run("group explain stalled").1, views.page("group?name=stalled")?] {
        ensure!(text.contains("records were deleted before they were read: orders-0"), "{text}");
    }
    expected.lags.insert("stalled", (50, 3));
    expected.alerts.insert("MillraceGroupFallsBehind");
    Ok(())
}

fn a_transaction_hangs(cluster: &mut Cluster, views: &Views<'_>, expected: &mut Expected) -> Result<()> {
    write_stray_batch(&mut cluster.connect(cluster.leader("orders", 0)?)?, "orders", STRAY_PRODUCER)?;

    let remedy = format!("millrace txn abort --producer {STRAY_PRODUCER}");
    for args in ["txn list --open", "doctor", "group explain current", "group explain stalled"] {
        let (_, out, err) = views.cli.run(args);
        ensure!((out.clone() + &err).contains(&remedy), "{args}: {out}{err}");
    }
    ensure!(views.page("group?name=current")?.contains(&remedy));
    let (_, listed) = views.json("txn list --open")?;
    ensure!(listed[0]["state"] == "Hanging" && listed[0]["producer_id"] == STRAY_PRODUCER, "{listed}");
    let (code, out, err) = views.cli.run("consume orders");
    ensure!(code == 0 && out.lines().count() == 50 && err.contains("orders-0 at offset 604"), "{code} {err}");

    // The stray record is new, so the console shows its age in seconds.
    expected.lags.remove("current");
    expected.lags.insert("stalled", (51, 3));
    expected.hanging_producer = Some(STRAY_PRODUCER);
    Ok(())
}

fn it_is_aborted(_: &mut Cluster, views: &Views<'_>, expected: &mut Expected) -> Result<()> {
    let console = (Ipv4Addr::LOCALHOST, views.console).into();
    let request = "POST /console/abort-transaction HTTP/1.1";
    let form = format!("producer={STRAY_PRODUCER}");
    let (status, _, page) = http_exchange(console, request, "origin: http://localhost\r\n", &form)?;
    ensure!(status == 303, "{status} {page}");

    expected.lags = [("current", (0, 0)), ("stalled", (52, 3))].into();
    expected.hanging_producer = None;
    Ok(())
}

#[test]
fn lag_and_hanging_transactions_look_the_same_everywhere() -> Result<()> {
    play(
        Plan::combined(Peer::Millrace, 3),
        &[
            ("a caught-up group", only_markers_and_aborted_records_are_unread),
            ("a stalled group", a_stalled_group_loses_records),
            ("a hanging transaction", a_transaction_hangs),
            ("its abort", it_is_aborted),
        ],
    )
}

fn a_node_dies(cluster: &mut Cluster, _: &Views<'_>, expected: &mut Expected) -> Result<()> {
    expected.state = "degraded";
    expected.brokers_up = 2;
    expected.alerts = ["MillraceControllerLagging", "MillraceFencedBrokers"].into();
    cluster.kill9(3)
}

fn the_majority_is_lost(cluster: &mut Cluster, _: &Views<'_>, expected: &mut Expected) -> Result<()> {
    expected.state = "no_controller";
    expected.brokers_up = 1;
    expected.alerts = ["MillraceNoActiveController"].into();
    cluster.kill9(2)
}

fn both_nodes_return(cluster: &mut Cluster, views: &Views<'_>, expected: &mut Expected) -> Result<()> {
    let (code, topics) = views.json("topic list --unhealthy")?;
    ensure!(code == 6 && topics[0]["name"] == "orders" && topics[0]["stale"] == true, "{code} {topics}");

    *expected = Expected { state: "ok", brokers_up: 3, brokers: 3, ..Expected::default() };
    [2, 3].into_iter().try_for_each(|id| cluster.spawn(id))
}

#[test]
fn dead_nodes_look_the_same_everywhere() -> Result<()> {
    play(
        Plan::combined(Peer::Millrace, 3),
        &[
            ("a healthy cluster", nothing),
            ("a dead node", a_node_dies),
            ("a lost majority", the_majority_is_lost),
            ("the recovery", both_nodes_return),
        ],
    )
}

fn a_voter_dies(cluster: &mut Cluster, _: &Views<'_>, expected: &mut Expected) -> Result<()> {
    expected.state = "degraded";
    expected.alerts = ["MillraceControllerLagging"].into();
    cluster.kill9(cluster.active_controller()?)
}

fn the_only_replica_is_lost(cluster: &mut Cluster, _: &Views<'_>, expected: &mut Expected) -> Result<()> {
    cluster.create_topic("alone", 3, 1, &[])?;
    expected.state = "unavailable";
    expected.brokers_up = 2;
    expected.alerts.extend(["MillraceFencedBrokers", "MillraceOfflinePartitions"]);
    cluster.kill9(3)
}

#[test]
fn a_dead_voter_and_offline_partitions_look_the_same_everywhere() -> Result<()> {
    let incidents: [(&str, Incident); 2] =
        [("a dead voter", a_voter_dies), ("an offline partition", the_only_replica_is_lost)];
    play(Plan::split(Peer::Millrace, 3, 3), &incidents)
}
