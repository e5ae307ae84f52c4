//! A single broker: its advertised address, flush settings, and the loss of its last disk.

use std::net::{Ipv4Addr, SocketAddr};

use millrace_tests::cluster::BreakableDisk;
use millrace_tests::harness::{Broker, Dir, Peer, Spec};
use millrace_tests::raw::{Batch, Conn, ProducePart};

use super::{TIMEOUT, TOPIC};

const DISK_MIB: u64 = 256;

#[test]
fn a_wildcard_listener_advertises_the_address_that_the_client_used() -> anyhow::Result<()> {
    let mut spec = Spec::new(Peer::Millrace)?;
    spec.host = Ipv4Addr::UNSPECIFIED.into();
    let broker = Broker::start(&spec)?;
    for host in [Ipv4Addr::LOCALHOST, Ipv4Addr::new(127, 0, 0, 2)] {
        let reached = SocketAddr::from((host, spec.port));
        assert_eq!(Conn::connect(reached)?.broker_addresses()?, [(0, reached.to_string())]);
    }
    broker.stop().map(|_| ())
}

/// flush.policy=os rejects this topic config, but an existing topic may already have it.
#[test]
fn topics_with_flush_settings_that_have_no_effect_are_logged() -> anyhow::Result<()> {
    let spec = Spec::new(Peer::Millrace)?;
    let broker = Broker::start(&spec)?;
    Conn::open(spec.port)?.create_and_wait(TOPIC, 1, &[("flush.messages", "1")])?;
    broker.stop()?;
    let broker = Broker::start(&spec.set("flush.policy", "os").expect_log("have no effect"))?;
    let log = broker.log_text();
    assert!(log.contains(&format!("flush.messages and flush.ms of {TOPIC} have no effect")), "{log}");
    broker.stop().map(|_| ())
}

#[test]
fn a_broker_exits_with_an_error_when_its_last_disk_fails() -> anyhow::Result<()> {
    // Must outlive the disk that is mounted in it.
    let home = Dir::temp()?;
    let disk = BreakableDisk::mount(&home.path().join("disk"), DISK_MIB)?;
    // Keep the metadata log elsewhere, or the controller in this process would fail too.
    let (data, metadata) = (disk.path().join("data"), home.path().join("metadata"));
    let spec = Spec::new(Peer::Millrace)?
        .set("log.dirs", &data.display().to_string())
        .set("metadata.log.dir", &metadata.display().to_string());
    let mut broker = Broker::start(&spec)?;
    let mut conn = Conn::open(spec.port)?;
    conn.create_and_wait(TOPIC, 1, &[])?;
    let batch = Batch::of_values([&b"value"[..]], 0).encode();
    let part = ProducePart { topic: TOPIC, partition: 0, batch: &batch };
    assert_eq!(conn.produce(&part, -1)?.error, 0);
    disk.fail()?;
    // The broker detects the failure on the next write. It may return an error or no response.
    let response = conn.produce(&part, -1);
    assert!(response.as_ref().map_or(true, |response| response.error != 0), "{response:?}");
    let status = broker.wait_exit(TIMEOUT)?;
    assert_eq!(status.code(), Some(1), "{status}");
    let log = broker.log_text();
    let last = log.lines().last().unwrap_or_default();
    let reported =
        ["millrace-broker: data directories: ", "no data directory is left"].iter().all(|part| last.contains(part));
    assert!(reported, "{log}");
    Ok(())
}
