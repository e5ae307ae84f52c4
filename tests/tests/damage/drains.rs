//! The drain of a directory with damaged partitions.

use anyhow::Result;
use millrace_tests::cluster::Cluster;

use super::ledger::{Ledger, PARTITIONS, TOPIC};
use super::{TIMEOUT, data, flip, plan, scratch, succeed};

/// More than one drain moves at a time.
const DAMAGED: i32 = 21;

#[test]
fn damaged_partitions_do_not_keep_the_intact_ones_in_a_drained_directory() -> Result<()> {
    let mut cluster = Cluster::start(&plan(1)?)?;
    cluster.create_topic("t", DAMAGED + 1, 1, &[])?;
    for partition in 0..DAMAGED {
        let file = scratch(&cluster, 1, "input");
        std::fs::write(&file, value(partition) + &"x".repeat(100_000))?;
        succeed(&cluster, &["produce", "t", "-p", &partition.to_string(), &file.display().to_string()])?;
    }
    cluster.create_topic(TOPIC, PARTITIONS, 1, &[("retention.ms", "-1")])?;
    Ledger::default().write_large(&mut cluster)?;

    cluster.stop(1)?;
    let first = data(&cluster, 1);
    let tables = cluster.spec(1).data_dir().join("store/db");
    for partition in 0..DAMAGED {
        flip(&tables, "sst", value(partition).as_bytes())?;
    }
    let dirs = format!("{first},{}", scratch(&cluster, 1, "second").display());
    *cluster.spec_mut(1)? = cluster.spec(1).clone().set("log.dirs", &dirs);
    cluster.start_node(1)?;

    succeed(&cluster, &["broker", "drain", "1", "--directory", &first, "--no-wait"])?;
    let intact = format!("topic=t partition={DAMAGED} ");
    let failures = cluster.wait("an attempt at every partition", TIMEOUT, |cluster| {
        let log = cluster.log_text(1);
        let has_moved = log.lines().any(|line| line.contains("moved to another") && line.contains(&intact));
        let failures = log.matches("the move to another log directory failed").count();
        Ok((has_moved && failures >= DAMAGED as usize).then_some(failures))
    })?;

    assert!(failures < DAMAGED as usize * 2, "{failures}");
    Ok(())
}

fn value(partition: i32) -> String {
    format!("value-of-{partition:02}")
}
