//! What the command reports with few rights, with nodes that hang, and on Apache Kafka.

use anyhow::{Result, ensure};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;
use millrace_tests::raw::AclRule;
use rdkafka::producer::{BaseRecord, Producer};
use serde_json::{Value, json};

use super::{STRAY_PRODUCER, THREE_HOURS_MS, TIMEOUT, cli, write_stray_batch};
use crate::metrics::{now_ms, produce};
use crate::transactions::producer;

const TOPIC: i8 = 2;
const CLUSTER: i8 = 4;
const TRANSACTIONAL_ID: i8 = 5;
const READ: i8 = 3;
const DESCRIBE: i8 = 8;

/// Everything is allowed until an ACL denies it.
fn start(plan: Plan) -> Result<Cluster> {
    let plan = plan
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("allow.everyone.if.no.acl.found", "true")
        .set("transaction.partition.verification.enable", "false");
    let mut cluster = Cluster::start(&plan)?;
    cluster.create_topic("orders", 1, 1, &[])?;
    Ok(cluster)
}

/// Denies one operation, and allows the others.
fn deny(cluster: &Cluster, denied: i8, kind: i8, name: &'static str) -> Result<()> {
    let rule = |operation, permission| AclRule {
        kind,
        pattern: 3,
        name,
        principal: "User:*",
        host: "*",
        operation,
        permission,
    };
    cluster.connect(1)?.create_acls(&[rule(2, 3), rule(denied, 2)])
}

#[test]
fn a_user_without_describe_on_the_cluster_sees_a_lost_quorum() -> Result<()> {
    let mut cluster = start(Plan::split(Peer::Millrace, 1, 3))?;
    let active = cluster.active_controller()?;
    let standby = cluster.controllers().into_iter().find(|id| *id != active).unwrap();
    deny(&cluster, DESCRIBE, CLUSTER, "kafka-cluster")?;
    let home = tempfile::tempdir()?;
    let cli = cli(home.path(), &cluster);

    for (victim, state, code) in [(None, "ok", 0), (Some(active), "degraded", 0), (Some(standby), "no_controller", 6)] {
        victim.into_iter().try_for_each(|id| cluster.kill9(id))?;
        let (found, status) = cluster.wait(state, TIMEOUT, |_| {
            let (code, out, _) = cli.run("cluster status -o json");
            let status: Value = serde_json::from_str(&out)?;
            Ok((status["state"] == state).then_some((code, status)))
        })?;
        ensure!(found == code && status["controller_leader"].is_null(), "{found} {status}");
    }

    for args in ["topic list --unhealthy", "broker list", "group list", "doctor"] {
        let (code, out, err) = cli.run(args);
        ensure!(code == 6 && (out.clone() + &err).contains("no active controller"), "{args}: {code} {out}{err}");
    }
    Ok(())
}

#[test]
fn a_transaction_that_the_user_may_not_describe_is_not_called_hanging() -> Result<()> {
    let cluster = start(Plan::combined(Peer::Millrace, 1))?;
    let home = tempfile::tempdir()?;
    let cli = cli(home.path(), &cluster);
    let producer = producer(&cluster, "secret", "600000")?;
    producer.begin_transaction()?;
    producer.send(BaseRecord::<(), _>::to("orders").payload("paid")).map_err(|(error, _)| error)?;
    producer.flush(TIMEOUT)?;
    let id = cli.json("txn list --open")[0]["producer_id"].clone();
    deny(&cluster, DESCRIBE, TRANSACTIONAL_ID, "secret")?;

    let (code, _, err) = cli.run(&format!("txn abort --producer {id} --yes"));
    ensure!(code == 1 && err.contains("lacks Describe on its id"), "{code} {err}");

    // It is still open.
    let unknown = json!({"transactional_id": "", "state": "Unknown", "producer_id": id, "coordinator": -1});
    assert_eq!(serde_json::from_str::<Value>(&cli.run("txn list --open -o json").1)?, json!([unknown]));
    Ok(())
}

#[test]
fn partitions_that_the_user_may_not_read_are_reported_as_unchecked() -> Result<()> {
    let cluster = start(Plan::combined(Peer::Millrace, 1))?;
    write_stray_batch(&mut cluster.connect(1)?, "orders", STRAY_PRODUCER)?;
    deny(&cluster, READ, TOPIC, "orders")?;
    let home = tempfile::tempdir()?;
    let cli = cli(home.path(), &cluster);

    let abort = format!("txn abort --producer {STRAY_PRODUCER} --yes");
    for (args, expected) in [("txn list --open", 0), ("cluster status", 0), (&abort, 1)] {
        let (code, out, err) = cli.run(args);
        ensure!(code == expected && (out.clone() + &err).contains("may not read them"), "{args}: {code} {out}{err}");
    }
    Ok(())
}

