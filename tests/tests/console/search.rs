//! The work that a search causes.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result};
use millrace_tests::harness::{Broker, Peer, Spec, console_get, free_port, metrics, proc};
use millrace_tests::raw::{Batch, Conn, ProducePart};
use regex::Regex;

const PARTITIONS: i32 = 8;
const BATCHES: usize = 150;
const RECORDS_PER_BATCH: usize = 80;
const RECORD_BYTES: usize = 200;

/// The cursor starts far from the end of each partition, as in every step but the first.
#[test]
fn a_search_from_the_newest_finds_each_match_once_and_rereads_little() -> Result<()> {
    let port = free_port()?;
    let broker = Broker::start(&Spec::new(Peer::Millrace)?.set("http.listeners", &format!("127.0.0.1:{port}")))?;
    let mut conn = Conn::open(broker.port())?;
    conn.create_and_wait("logs", PARTITIONS, &[])?;
    let (mut expected, hay) = (BTreeSet::new(), [b'x'; RECORD_BYTES]);
    for partition in 0..PARTITIONS {
        for number in 0..BATCHES {
            let has_needle = number % 37 == 0;
            let first = if has_needle { &b"needle"[..] } else { &hay };
            let values = [first].into_iter().chain([&hay[..]; RECORDS_PER_BATCH - 1]);
            let batch = &Batch::of_values(values, 1_700_000_000_000 + number as i64).encode();
            assert_eq!(conn.produce(&ProducePart { topic: "logs", partition, batch }, 1)?.error, 0);
            expected.extend((has_needle && number < BATCHES / 2).then_some((partition, number * RECORDS_PER_BATCH)));
        }
    }
    let searched = BATCHES / 2 * RECORDS_PER_BATCH;
    let is_committed = |page: String| page.contains("of 96,000 offsets");
    proc::wait_for("the records", Duration::from_secs(60), || {
        Ok(is_committed(console_get(port, "records?name=logs")?.1).then_some(()))
    })?;
    let sent = || -> Result<f64> {
        let page = metrics(port)?;
        let series = page.lines().filter(|line| line.starts_with("millrace_sent_bytes_total"));
        series.map(|line| Ok(line.rsplit(' ').next().context("value")?.parse::<f64>()?)).sum()
    };
    assert!(console_get(port, "record?name=logs&partition=8")?.1.contains("has no partition 8"));
    let before = sent()?;
    let row = Regex::new(r#">(\d+)</td>\s*<td class="number"[^>]*><a href="[^"]*">(\d+)<"#)?;
    let link = Regex::new(r#"id="next" href="(.*?)""#)?;
    let cursor = Vec::from_iter((0..PARTITIONS).map(|partition| format!("{partition}.0.{searched}"))).join("_");
    let (mut next, mut found) = (Some(format!("records?name=logs&q=needle&cursor={cursor}")), Vec::new());
    while let Some(url) = next {
        let (status, page) = console_get(port, &url)?;
        assert_eq!(status, 200, "{page}");
        for one in row.captures_iter(&page) {
            found.push((one[1].parse()?, one[2].parse()?));
        }
        next = link.captures(&page).map(|link| link[1].replace("&amp;", "&").replace(".&#x2f;", ""));
    }
    found.sort_unstable();
    assert_eq!(found, Vec::from_iter(expected));
    let times_read = (sent()? - before) / (searched * RECORD_BYTES * PARTITIONS as usize) as f64;
    assert!((1.0..4.0).contains(&times_read), "{times_read}");
    broker.kill9()
}
