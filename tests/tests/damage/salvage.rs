//! After `millrace storage repair`, transactions keep their outcomes and deleted keys stay deleted.

use std::fs;
use std::ops::Range;

use anyhow::{Result, ensure};
use millrace_tests::cluster::Cluster;
use millrace_tests::damage::last_nonzero;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::ledger::{Ledger, PARTITIONS, TOPIC};
use super::{TIMEOUT, data, flip, histories, plan, split_plan, succeed};
use crate::compaction::read_committed;
use crate::transactions::producer;

/// The part of a marker that its CRC covers, and the byte with its outcome.
const MARKER_CONTENTS: Range<usize> = 21..78;
const MARKER_OUTCOME: Range<usize> = 69..70;

fn start(configs: &[(&str, &str)]) -> Result<Cluster> {
    let mut cluster = Cluster::start(&plan(1)?.set("transaction.state.log.num.partitions", "1"))?;
    cluster.create_topic("t", 1, 1, configs)?;
    Ok(cluster)
}

fn send(producer: &BaseProducer, key: &str, payload: Option<&str>) -> Result<()> {
    producer.send(BaseRecord { payload, ..BaseRecord::to("t").key(key) }).map_err(|(error, _)| error)?;
    Ok(producer.flush(TIMEOUT)?)
}

fn keys(cluster: &Cluster) -> Result<Vec<String>> {
    Ok(read_committed(cluster, "t", 0)?.into_iter().map(|(key, _)| key).collect())
}

/// One producer aborts `a`, commits `b`, aborts `c` and commits `d`. The markers have the odd offsets.
fn with_transactions() -> Result<Cluster> {
    let mut cluster = start(&[])?;
    let producer = producer(&cluster, "id", "600000")?;
    for (key, commit) in [("a", false), ("b", true), ("c", false), ("d", true)] {
        producer.begin_transaction()?;
        send(&producer, key, Some(""))?;
        if commit { producer.commit_transaction(TIMEOUT)? } else { producer.abort_transaction(TIMEOUT)? }
    }
    cluster.wait("the last marker", TIMEOUT, |cluster| Ok((keys(cluster)? == ["b", "d"]).then_some(())))?;
    Ok(cluster)
}

fn ingest_journal(cluster: &mut Cluster) -> Result<()> {
    cluster.create_topic(TOPIC, PARTITIONS, 1, &[("retention.ms", "-1")])?;
    Ledger::default().write_large(cluster)
}

/// Flips a bit in each of these bytes of the marker at `offset`.
fn damage_marker(cluster: &Cluster, dir: &str, offset: i64, damaged: Range<usize>) -> Result<()> {
    let is_marker = |batch: &[u8]| batch[16] == 2 && batch[21..] == [0, 0x30] && batch[..8] == offset.to_be_bytes();
    let mut is_found = false;
    for entry in fs::read_dir(cluster.spec(1).data_dir().join("store").join(dir))? {
        let path = entry?.path();
        let mut bytes = fs::read(&path)?;
        let used = last_nonzero(&bytes).map_or(0, |last| last + 1);
        if let Some(at) = bytes[..used].windows(23).position(is_marker) {
            bytes[at..][damaged.clone()].iter_mut().for_each(|byte| *byte ^= 1);
            fs::write(path, bytes)?;
            is_found = true;
        }
    }
    ensure!(is_found, "no marker at offset {offset} in {dir}");
    Ok(())
}

fn repair_and_start(cluster: &mut Cluster) -> Result<String> {
    let report = succeed(cluster, &["storage", "repair", &data(cluster, 1), "--yes"])?;
    succeed(cluster, &["storage", "verify", &data(cluster, 1)])?;
    cluster.start_node(1)?;
    Ok(report)
}

#[test]
fn lost_markers_are_recreated_from_the_rows() -> Result<()> {
    let mut cluster = with_transactions()?;
    ingest_journal(&mut cluster)?;
    cluster.kill9(1)?;
    for offset in [1, 3, 7] {
        damage_marker(&cluster, "db", offset, MARKER_CONTENTS)?;
    }
    fs::remove_file(cluster.spec(1).data_dir().join("store/db/CURRENT"))?;

    let report = repair_and_start(&mut cluster)?;
    assert_eq!(keys(&cluster)?, ["b", "d"], "{report}");
    Ok(())
}

#[test]
fn a_marker_in_the_journal_is_corrected_or_its_transaction_is_dropped() -> Result<()> {
    let mut cluster = with_transactions()?;
    cluster.stop(1)?;
    damage_marker(&cluster, "journal", 3, MARKER_OUTCOME)?;
    damage_marker(&cluster, "journal", 5, MARKER_CONTENTS)?;

    let report = repair_and_start(&mut cluster)?;
    assert_eq!(keys(&cluster)?, ["b", "d"], "{report}");
    assert!(report.contains("t-0: offsets 4-4 are lost: their transaction"), "{report}");
    Ok(())
}

