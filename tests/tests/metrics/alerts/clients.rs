//! Clients that are rejected or stall.

use std::net::Ipv4Addr;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, ensure};
use millrace_tests::certs::Authority;
use millrace_tests::cluster::Cluster;
use millrace_tests::harness::free_port;
use millrace_tests::raw::{Batch, Conn};
use rdkafka::producer::{BaseRecord, Producer};

use super::scrape::Scrape;
use super::timeline::MINUTE;
use super::{TIMEOUT, Timeline, commit, configure, monitored, single_node, write};
use crate::metrics::now_ms;
use crate::transactions::producer;

const ACCEPTED: &str = "millrace_connections_accepted_total";
const FAILED: &str = "millrace_failed_authentications_total";
const TURNED_AWAY: &str = "millrace_connections_turned_away_total";
const EXPIRY: &str = "millrace_tls_certificate_expiry_timestamp_seconds";
const LAG: &str = "millrace_group_lag";
const OPEN: &str = "millrace_transaction_oldest_open_seconds";
const DAY: Duration = Duration::from_secs(86_400);
const BLOCKED: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// The scrapes before and after connections with the right and with a wrong password.
fn log_in(cluster: &Cluster, port: u16, right: u32, wrong: u32) -> Result<[Scrape; 2]> {
    let before = Scrape::with(cluster, &[ACCEPTED])?;
    for _ in 0..right {
        Conn::open(port)?.log_in("paul", "right")?;
    }
    for _ in 0..wrong {
        ensure!(Conn::open(port)?.log_in("paul", "wrong").is_err());
    }

    let after = Scrape::when(cluster, |scrape| scrape.sum(FAILED) >= before.sum(FAILED) + f64::from(wrong))?;
    Ok([before, after])
}

pub fn a_listener_rejects_clients_and_its_certificate_expires(timeline: &mut Timeline) -> Result<()> {
    let home = tempfile::tempdir()?;
    let authority = Authority::new(home.path(), "authority");
    let now = UNIX_EPOCH.elapsed()?;
    let users = "org.apache.kafka.common.security.plain.PlainLoginModule required user_paul=\"right\";";
    let plan = single_node()
        .set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL,SASL:SASL_PLAINTEXT")
        .set("sasl.enabled.mechanisms", "PLAIN")
        .set("listener.name.sasl.plain.sasl.jaas.config", users)
        .set("ssl.keystore.type", "PEM")
        .set("ssl.keystore.location", &authority.issue_until("broker", now + 15 * DAY))
        .set("max.connections.per.ip.overrides", &format!("{BLOCKED}:0"));

    let mut cluster = monitored(plan)?.prepare()?;
    let sasl = free_port()?;
    let listeners = cluster.spec(1).setting("listeners").unwrap_or_default();
    let listeners = format!("{listeners},SASL://127.0.0.1:{sasl},SSL://127.0.0.1:{}", free_port()?);
    configure(&mut cluster, "listeners", &listeners)?;
    cluster.start_node(1)?;

    timeline.stretch(&[ACCEPTED, FAILED], &log_in(&cluster, sasl, 29, 1)?, MINUTE, 10).healthy();
    timeline.stretch(&[ACCEPTED, FAILED], &log_in(&cluster, sasl, 88, 12)?, MINUTE, 25);
    timeline.fires(&["ManyNewConnections", "FailedLogIns"]).silent(&["ConnectionsTurnedAway"]);

    let before = Scrape::without(&cluster, &[TURNED_AWAY])?;
    let _rejected = Conn::connect_from(BLOCKED.into(), cluster.addr(1));
    let rejection = [before, Scrape::with(&cluster, &[TURNED_AWAY])?];
    timeline.stretch(&[TURNED_AWAY], &rejection, MINUTE, 10).fires(&["ConnectionsTurnedAway"]);
    timeline.hold(&rejection[1], 10).healthy();

    authority.issue_until("broker", now + 13 * DAY);
    let expiring = Scrape::when(&cluster, |scrape| scrape.sum(EXPIRY) < rejection[1].sum(EXPIRY))?;
    timeline.hold(&expiring, 1).fires(&["CertificateExpires"]);
    Ok(())
}

pub fn a_consumer_and_a_producer_stall(timeline: &mut Timeline) -> Result<()> {
    let mut cluster = Cluster::start(&monitored(single_node())?)?;
    cluster.create_topic("orders", 1, 1, &[])?;
    commit(&cluster, 0)?;
    timeline.hold(&Scrape::without(&cluster, &[LAG, OPEN])?, 5).healthy();

    write(&cluster, "orders", &Batch::of_values([&b"paid"[..]; 1000], now_ms() - 3_600_000).encode())?;
    let stalled = Scrape::with(&cluster, &[LAG, "millrace_group_max_lag_seconds"])?;
    timeline.hold(&stalled, 25).fires(&["GroupFallsBehind"]);

    // The group is still an hour behind, but it is catching up.
    commit(&cluster, 10)?;
    let advanced = Scrape::when(&cluster, |scrape| scrape.sum(LAG) < stalled.sum(LAG))?;
    timeline.stretch(&[LAG], &[stalled, advanced], MINUTE, 15).healthy();
    commit(&cluster, 1000)?;

    let producer = producer(&cluster, "checkout", "900000")?;
    producer.begin_transaction()?;
    producer.send(BaseRecord::<(), _>::to("orders").payload("paid")).map_err(|(error, _)| error)?;
    producer.flush(TIMEOUT)?;
    let open = Scrape::aging(&cluster, OPEN)?;
    timeline.hold(&open[0], 1).healthy();
    timeline.extrapolate(OPEN, &open, 60).fires(&["TransactionOpenTooLong"]);

    producer.commit_transaction(TIMEOUT)?;
    timeline.hold(&Scrape::without(&cluster, &[OPEN])?, 1).healthy();
    Ok(())
}
