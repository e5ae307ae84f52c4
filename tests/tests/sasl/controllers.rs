//! Authentication and the authorizer on the controller listener.

use std::time::Duration;

use anyhow::Result;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, program};

use crate::sasl::broker::{PLAIN, SCRAM};

const TIMEOUT: Duration = Duration::from_secs(60);
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const OUTSIDER: i32 = 4;

/// Starts all nodes except [`OUTSIDER`].
fn start_members(plan: &Plan) -> Result<Cluster> {
    let mut cluster = plan.prepare()?;
    cluster.ids().into_iter().filter(|id| *id != OUTSIDER).try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_formed(TIMEOUT)?;
    Ok(cluster)
}

fn set(cluster: &mut Cluster, id: i32, key: &str, value: &str) -> Result<()> {
    *cluster.spec_mut(id)? = cluster.spec(id).clone().set(key, value);
    Ok(())
}

/// Starts the outsider, and expects that a controller logs `reason` and does not register it.
fn expect_refusal(cluster: &mut Cluster, reason: &str) -> Result<()> {
    cluster.spawn(OUTSIDER)?;
    cluster.wait(reason, TIMEOUT, |cluster| {
        cluster.reap()?;
        let is_refusal = |line: &str| line.contains("rejected") && line.contains(reason);
        Ok((1..=3).any(|id| cluster.log_text(id).lines().any(is_refusal)).then_some(()))
    })?;
    assert!(!cluster.connect(1)?.brokers()?.contains(&OUTSIDER));
    cluster.pid(OUTSIDER).map_or(Ok(()), |_| cluster.kill9(OUTSIDER))
}

fn nodes_authenticate(mechanism: &str, module: &str) -> Result<()> {
    let key = format!("listener.name.controller.{}.sasl.jaas.config", mechanism.to_lowercase());
    let login = |user: &str, password: &str| {
        let users = if module == PLAIN { "user_node=\"between-us\" user_ann=\"ann\"" } else { "" };
        format!("{module} required username=\"{user}\" password=\"{password}\" {users};")
    };
    let protocols = |controller: &str| format!("PLAINTEXT:PLAINTEXT,CONTROLLER:{controller}");
    let plan = Plan::combined(Peer::Millrace, 3)
        .broker(OUTSIDER)
        .set("listener.security.protocol.map", &protocols("SASL_PLAINTEXT"))
        .set("sasl.mechanism.controller.protocol", mechanism)
        .set("listener.name.controller.sasl.enabled.mechanisms", mechanism)
        .set(&key, &login("node", "between-us"))
        .set("authorizer.class.name", AUTHORIZER)
        .set("super.users", "User:node;User:ANONYMOUS");
    let mut cluster = start_members(&plan)?;
    cluster.create_topic("before", 1, 3, &[])?;
    // A user of the same name with another password does not lock the nodes out.
    let file = cluster.spec(1).dir.path().join("password");
    std::fs::write(&file, "other")?;
    let mut create = std::process::Command::new(program("millrace"));
    create.args(["-b", &cluster.bootstrap(), "user", "create", "node", "--password-file"]).arg(file);
    assert!(create.output()?.status.success());
    let active = cluster.active_controller()?;
    cluster.kill9(active)?;
    cluster.start_node(active)?;
    cluster.create_topic("after", 1, 3, &[])?;

    set(&mut cluster, OUTSIDER, &key, &login("node", "guess"))?;
    expect_refusal(&mut cluster, "uthentication failed")?;
    if module == PLAIN {
        set(&mut cluster, OUTSIDER, &key, &login("ann", "ann"))?;
        expect_refusal(&mut cluster, "User:ann may not do ClusterAction")?;
    }
    set(&mut cluster, OUTSIDER, "listener.security.protocol.map", &protocols("PLAINTEXT"))?;
    expect_refusal(&mut cluster, "same protocol")?;
    set(&mut cluster, OUTSIDER, "listener.security.protocol.map", &protocols("SASL_PLAINTEXT"))?;
    set(&mut cluster, OUTSIDER, &key, &login("node", "between-us"))?;
    cluster.start_node(OUTSIDER)?;
    assert!(!cluster.log_texts().contains("between-us"));
    Ok(())
}

#[test]
fn nodes_authenticate_with_plain() -> Result<()> {
    nodes_authenticate("PLAIN", PLAIN)
}

#[test]
fn nodes_authenticate_with_scram() -> Result<()> {
    nodes_authenticate("SCRAM-SHA-512", SCRAM)
}

/// The outsider shares the nodes' address, so only its id distinguishes it.
#[test]
fn an_unknown_anonymous_node_is_refused_while_registered_nodes_keep_working() -> Result<()> {
    let plan = Plan::combined(Peer::Millrace, 3).broker(OUTSIDER).broker(5);
    let mut cluster = start_members(&plan)?;
    for id in [1, 2, 3, 5] {
        set(&mut cluster, id, "authorizer.class.name", AUTHORIZER)?;
        set(&mut cluster, id, "super.users", "User:admin")?;
        cluster.restart(id)?;
    }
    cluster.wait_formed(TIMEOUT)?;
    assert!(cluster.log_texts().contains("accepted only because a known node has this address"));
    cluster.spawn(OUTSIDER)?;
    cluster
        .wait("a refusal", TIMEOUT, |cluster| Ok(cluster.log_text(OUTSIDER).contains("ClusterAction").then_some(())))?;
    assert_eq!(cluster.connect(1)?.brokers()?.len(), 4);
    Ok(())
}