#[test]
fn a_hanging_transaction_is_aborted_without_the_producers_current_one() -> Result<()> {
    let mut cluster = start(Plan::combined(Peer::Millrace, 1))?;
    cluster.create_topic("payments", 1, 1, &[])?;
    let home = tempfile::tempdir()?;
    let cli = cli(home.path(), &cluster);
    let producer = producer(&cluster, "checkout", "600000")?;
    producer.begin_transaction()?;
    producer.send(BaseRecord::<(), _>::to("payments").payload("paid")).map_err(|(error, _)| error)?;
    producer.flush(TIMEOUT)?;
    let id = cli.json("txn list --open")[0]["producer_id"].as_i64().unwrap();
    write_stray_batch(&mut cluster.connect(1)?, "orders", id)?;

    assert_eq!(cli.json(&format!("txn abort --producer {id} --yes"))["partitions"], 1);
    let open = cli.json("txn list --open");
    assert_eq!((open.as_array().unwrap().len(), &open[0]["state"]), (1, &json!("Ongoing")), "{open}");
    producer.commit_transaction(TIMEOUT)?;
    Ok(())
}

/// Its coordinator may have decided to commit it.
#[test]
fn a_transaction_is_not_aborted_by_producer_while_a_coordinator_is_offline() -> Result<()> {
    let plan = Plan::split(Peer::Millrace, 2, 1)
        .set("transaction.state.log.replication.factor", "1")
        .set("transaction.state.log.min.isr", "1");
    let mut cluster = start(plan)?;
    drop(producer(&cluster, "creates the topic", "600000")?);
    let leader = cluster.leader("orders", 0)?;
    write_stray_batch(&mut cluster.connect(leader)?, "orders", STRAY_PRODUCER)?;
    let home = tempfile::tempdir()?;
    let mut cli = cli(home.path(), &cluster);
    cli.env[0].1 = cluster.spec(leader).addr();

    cluster.stop(3 - leader)?;
    let abort = format!("txn abort --producer {STRAY_PRODUCER} --yes");
    let (code, _, err) = cli.run(&abort);
    ensure!(code == 1 && err.contains("coordinator is unavailable"), "{code} {err}");

    cluster.start_node(3 - leader)?;
    cluster.wait("the coordinator", TIMEOUT, |_| Ok(cli.run("txn list --open").1.contains("Hanging").then_some(())))?;
    assert_eq!(cli.json(&abort)["partitions"], 1);
    Ok(())
}

/// Every request to the other nodes would take the whole timeout.
#[test]
fn reports_name_the_nodes_that_hang() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3))?;
    cluster.create_topic("orders", 3, 3, &[])?;
    let home = tempfile::tempdir()?;
    let cli = cli(home.path(), &cluster);
    cli.json("group reset-offsets billing --topic orders --to-earliest --yes");
    [2, 3].into_iter().try_for_each(|id| cluster.pause(id))?;

    let status = cluster.wait("the loss of the quorum", TIMEOUT, |_| {
        let status: Value = serde_json::from_str(&cli.run("cluster status --timeout 4 -o json").1)?;
        Ok(status["stale"].is_string().then_some(status))
    })?;
    assert_eq!(status["brokers_missing"], json!([2, 3]));

    let brokers: Value = serde_json::from_str(&cli.run("broker list --timeout 4 -o json").1)?;
    let responsive = [0, 1, 2].map(|at| brokers[at]["responsive"] == true);
    assert_eq!(responsive, [true, false, false], "{brokers}");

    let listings = ["broker list", "cluster describe", "topic list --unhealthy", "topic describe", "group list"];
    for args in listings.into_iter().chain(["txn list --open", "doctor"]) {
        let (code, out, err) = cli.run(&format!("{args} --timeout 4"));
        ensure!(code != 0 && (out.clone() + &err).contains("no active controller"), "{args}: {code} {out}{err}");
    }
    [2, 3].into_iter().try_for_each(|id| cluster.resume(id))
}

mod full {
    use super::*;

    /// Apache Kafka lacks DescribeLag, so the command fetches the batches.
    #[test]
    fn lag_has_the_same_definition_on_apache_kafka() -> Result<()> {
        let mut cluster = Cluster::start(&Plan::combined(Peer::Kafka, 1))?;
        cluster.create_topic("orders", 1, 1, &[])?;
        let home = tempfile::tempdir()?;
        let cli = cli(home.path(), &cluster);
        let producer = producer(&cluster, "checkout", "600000")?;
        for is_committed in [true, false] {
            producer.begin_transaction()?;
            producer.send(BaseRecord::<(), _>::to("orders").payload("paid")).map_err(|(error, _)| error)?;
            producer.flush(TIMEOUT)?;
            if is_committed { producer.commit_transaction(TIMEOUT)? } else { producer.abort_transaction(TIMEOUT)? }
        }

        cli.json("group reset-offsets billing --topic orders --to-offset 1 --yes");
        let position = || cli.json("group explain billing")["partitions"][0].take();
        cluster
            .wait("both markers", TIMEOUT, |_| Ok((position()["end"] == 4 && position()["lag"] == 0).then_some(())))?;

        let written = now_ms() - THREE_HOURS_MS;
        produce(&mut cluster.connect(1)?, "orders", 0, 5, written);
        assert_eq!((position()["lag"].as_i64(), position()["waits_since"].as_i64() >= Some(written)), (Some(5), true));
        assert_eq!(cli.json("group list")[0]["behind_ms"].as_i64().map(|ms| ms / 3_600_000), Some(3));
        assert_eq!(cli.json("cluster status")["state"], "ok");
        Ok(())
    }
}
