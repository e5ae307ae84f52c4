//! A fetch from a host that has lost power ends only with a timeout. The source can return with other records before that.

use anyhow::Result;
use kafka_protocol::messages::ApiKey;
use millrace_tests::harness::Dir;

use super::*;
use crate::holding_proxy::Held;
use crate::link_kafka::clusters::copy_dir;
use crate::link_kafka::reader::numbers;
use crate::link_kafka::writer::Writer;

/// The copy has the records 0 to 19, and the offset 4 of `billing`. The source has returned to its first ten records
/// without a higher leader epoch, and has ten others after them.
fn restored_unnoticed() -> Result<(Pair, Link, Held)> {
    let (mut source, proxy) = fixture::behind_proxy()?;
    source.create_topic("orders", 1, 1, &[])?;
    Writer::idempotent(&source)?.write("orders", 0, 0..10)?;
    commit(&source, "billing", "orders", 4)?;

    // A directory that is moved back looks like a restart.
    let dir = Dir::temp()?;
    let saved = dir.path().join("data");
    let data = source.spec(1).data_dir();
    source.stop(1)?;
    std::fs::rename(&data, &saved)?;
    copy_dir(&saved, &data)?;
    source.start_node(1)?;
    Writer::idempotent(&source)?.write("orders", 0, 10..20)?;

    let mut pair = Pair { source, target: Cluster::start(&nodes(1))? };
    let link = pair.link(&[])?;
    pair.wait_for_bounds("orders")?;
    fixture::wait_for_offset(&pair.target, "billing", "orders", 4)?;

    let fetch = proxy.hold(ApiKey::Fetch, 0).recv_timeout(TIMEOUT)?;
    pair.source.kill9(1)?;
    std::fs::remove_dir_all(&data)?;
    std::fs::rename(&saved, &data)?;
    pair.source.start_node(1)?;
    Writer::idempotent(&pair.source)?.write("orders", 0, 500..510)?;
    Ok((pair, link, fetch))
}

fn assert_fails_after(fetch: Held, pair: &Pair, link: &Link) -> Result<()> {
    fetch.disconnect_sender()?;
    link.wait_for_topic("orders", "failed")?;

    assert_eq!(numbers(&read(&pair.target, "orders", Isolation::Committed)?), Vec::from_iter(0..20));
    assert_eq!(committed(&pair.target, "billing", "orders")?, Some(4));
    Ok(())
}

#[test]
fn the_copy_takes_no_offsets_and_no_group_moves() -> Result<()> {
    let (pair, link, fetch) = restored_unnoticed()?;
    commit(&pair.source, "billing", "orders", 17)?;

    // Each status waits for a round.
    link.status()?;
    link.status()?;
    assert_eq!(committed(&pair.target, "billing", "orders")?, Some(4));

    fails(&pair.target, "link move-group old billing --max-wait 1", 1)?;
    assert_fails_after(fetch, &pair, &link)
}

#[test]
fn equal_end_offsets_do_not_allow_a_promotion() -> Result<()> {
    let (pair, link, fetch) = restored_unnoticed()?;

    fails(&pair.target, "link promote old --yes --max-wait 8", 1)?;
    assert_fails_after(fetch, &pair, &link)
}
