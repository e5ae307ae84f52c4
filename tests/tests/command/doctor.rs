//! `millrace doctor` reports injected faults. `PEER=kafka` validates the tests.

use std::path::Path;
use std::time::{Duration, SystemTime};

use millrace_tests::cluster::{BreakableDisk, Cluster, Plan};
use millrace_tests::harness::{Broker, Peer, Spec, free_port, proc};
use millrace_tests::raw::Conn;
use serde_json::Value;

use crate::command::conventions::Cli;
use crate::command::listeners::Secured;
use crate::command::millrace;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the exit code, stdout and stderr.
fn doctor(home: &Path, address: &str) -> (i32, String, String) {
    let cli = Cli { home, env: vec![("MILLRACE_BOOTSTRAP_SERVER", address.to_owned())] };
    cli.run("doctor -o json")
}

/// Returns the exit code and the findings. Asserts that no check was skipped, except for a broker that is reported.
fn findings(home: &Path, address: &str) -> (i32, Vec<String>) {
    let (code, out, err) = doctor(home, address);
    let output: Value = serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {out}{err}"));
    for check in output["checks"].as_array().unwrap() {
        let is_unreachable =
            |why: &str| why.contains("cannot reach a broker") && out.contains("clients cannot connect");
        assert!(check["skipped"].as_str().is_none_or(is_unreachable), "{check}");
    }
    let found = output["findings"].as_array().unwrap().iter();
    let found = found.map(|finding| format!("{} {}", finding["severity"], finding["what"]).replace('"', ""));
    (code, found.collect())
}

#[track_caller]
fn assert_finding(found: &(i32, Vec<String>), severity: &str, what: &str) {
    let there = found.1.iter().any(|finding| finding.starts_with(severity) && finding.contains(what));
    assert!(there, "{severity} {what} is not among {found:#?}");
    assert_eq!(found.0, 6);
}

#[test]
fn each_cluster_fault_is_reported() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::from_env(), 3))?;
    let home = tempfile::tempdir()?;
    cluster.create_topic("sound", 3, 3, &[("min.insync.replicas", "2")])?;
    cluster.wait_in_sync("sound", TIMEOUT)?;
    let address = cluster.bootstrap();
    let healthy = findings(home.path(), &address);
    assert_eq!(healthy, (0, Vec::new()));
    cluster.create_topic("strict", 1, 3, &[("min.insync.replicas", "3")])?;
    cluster.create_topic("alone", 3, 1, &[])?;
    let found = findings(home.path(), &address);
    assert_finding(&found, "warning", "min.insync.replicas is as high as the replication factor");
    assert_finding(
        &found,
        "warning",
        "replication factor 1, so a single broker failure makes the data unavailable: topic alone",
    );
    cluster.kill9(3)?;
    cluster.wait("an offline partition", TIMEOUT, |_| {
        Ok(doctor(home.path(), &address).1.contains("offline, unavailable").then_some(()))
    })?;
    let found = findings(home.path(), &address);
    assert_finding(&found, "warning", "broker 3 is down");
    assert_finding(&found, "problem", "offline, unavailable for reads and writes: partition alone-");
    assert_finding(&found, "problem", "so acks=all writes are rejected: partition strict-0");
    // There is no broker to drain to, and no other replica to elect.
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", address.clone())] };
    let text = cli.run("doctor").1;
    assert!(text.contains("add a broker first") && text.contains("No other replica exists"), "{text}");
    assert!(!text.contains("command millrace broker drain") && !text.contains("--unclean"), "{text}");
    assert_eq!(cli.run("cluster status").0, 6);
    // A controller is reported only after it has lagged for a few seconds.
    cluster.wait("a lagging controller", TIMEOUT, |_| {
        Ok(doctor(home.path(), &address).1.contains("controller 3 is ").then_some(()))
    })?;
    Ok(())
}

