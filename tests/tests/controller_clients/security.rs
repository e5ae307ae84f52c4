//! The controller listener's TLS, SASL and ACLs apply to admin clients.

use anyhow::Result;
use millrace_tests::certs::Authority;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, free_port, kafka_jars};
use millrace_tests::raw::AclRule;

use super::{AUTHORIZER, address, assert_contains, connect, discover, start_controller, tool};

const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

/// Allows Alter on the cluster.
fn administrator(principal: &'static str) -> AclRule {
    AclRule { kind: 4, pattern: 3, name: "kafka-cluster", principal, host: "*", operation: 7, permission: 3 }
}

fn set(cluster: &mut Cluster, id: i32, key: &str, value: &str) -> Result<()> {
    *cluster.spec_mut(id)? = cluster.spec(id).clone().set(key, value);
    Ok(())
}

/// Gives broker 1 a SASL listener. Its plaintext one stays, for the harness.
fn start_with_sasl_broker(plan: Plan) -> Result<Cluster> {
    let plan = plan
        .set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,CLIENTS:SASL_PLAINTEXT")
        .set_on(1, "sasl.enabled.mechanisms", "SCRAM-SHA-512");
    let mut cluster = plan.prepare()?;
    let listeners = format!("{},CLIENTS://127.0.0.1:{}", cluster.spec(1).setting("listeners").unwrap(), free_port()?);
    set(&mut cluster, 1, "listeners", &listeners)?;
    cluster.ids().into_iter().try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_up(1)?;
    Ok(cluster)
}

fn assert_refused(cluster: &Cluster, id: i32) -> Result<()> {
    let response = discover(&mut connect(cluster, id)?)?;
    assert_eq!((response.error_code, response.brokers.len()), (CLUSTER_AUTHORIZATION_FAILED, 0));
    assert_contains(&response.error_message.unwrap(), "did not authenticate");
    // Skipping discovery does not help.
    assert_eq!(connect(cluster, id)?.create_topic("refused", 1, &[])?, CLUSTER_AUTHORIZATION_FAILED);
    Ok(())
}

#[test]
fn a_plaintext_controller_listener_is_no_way_around_the_brokers_authentication() -> Result<()> {
    kafka_jars()?;
    let mut cluster = start_with_sasl_broker(Plan::split(Peer::Millrace, 1, 1))?;
    assert_refused(&cluster, 101)?;
    // The controller's own settings show no security, and it remembers the broker's.
    cluster.stop(1)?;
    cluster.stop(101)?;
    start_controller(&mut cluster, 101)?;
    assert_refused(&cluster, 101)?;
    let error = tool(address(&cluster, 101), "kafka-features.sh {} describe").unwrap_err();
    assert_contains(&error.to_string(), "did not authenticate this client");
    Ok(())
}

#[test]
fn only_a_rule_that_names_the_anonymous_principal_admits_it_to_a_secured_cluster() -> Result<()> {
    let plan = Plan::combined(Peer::Millrace, 1).set("authorizer.class.name", AUTHORIZER);
    let mut cluster = start_with_sasl_broker(plan.set("allow.everyone.if.no.acl.found", "true"))?;
    assert_refused(&cluster, 1)?;
    let mut broker = cluster.connect(1)?;
    broker.create_acls(&[administrator("User:*")])?;
    assert_refused(&cluster, 1)?;
    broker.delete_acls(None)?;
    broker.create_acls(&[administrator("User:ANONYMOUS")])?;
    let mut admitted = connect(&cluster, 1)?;
    assert_eq!(discover(&mut admitted)?.error_code, 0);
    // Removing the ACL affects open connections.
    broker.delete_acls(None)?;
    assert_eq!(discover(&mut admitted)?.error_code, CLUSTER_AUTHORIZATION_FAILED);
    set(&mut cluster, 1, "super.users", "User:ANONYMOUS")?;
    cluster.restart(1)?;
    assert_eq!(discover(&mut connect(&cluster, 1)?)?.error_code, 0);
    Ok(())
}

