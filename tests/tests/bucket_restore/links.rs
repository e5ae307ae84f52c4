//! A restored cluster's link copies again what the bucket did not have.

use anyhow::Result;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;

use super::{Bucket, EARLIEST, EARLIEST_LOCAL, LATEST, append, destroy, offset, succeed, wait_for_offset};

const TOPICS: [&str; 2] = ["tiered", "local"];

#[test]
fn copies_continue_without_a_gap() -> Result<()> {
    let mut source = Cluster::start(&Plan::combined(Peer::Millrace, 1))?;
    for topic in TOPICS {
        source.create_topic(topic, 1, 1, &[])?;
        append(&mut source, topic)?;
    }

    let bucket = Bucket::new()?;
    let mut old = bucket.start(&bucket.plan(1))?;
    succeed(&old, &["link", "create", "old", "--source", &source.bootstrap()])?;
    for topic in TOPICS {
        wait_for_offset(&mut old, topic, LATEST, 1)?;
    }
    succeed(&old, &["topic", "alter", "tiered", "-c", "remote.storage.enable=true", "-c", "local.retention.ms=0"])?;
    wait_for_offset(&mut old, "tiered", EARLIEST_LOCAL, 1)?;
    bucket.wait_for_whole_snapshot(&mut old)?;
    destroy(&mut old)?;

    for topic in TOPICS {
        append(&mut source, topic)?;
    }
    let (mut new, _) = bucket.restore(&bucket.plan(1), &[])?;
    succeed(&new, &["link", "promote", "old", "--yes"])?;
    succeed(&new, &["link", "verify", "old"])?;

    for topic in TOPICS {
        assert_eq!(offset(&mut new, topic, EARLIEST)?, 0, "{topic}");
        assert_eq!(append(&mut new, topic)?, 2, "{topic}");
    }
    Ok(())
}
