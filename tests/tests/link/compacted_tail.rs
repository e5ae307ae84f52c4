//! A source that has compacted the copy's last batch, so that only the keys can show whether it was restored.

use kafka_protocol::protocol::Request;
use millrace_tests::harness::Dir;
use millrace_wire::extensions::AlterLinksRequest;
use rdkafka::producer::BaseRecord;

use super::fixture::{holds, names, restore_disk, save_disk, wait_for_finding, wait_for_offset};
use super::*;
use crate::link_kafka::writer::Writer;

const MOVE: &str = "link move-group old billing --max-wait 1";

/// A copy of the keys 0 and 1, and the offset 1 of `billing`.
struct Table {
    pair: Pair,
    link: Link,
}

impl Table {
    fn copied_to(target: Cluster) -> Result<Table> {
        let mut source = Cluster::start(&nodes(1))?;
        let eager = [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
        source.create_topic("table", 1, 1, &eager)?;
        Writer::with(&source, &[])?.write("table", 0, 0..2)?;
        commit(&source, "billing", "table", 1)?;

        let pair = Pair { source, target };
        let link = pair.link(&[])?;
        wait_for_offset(&pair.target, "billing", "table", 1)?;
        Ok(Table { pair, link })
    }

    /// Writes a batch for each key, and waits until compaction has left `remaining` records.
    fn write(&self, keys: &[i64], remaining: usize) -> Result<()> {
        let source = &self.pair.source;
        let writer = Writer::with(source, &[])?;
        for key in keys {
            writer.write("table", 0, *key..key + 1)?;
        }
        until("the compaction", || Ok(read(source, "table", Isolation::Committed)?.len() == remaining))
    }

    fn delete(&self, key: &str) -> Result<()> {
        let writer = Writer::with(&self.pair.source, &[])?;
        writer.send(BaseRecord::to("table").key(key))?;
        writer.flush()
    }

    fn resume(&self) -> Result<()> {
        self.link.run(&["resume"])?;
        self.pair.wait_for_bounds("table")?;
        wait_for_finding(&self.link, "warning", "table")
    }

    /// Leaves the keys 0, 1 and 2 at the offsets 2 to 4.
    fn compact_tail(&mut self) -> Result<()> {
        self.link.run(&["pause"])?;
        // The restart ends the fetch that is waiting at the source.
        self.pair.source.restart(1)?;
        self.write(&[0, 1, 2], 3)?;
        self.resume()
    }

    /// Copies the keys 3 and 4, which the saved disk lacks. `records` is their number before that.
    fn advance_past_backup(&mut self, records: usize) -> Result<Dir> {
        let saved = save_disk(&mut self.pair.source)?;
        self.write(&[3, 4], records + 2)?;
        self.pair.wait_for_bounds("table")?;
        Ok(saved)
    }

    /// The copy lacks the key 10 afterwards.
    fn restore(&mut self, saved: &Dir, records: usize) -> Result<()> {
        self.link.run(&["pause"])?;
        restore_disk(&mut self.pair.source, saved)?;
        self.write(&[10, 11, 11, 12], records + 3)?;
        self.resume()
    }

    fn assert_offset_stays(&self) -> Result<()> {
        holds("the offset", || Ok(committed(&self.pair.target, "billing", "table")? == Some(1)))?;
        names(&self.pair.target, MOVE, 1, "millrace link verify old")
    }
}

#[test]
fn offsets_continue_once_the_keys_are_equal() -> Result<()> {
    let mut table = Table::copied_to(Cluster::start(&nodes(1))?)?;
    table.compact_tail()?;
    commit(&table.pair.source, "billing", "table", 4)?;
    table.assert_offset_stays()?;

    table.link.run(&["verify"])?;
    wait_for_offset(&table.pair.target, "billing", "table", 4)?;
    run(&table.pair.target, "link move-group old billing").map(drop)
}

#[test]
fn a_restored_source_gets_no_offset_copied_and_no_promotion() -> Result<()> {
    let mut table = Table::copied_to(Cluster::start(&nodes(1))?)?;
    let saved = table.advance_past_backup(2)?;
    table.restore(&saved, 2)?;
    commit(&table.pair.source, "billing", "table", 5)?;

    names(&table.pair.target, "link verify old", 6, "the records differ")?;
    table.assert_offset_stays()?;
    names(&table.pair.target, "link promote old --yes", 1, "table-0 differs")
}

#[test]
fn keys_that_were_equal_before_a_restore_allow_no_promotion() -> Result<()> {
    let (target, proxy) = fixture::behind_proxy()?;
    let mut table = Table::copied_to(target)?;
    table.compact_tail()?;
    let saved = table.advance_past_backup(3)?;

    let confirmations = proxy.hold_key(AlterLinksRequest::KEY, 0);
    let verify = spawn(&table.pair.target, "link verify old")?;
    let confirmation = confirmations.recv_timeout(TIMEOUT)?;
    table.restore(&saved, 3)?;
    confirmation.resume()?;

    let output = verify.wait_with_output()?;
    assert!(output.status.success(), "{}", printed(&output));
    names(&table.pair.target, "link promote old --yes", 1, "table-0 differs")
}

#[test]
fn a_tombstone_that_only_the_copy_has_allows_no_promotion() -> Result<()> {
    // Both sides keep the value.
    let mut table = Table::copied_to(Cluster::start(&nodes(1))?)?;
    table.link.run(&["alter", "-c", "topic.config.min.compaction.lag.ms=3600000"])?;
    let saved = save_disk(&mut table.pair.source)?;
    table.delete("0")?;
    table.pair.wait_for_bounds("table")?;

    table.link.run(&["pause"])?;
    restore_disk(&mut table.pair.source, &saved)?;
    table.write(&[11, 11, 12], 4)?;
    table.resume()?;

    names(&table.pair.target, "link verify old", 6, "offset 2: the source lacks the record")?;
    names(&table.pair.target, "link promote old --yes", 1, "table-0 differs")
}
