//! A source that returns with other records while no fetch can show it. A fetch from a host that has lost power ends
//! only with a timeout.

use anyhow::Result;
use kafka_protocol::messages::ApiKey;
use millrace_tests::harness::Dir;

use super::*;
use crate::holding_proxy::{Held, Proxy};
use crate::link_kafka::clusters::copy_dir;
use crate::link_kafka::reader::numbers;
use crate::link_kafka::writer::Writer;

/// A copy with the records 0 to 19 and the offset 4 of `billing`, and the source's disk with the first ten records.
struct Linked {
    pair: Pair,
    link: Link,
    proxy: Proxy,
    saved: Dir,
}

impl Linked {
    fn start() -> Result<Linked> {
        let (mut source, proxy) = fixture::behind_proxy()?;
        source.create_topic("orders", 1, 1, &[])?;
        Writer::idempotent(&source)?.write("orders", 0, 0..10)?;
        commit(&source, "billing", "orders", 4)?;

        let saved = Dir::temp()?;
        let data = source.spec(1).data_dir();
        source.stop(1)?;
        std::fs::rename(&data, saved.path().join("data"))?;
        copy_dir(&saved.path().join("data"), &data)?;
        source.start_node(1)?;
        Writer::idempotent(&source)?.write("orders", 0, 10..20)?;

        let pair = Pair { source, target: Cluster::start(&nodes(1))? };
        let link = pair.link(&[])?;
        pair.wait_for_bounds("orders")?;
        fixture::wait_for_offset(&pair.target, "billing", "orders", 4)?;
        Ok(Linked { pair, link, proxy, saved })
    }

    fn hold_fetch(&self) -> Result<Held> {
        Ok(self.proxy.hold(ApiKey::Fetch, 0).recv_timeout(TIMEOUT)?)
    }

    /// A directory that is moved back looks like a restart, so the source gets no higher leader epoch.
    fn restore(&mut self, other_records: i64) -> Result<()> {
        let source = &mut self.pair.source;
        let data = source.spec(1).data_dir();
        source.kill9(1)?;
        std::fs::remove_dir_all(&data)?;
        std::fs::rename(self.saved.path().join("data"), &data)?;

        source.start_node(1)?;
        Writer::idempotent(source)?.write("orders", 0, 500..500 + other_records)
    }

    fn offset(&self) -> Result<Option<i64>> {
        committed(&self.pair.target, "billing", "orders")
    }

    fn assert_fails_unchanged(&self) -> Result<()> {
        until("the failure", || {
            assert_eq!(self.offset()?, Some(4));
            Ok(self.link.status()?["topics"][0]["state"] == "failed")
        })?;

        assert_eq!(numbers(&read(&self.pair.target, "orders", Isolation::Committed)?), Vec::from_iter(0..20));
        assert_eq!(self.offset()?, Some(4));
        Ok(())
    }
}

#[test]
fn a_hanging_fetch_lets_no_offset_pass_and_no_group_move() -> Result<()> {
    let mut linked = Linked::start()?;
    let fetch = linked.hold_fetch()?;
    linked.restore(10)?;
    commit(&linked.pair.source, "billing", "orders", 17)?;

    // Each status waits for a round.
    linked.link.status()?;
    linked.link.status()?;
    assert_eq!(linked.offset()?, Some(4));
    fixture::names(&linked.pair.target, "link move-group old billing --max-wait 1", 1, "not yet compared orders-0")?;

    fetch.disconnect_sender()?;
    linked.assert_fails_unchanged()
}

#[test]
fn a_hanging_fetch_allows_no_promotion_at_equal_end_offsets() -> Result<()> {
    let mut linked = Linked::start()?;
    let fetch = linked.hold_fetch()?;
    linked.restore(10)?;

    fails(&linked.pair.target, "link promote old --yes --max-wait 8", 1)?;

    fetch.disconnect_sender()?;
    linked.assert_fails_unchanged()
}

#[test]
fn a_promotion_begins_only_after_the_comparison() -> Result<()> {
    let linked = Linked::start()?;
    linked.link.run(&["pause"])?;
    linked.link.status()?;

    let fetches = linked.proxy.hold(ApiKey::Fetch, 0);
    linked.link.run(&["resume"])?;
    let fetch = fetches.recv_timeout(TIMEOUT)?;

    let error = fails(&linked.pair.target, "link promote old --yes --max-wait 5", 1)?;
    assert!(error.contains("the comparison of the last batches of orders"), "{error}");
    assert_eq!(linked.link.status()?["topics"][0]["state"], "copying");

    fetch.resume()?;
    linked.link.promote()
}

/// A member of the group `trial` keeps the promotion waiting.
fn restore_during_promotion(other_records: i64) -> Result<()> {
    let mut linked = Linked::start()?;
    let _member = fixture::member(&linked.pair.target, "trial", "orders")?;
    commit(&linked.pair.source, "trial", "orders", 5)?;
    fixture::begin_promotion(&linked.pair.target, &linked.link)?;

    linked.pair.target.pause(1)?;
    linked.restore(other_records)?;
    commit(&linked.pair.source, "billing", "orders", 17)?;
    linked.pair.target.resume(1)?;

    linked.assert_fails_unchanged()
}

#[test]
fn a_promotion_notices_a_shorter_history() -> Result<()> {
    restore_during_promotion(7)
}

#[test]
fn a_promotion_notices_another_history_of_the_same_length() -> Result<()> {
    restore_during_promotion(10)
}