#[test]
fn sasl_and_acls_apply() -> Result<()> {
    let plan = Plan::split(Peer::Millrace, 1, 1)
        .set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT")
        .set("sasl.mechanism.controller.protocol", "SCRAM-SHA-512")
        .set("listener.name.controller.sasl.enabled.mechanisms", "SCRAM-SHA-512")
        .set(
            "listener.name.controller.scram-sha-512.sasl.jaas.config",
            &format!("{SCRAM} required username=\"node\" password=\"between-us\";"),
        )
        .set("authorizer.class.name", AUTHORIZER)
        .set("super.users", "User:node;User:ANONYMOUS");
    let mut cluster = plan.prepare()?;
    *cluster.spec_mut(101)? = cluster.spec(101).clone().initial_user("SCRAM-SHA-512=[name=ann,password=wonder]");
    start_controller(&mut cluster, 101)?;
    let log_in = |user, password| {
        let mut conn = connect(&cluster, 101)?;
        conn.log_in_by("SCRAM-SHA-512", user, password).map(|()| conn)
    };
    assert!(discover(&mut connect(&cluster, 101)?).is_err(), "served before authentication");
    assert!(log_in("ann", "guess").is_err());
    let mut ann = log_in("ann", "wonder")?;
    let denied = discover(&mut ann)?;
    assert_eq!(denied.error_code, CLUSTER_AUTHORIZATION_FAILED);
    assert_contains(&denied.error_message.unwrap(), "User:ann needs Alter");
    assert!(ann.create_acls(&[administrator("User:ann")]).is_err());
    log_in("node", "between-us")?.create_acls(&[administrator("User:ann")])?;
    assert_eq!(discover(&mut ann)?.error_code, 0);
    assert_eq!(ann.create_topic("orders", 1, &[])?, TOPIC_AUTHORIZATION_FAILED);
    Ok(())
}

#[test]
fn a_client_certificate_determines_the_principal() -> Result<()> {
    kafka_jars()?;
    let mut cluster = Plan::split(Peer::Millrace, 1, 1).prepare()?;
    let dir = cluster.spec(101).dir.path().parent().unwrap().join("certs");
    let authority = Authority::new(&dir, "authority");
    for (key, value) in [
        ("listener.security.protocol.map", "CONTROLLER:SSL"),
        ("ssl.client.auth", "required"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &authority.issue_for("controller", &["127.0.0.1"])),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", &authority.file),
        ("ssl.principal.mapping.rules", "RULE:^CN=([^,]+).*$/$1/,DEFAULT"),
        ("authorizer.class.name", AUTHORIZER),
        ("super.users", "User:ann"),
    ] {
        set(&mut cluster, 101, key, value)?;
    }
    start_controller(&mut cluster, 101)?;
    let describe_as = |user: &str| {
        let file = dir.join(format!("{user}.properties"));
        let trust = format!("ssl.truststore.type=PEM\nssl.truststore.location={}", authority.file);
        let keys = format!("ssl.keystore.type=PEM\nssl.keystore.location={}", authority.issue(user));
        std::fs::write(&file, format!("security.protocol=SSL\n{trust}\n{keys}\n"))?;
        tool(address(&cluster, 101), &format!("kafka-features.sh {{}} --command-config {} describe", file.display()))
    };
    assert_contains(&describe_as("ann")?, "metadata.version");
    assert_contains(&describe_as("bob").unwrap_err().to_string(), "User:bob needs Alter");
    assert!(discover(&mut connect(&cluster, 101)?).is_err(), "served without TLS");
    Ok(())
}

#[test]
fn a_certificate_is_no_way_around_sasl_without_an_authorizer() -> Result<()> {
    kafka_jars()?;
    let mut cluster = Plan::combined(Peer::Millrace, 1).prepare()?;
    let dir = cluster.spec(1).dir.path().parent().unwrap().join("certs");
    let authority = Authority::new(&dir, "authority");
    let listeners = format!("{},CLIENTS://127.0.0.1:{}", cluster.spec(1).setting("listeners").unwrap(), free_port()?);
    for (key, value) in [
        ("listeners", &*listeners),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL,CLIENTS:SASL_SSL"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
        ("ssl.client.auth", "required"),
        ("ssl.keystore.location", &authority.issue_for("node", &["127.0.0.1"])),
        ("ssl.truststore.location", &authority.file),
    ] {
        set(&mut cluster, 1, key, value)?;
    }
    cluster.spawn(1)?;
    cluster.wait_up(1)?;
    let (file, trust) =
        (dir.join("app.properties"), format!("ssl.truststore.type=PEM\nssl.truststore.location={}", authority.file));
    let keys = format!("ssl.keystore.type=PEM\nssl.keystore.location={}", authority.issue("app"));
    std::fs::write(&file, format!("security.protocol=SSL\n{trust}\n{keys}\n"))?;
    let refused =
        tool(address(&cluster, 1), &format!("kafka-features.sh {{}} --command-config {} describe", file.display()));
    assert_contains(&refused.unwrap_err().to_string(), "has no authorizer");
    Ok(())
}