#[test]
fn low_disk_space_names_the_largest_topic_with_a_long_retention() -> anyhow::Result<()> {
    let spec = Spec::new(Peer::Millrace)?;
    let disk = BreakableDisk::mount(&spec.dir.path().join("disk"), 32 << 10)?;
    let _filler = disk.leave_free(8)?;
    let data = disk.path().join("data").display().to_string();
    let broker = Broker::start(&spec.clone().set("log.dirs", &data))?;
    let cli = Cli { home: spec.dir.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    let mut conn = Conn::open(broker.port())?;
    for (topic, partitions, bytes, config) in [
        ("__internal", 1, 64_000, ("retention.ms", "-1")),
        ("hourly", 1, 32_000, ("retention.ms", "3600000")),
        ("compacted", 1, 16_000, ("cleanup.policy", "compact")),
        ("unlimited", 3, 4_000, ("retention.ms", "-1")),
        ("weekly", 1, 8_000, ("cleanup.policy", "compact,delete")),
        ("tiny", 1, 10, ("retention.ms", "-1")),
    ] {
        conn.create_and_wait(topic, partitions, &[config])?;
        std::fs::write(spec.dir.path().join("record"), "x".repeat(bytes))?;
        for partition in 0..partitions {
            let (code, _, err) = cli.run(&format!("produce {topic} record --key k --partition {partition}"));
            assert_eq!(code, 0, "{err}");
        }
    }
    let finding = || serde_json::from_str::<Value>(&cli.run("doctor -o json").1).unwrap()["findings"][0].take();
    for topic in ["unlimited", "weekly"] {
        let command = format!("topic alter {topic} --config retention.ms=86400000");
        assert_eq!(finding()["command"], format!("millrace {command}"));
        let (code, _, err) = cli.run(&format!("{command} --yes"));
        assert_eq!(code, 0, "{err}");
        let is_applied =
            || Ok(cli.run(&format!("topic describe {topic} -o json")).1.contains("86400000").then_some(()));
        proc::wait_for("the new retention", TIMEOUT, is_applied)?;
    }
    let last = finding();
    assert!(last["command"].is_null() && last["remedy"].as_str().unwrap().ends_with('.'), "{last}");
    broker.stop().map(|_| ())
}

/// Brokers keep serving without a quorum, and report no problem themselves.
#[test]
fn loss_of_the_controller_quorum_is_reported() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 1, 3))?;
    let home = tempfile::tempdir()?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", cluster.bootstrap())] };
    let lost = &cluster.controllers()[..2];
    lost.iter().try_for_each(|id| cluster.kill9(*id))?;
    let is = |state: &str| {
        let (code, out, _) = cli.run("cluster status -o json");
        Ok((serde_json::from_str::<Value>(&out).unwrap()["state"] == state).then_some(code))
    };
    assert_eq!(cluster.wait("a report of the lost quorum", TIMEOUT, |_| is("no_controller"))?, 6);
    for (args, expected) in [("doctor", 6), ("cluster describe", 6), ("cluster controllers", 1)] {
        let (code, out, err) = cli.run(args);
        let output = out + &err;
        assert!(code == expected && output.contains("no active controller"), "{args}: {code} {output}");
    }
    cluster.start_node(lost[0])?;
    assert_eq!(cluster.wait("an active controller", TIMEOUT, |_| is("degraded"))?, 0);
    cluster.start_node(lost[1])?;
    assert_eq!(cluster.wait("all voters", TIMEOUT, |_| is("ok"))?, 0);
    Ok(())
}

#[test]
fn a_lost_quorum_is_reported_before_its_effects() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3))?;
    cluster.create_topic("alone", 3, 1, &[])?;
    let (home, address) = (tempfile::tempdir()?, cluster.spec(3).addr());
    [1, 2].into_iter().try_for_each(|id| cluster.kill9(id))?;
    let output = cluster.wait("a report of the lost quorum", TIMEOUT, |_| {
        Ok(Some(doctor(home.path(), &address).1).filter(|output| output.contains("no active controller")))
    })?;
    let output: Value = serde_json::from_str(&output)?;
    let findings = output["findings"].as_array().unwrap();
    let first = findings[0].to_string();
    assert!(first.contains("no active controller") && first.contains(&cluster.spec(2).addr()), "{output:#}");
    assert!(findings.iter().all(|finding| finding["command"].is_null()), "{output:#}");
    assert!(findings[1]["remedy"].as_str().unwrap().starts_with("Start the broker"), "{output:#}");
    Ok(())
}

#[test]
fn lists_say_what_they_lack_without_a_quorum() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3).set("offsets.topic.num.partitions", "3"))?;
    cluster.create_topic("t", 1, 3, &[])?;
    let mut local = Vec::new();
    // Their hashes are consecutive, so each broker coordinates one.
    for group in ["a", "b", "c"] {
        let id = cluster.on_any_broker(|conn| conn.coordinator(group))?;
        cluster.wait("a commit", TIMEOUT, |cluster| {
            Ok((cluster.connect(id)?.commit(group, "t", 0)? == 0).then_some(()))
        })?;
        local.extend((id == 3).then_some(group));
    }
    let home = tempfile::tempdir()?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", cluster.spec(3).addr())] };
    let described = cli.json("broker describe 3");
    assert!(described["controller"].is_string() && described["log_dirs"][0]["replicas"] == 4, "{described}");
    let is_set = |set: &Value| set["key"] == "offsets.topic.num.partitions" && set["value"] == "3";
    assert!(described["settings"].as_array().unwrap().iter().any(is_set), "{described}");
    assert_eq!(cli.run("broker describe 9").0, 1);

    [1, 2].into_iter().try_for_each(|id| cluster.kill9(id))?;
    let (code, out, err) = cluster.wait("a report of the lost quorum", TIMEOUT, |_| {
        Ok(Some(cli.run("broker list")).filter(|(_, _, err)| err.contains("no active controller")))
    })?;
    assert!(code == 6 && out.lines().count() == 4, "{code} {out}{err}");
    let (code, out, err) = cli.run("group list");
    assert!(code == 5 && err.contains("are not listed"), "{code} {out}{err}");
    assert!(local.iter().all(|group| out.contains(&format!("\n{group} "))), "{local:?} {out}");
    Ok(())
}

