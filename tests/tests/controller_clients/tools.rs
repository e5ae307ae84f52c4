//! Kafka's own tools with `--bootstrap-controller`.

use std::process::Command;

use anyhow::Result;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, kafka_jars, program};

use super::{AUTHORIZER, TIMEOUT, address, assert_contains, connect, discover, tool};

#[test]
fn tools_work_through_a_follower_while_no_broker_is_up() -> Result<()> {
    kafka_jars()?;
    let plan = Plan::split(Peer::from_env(), 1, 2).stable_controller().set("authorizer.class.name", AUTHORIZER);
    let mut cluster = Cluster::start(&plan.set("super.users", "User:ANONYMOUS"))?;
    let active = cluster.active_controller()?;
    let follower = if active == 101 { 102 } else { 101 };
    cluster.stop(1)?;
    let run = |line: &str| tool(address(&cluster, follower), line);

    let status = run("kafka-metadata-quorum.sh {} describe --status")?;
    assert_contains(&status.split_whitespace().collect::<String>(), &format!("LeaderId:{active}"));
    assert_contains(&status, &format!("CONTROLLER://{}", address(&cluster, follower)));
    let endpoints = run("kafka-cluster.sh list-endpoints {}")?;
    assert_eq!(endpoints.matches("controller").count(), 2, "{endpoints}");
    assert_contains(&run("kafka-features.sh {} describe")?, "metadata.version");

    run("kafka-configs.sh {} --alter --entity-type brokers --entity-name 1 --add-config log.retention.ms=77000")?;
    let own = format!("kafka-configs.sh {{}} --entity-type brokers --entity-name {active}");
    run(&format!("{own} --alter --add-config log.retention.ms=88000"))?;
    assert_contains(&run(&format!("{own} --describe"))?, "log.retention.ms=88000");
    run("kafka-acls.sh {} --add --allow-principal User:ann --operation Read --topic orders")?;
    assert_contains(&run("kafka-acls.sh {} --list")?, "principal=User:ann");
    assert_contains(&run("kafka-cluster.sh unregister {} --id 1")?, "no longer registered");

    cluster.start_node(1)?;
    assert_eq!(cluster.connect(1)?.count_acls()?, 1);
    assert_eq!(cluster.logged_errors(), Vec::<String>::new());
    Ok(())
}

#[test]
fn a_removed_controller_can_be_unregistered() -> Result<()> {
    kafka_jars()?;
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3).dynamic())?;
    // The first active controller's registration is among the first records.
    let removed = cluster.active_controller()?;
    let survivor = removed % 3 + 1;

    cluster.stop(removed)?;
    cluster.wait("a quorum without the controller", TIMEOUT, |cluster| {
        let mut millrace = Command::new(program("millrace"));
        millrace.env("MILLRACE_BOOTSTRAP_SERVER", cluster.addr(survivor).to_string());
        // This fails until there is another active controller.
        millrace.args(["cluster", "remove-controller", &removed.to_string(), "--yes"]).output()?;

        let listed = discover(&mut connect(cluster, survivor)?)?.brokers;
        Ok(listed.iter().all(|node| node.broker_id.0 != removed).then_some(()))
    })?;

    let unregister = format!("kafka-cluster.sh unregister-controller {{}} --id {removed}");
    assert_contains(&tool(address(&cluster, survivor), &unregister)?, "no longer registered");
    Ok(())
}

#[test]
fn tools_work_on_a_combined_node() -> Result<()> {
    kafka_jars()?;
    let mut cluster = Cluster::start(&Plan::combined(Peer::from_env(), 1).broker(2))?;
    cluster.create_topic("orders", 1, 1, &[])?;
    let controller = address(&cluster, 1);
    let run = |line: &str| tool(controller, line);

    let id = discover(&mut connect(&cluster, 1)?)?.cluster_id;
    assert_contains(&run("kafka-cluster.sh cluster-id {}")?, &id);
    let upgraded = run("kafka-features.sh {} upgrade --feature group.version=1")?;
    assert_contains(&upgraded, "group.version was upgraded to 1");
    let loggers = "kafka-configs.sh {} --entity-type broker-loggers --entity-name 1";
    run(&format!("{loggers} --alter --add-config root=WARN"))?;
    assert_contains(&run(&format!("{loggers} --describe"))?, "root=WARN");

    // A reassignment to a stopped broker stays in progress.
    cluster.stop(2)?;
    assert_eq!(cluster.connect(1)?.reassign("orders", 0, Some(&[1, 2]))?, 0);
    assert_contains(&run("kafka-reassign-partitions.sh {} --list")?, "orders-0");
    cluster.start_node(2)?;
    cluster.wait("the reassignment", TIMEOUT, |cluster| {
        Ok(connect(cluster, 1)?.reassigning()?.is_empty().then_some(()))
    })?;

    // An open connection does not keep the node from closing its metadata log.
    let mut idle = connect(&cluster, 1)?;
    discover(&mut idle)?;
    cluster.restart(1)?;
    assert_eq!(discover(&mut connect(&cluster, 1)?)?.cluster_id, id);
    assert_eq!(cluster.logged_errors(), Vec::<String>::new());
    Ok(())
}