#[test]
fn a_damaged_tombstone_still_deletes_its_key() -> Result<()> {
    let mut cluster = start(&[("cleanup.policy", "compact")])?;
    let producer: BaseProducer = ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).create()?;
    send(&producer, "deleted key", Some("value"))?;
    send(&producer, "deleted key", None)?;
    ingest_journal(&mut cluster)?;
    let written = read_committed(&cluster, "t", 0)?;
    cluster.kill9(1)?;
    // A null value has the length -1, which is encoded as 1.
    flip(&cluster.spec(1).data_dir().join("store/db"), "sst", b"deleted key\x01")?;

    let report = repair_and_start(&mut cluster)?;
    assert_eq!(read_committed(&cluster, "t", 0)?, written, "{report}");
    assert!(report.contains("t-0: offsets 1-1 need a check"), "{report}");
    assert!(!report.contains("offsets 0-0") && !report.contains("lost:"), "{report}");
    Ok(())
}

#[test]
fn a_repaired_log_that_has_led_is_not_truncated_at_its_gap() -> Result<()> {
    let mut cluster = histories::start(&split_plan(), &[1], "compact", "1")?;
    histories::put(&cluster, &[("first", Some("1"))])?;
    for value in ["1", "2"] {
        histories::put(&cluster, &[("twice", Some(value))])?;
    }
    histories::wait_for_keys(&mut cluster, &["first", "twice"])?;

    // The cleaner's gap counts like a lost batch.
    cluster.stop(1)?;
    fs::remove_file(cluster.spec(1).data_dir().join("store/db/CURRENT"))?;
    repair_and_start(&mut cluster)?;
    histories::put(&cluster, &[("later", Some("1"))])?;
    assert_eq!(cluster.on_any_broker(|conn| conn.reassign(histories::TOPIC, 0, Some(&[1, 2])))?, 0);
    histories::wait_for_isr(&mut cluster, &[1, 2])?;

    cluster.stop(1)?;
    cluster.stop(2)?;
    cluster.start_node(1)?;
    succeed(&cluster, &["leader", "elect", histories::TOPIC, "--unclean", "--yes"])?;
    histories::wait_for_keys(&mut cluster, &["first", "twice", "later"])
}

/// Broker 1 has lost the second of three records. Brokers 1 and 2 were stopped in the order of `stopped`.
fn repaired(stopped: [i32; 2], policy: &str) -> Result<Cluster> {
    let mut cluster = histories::start(&split_plan(), &[2, 1], policy, "1")?;
    for key in ["first", "damaged record", "last"] {
        histories::put(&cluster, &[(key, Some("1"))])?;
    }
    for id in stopped {
        cluster.stop(id)?;
    }

    // More than one byte, which the repair could correct.
    for text in ["amaged record", "ged record", "record\x02"] {
        flip(&cluster.spec(1).data_dir().join("store/journal"), "seg", text.as_bytes())?;
    }
    let report = repair_and_start(&mut cluster)?;
    ensure!(report.contains("-0: offsets 1-1 are lost"), "{report}");
    Ok(cluster)
}

const UNDAMAGED: [(&str, &str); 3] = [("damaged record", "1"), ("first", "1"), ("last", "1")];

#[test]
fn a_repaired_log_fetches_its_gap_from_an_eligible_replica() -> Result<()> {
    let mut cluster = repaired([1, 2], "delete")?;
    cluster.start_node(2)?;
    histories::expect_everywhere(&mut cluster, &UNDAMAGED)
}

#[test]
fn a_repaired_log_fetches_its_gap_from_a_leader_that_is_elected_later() -> Result<()> {
    for policy in ["delete", "compact"] {
        let mut cluster = repaired([2, 1], policy)?;
        cluster.start_node(2)?;
        succeed(&cluster, &["leader", "elect", histories::TOPIC, "--unclean", "--yes"])?;

        assert_eq!(cluster.leader(histories::TOPIC, 0)?, 2);
        histories::expect_everywhere(&mut cluster, &UNDAMAGED)?;
    }
    Ok(())
}

#[test]
fn a_repaired_log_leads_although_it_predates_an_unclean_election() -> Result<()> {
    let mut cluster = histories::start(&split_plan(), &[1, 2], "delete", "1")?;
    let elect = ["leader", "elect", histories::TOPIC, "--unclean", "--yes"];
    histories::put(&cluster, &[("kept", Some("1"))])?;
    cluster.stop(1)?;
    cluster.stop(2)?;
    cluster.start_node(1)?;
    succeed(&cluster, &elect)?;
    cluster.start_node(2)?;
    histories::wait_for_isr(&mut cluster, &[1, 2])?;

    cluster.stop(1)?;
    cluster.stop(2)?;
    fs::remove_file(cluster.spec(1).data_dir().join("store/db/CURRENT"))?;
    repair_and_start(&mut cluster)?;
    succeed(&cluster, &elect)?;
    histories::wait_for_keys(&mut cluster, &["kept"])
}