/// An advertised address is unreachable or belongs to another process.
#[test]
fn wrong_advertised_addresses_are_reported() -> anyhow::Result<()> {
    let mut cluster = Plan::combined(Peer::from_env(), 2).prepare()?;
    let home = tempfile::tempdir()?;
    let wrong = format!("127.0.0.1:{}", free_port()?);
    let closed = format!("127.0.0.1:{}", free_port()?);
    for (id, address) in [(1, None), (2, Some(wrong.clone()))] {
        let spec = cluster.spec_mut(id)?;
        let address = address.unwrap_or_else(|| spec.addr());
        let listeners = spec.setting("listeners").unwrap_or_default().to_owned();
        *spec = spec
            .clone()
            .set("listeners", &format!("{listeners},OUTSIDE://127.0.0.1:{}", free_port()?))
            .set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OUTSIDE:PLAINTEXT")
            .set("advertised.listeners", &format!("PLAINTEXT://{address},OUTSIDE://{closed}"));
    }
    cluster.ids().into_iter().try_for_each(|id| cluster.spawn(id))?;
    let address = cluster.spec(1).addr();
    cluster.wait("both brokers", TIMEOUT, |cluster| {
        Ok((cluster.on_any_broker(|conn| conn.brokers())?.len() == 2).then_some(()))
    })?;
    let found = findings(home.path(), &address);
    assert_finding(&found, "problem", &format!("clients cannot connect to broker 2: it advertises {wrong}"));
    assert_finding(&found, "note", &format!("listener OUTSIDE of broker 1 cannot be reached from here ({closed})"));
    Ok(())
}

/// Skew is also reported for a node that is not the active controller.
#[test]
fn clock_skew_of_a_broker_is_reported() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3).clocks())?;
    let home = tempfile::tempdir()?;
    let address = cluster.bootstrap();
    assert_eq!(findings(home.path(), &address), (0, Vec::new()));
    let active = cluster.active_controller()?;
    let other = cluster.ids().into_iter().find(|id| *id != active).unwrap();
    cluster.set_clock(other, -60)?;
    let found = findings(home.path(), &address);
    assert_finding(&found, "warning", &format!("the clock of broker {other} is 60 s behind the local clock"));
    Ok(())
}

/// The caller may lack access to ACLs. Only a caller that can read them knows whether everyone does.
#[test]
fn a_check_that_the_user_may_not_run_is_skipped() -> anyhow::Result<()> {
    for (open, expected) in [("true", None), ("false", Some("this user lacks Describe on the cluster"))] {
        let spec = Spec::new(Peer::Millrace)?
            .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .set("allow.everyone.if.no.acl.found", open);
        let broker = Broker::start(&spec)?;
        let (code, out, err) = doctor(spec.dir.path(), &broker.addr());
        assert!(code == 0 && out.contains("\"findings\": []"), "{out}{err}");
        assert!(expected.map_or(!out.contains("\"skipped\": \""), |why| out.contains(why)), "{out}{err}");
        broker.stop()?;
    }
    Ok(())
}

#[test]
fn an_expiring_certificate_is_reported() -> anyhow::Result<()> {
    let at = Secured::start()?;
    let lines = crate::command::user("SASL_SSL", "PLAIN", ("paul", "p=a,ul")) + &at.trust();
    let (healthy, text) = millrace(at.dir(), &at.both, &lines, &["doctor"]);
    assert!(healthy, "{text}");
    let spec = at.broker.spec.clone();
    at.broker.stop()?;
    let soon = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)? + Duration::from_secs(10 * 24 * 3600 - 3600);
    std::fs::rename(at.authority.issue_until("soon", soon), spec.setting("ssl.keystore.location").unwrap())?;
    let broker = Broker::start(&spec.clone().expect_log("the certificate expires soon"))?;
    let (healthy, text) = millrace(spec.dir.path(), &at.both, &lines, &["doctor"]);
    assert!(!healthy && text.contains("the certificate of broker 0 expires in 9 day(s)"), "{text}");
    // It is also reported to a client on another listener.
    let found = findings(spec.dir.path(), &broker.addr());
    assert_finding(&found, "warning", "the certificate of listener SSL,SASL_SSL of broker 0 expires in 9 day(s)");
    broker.stop().map(|_| ())
}
