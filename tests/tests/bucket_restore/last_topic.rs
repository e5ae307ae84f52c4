//! Internal topics are in the bucket only as long as a topic is tiered.

use std::fs;

use anyhow::Result;

use super::{Bucket, TIERED, TIMEOUT, append, destroy, run, succeed};

const TOPIC: &str = "orders";

#[test]
fn turning_tiering_off_before_the_download_reuses_no_offset() -> Result<()> {
    let bucket = Bucket::new()?;
    let plan = bucket.plan(1);
    let mut old = bucket.start(&plan)?;
    for topic in [TOPIC, "other"] {
        old.create_topic(topic, 1, 1, &[TIERED])?;
        append(&mut old, topic)?;
    }
    bucket.wait_for_whole_snapshot(&mut old)?;
    destroy(&mut old)?;

    let mut new = plan.prepare()?;
    let (code, out, err) = bucket.try_restore(new.spec(1).data_dir(), &["--yes"])?;
    assert_eq!(code, 0, "{out}{err}");
    fs::rename(bucket.path().join("data"), bucket.scratch("unavailable"))?;
    new.start_node(1)?;

    let disable = ["-c", "remote.log.delete.on.disable=true", "-c", "remote.storage.enable=false"];
    succeed(&new, &[&["topic", "alter", TOPIC, "--yes"][..], &disable].concat())?;
    assert_eq!(append(&mut new, TOPIC)?, 1);
    Ok(())
}

#[test]
fn the_last_tiered_topic_stays_until_the_restored_offsets_are_downloaded() -> Result<()> {
    for flags in [&[][..], &["--read-only"]] {
        let bucket = Bucket::new()?;
        let plan = bucket.plan(1);
        let mut old = bucket.start(&plan)?;
        old.create_topic(TOPIC, 1, 1, &[TIERED])?;
        append(&mut old, TOPIC)?;
        old.wait("the commit", TIMEOUT, |old| {
            let mut conn = old.connect(1)?;
            Ok((conn.coordinator("billing").is_ok() && conn.commit("billing", TOPIC, 1)? == 0).then_some(()))
        })?;
        bucket.wait_for_whole_snapshot(&mut old)?;
        destroy(&mut old)?;

        let mut new = plan.prepare()?;
        let (code, out, err) = bucket.try_restore(new.spec(1).data_dir(), &[flags, &["--yes"]].concat())?;
        assert_eq!(code, 0, "{out}{err}");
        fs::rename(bucket.path().join("data"), bucket.scratch("unavailable"))?;
        new.start_node(1)?;

        let disable = ["-c", "remote.log.delete.on.disable=true", "-c", "remote.storage.enable=false"];
        for command in [vec!["topic", "delete", TOPIC], [&["topic", "alter", TOPIC][..], &disable].concat()] {
            let (code, out, err) = run(&[&["-b", &new.bootstrap()][..], &command, &["--yes"]].concat())?;
            assert!(code == 1 && err.contains("only copy of __consumer_offsets-"), "{command:?}: {code} {out}{err}");
        }

        for generation in fs::read_dir(bucket.scratch("unavailable"))? {
            let generation = generation?;
            fs::create_dir_all(bucket.path().join("data"))?;
            fs::rename(generation.path(), bucket.path().join("data").join(generation.file_name()))?;
        }
        let alter = [&["topic", "alter", TOPIC, "--yes"][..], &disable].concat();
        new.wait("the download", TIMEOUT, |new| Ok(succeed(new, &alter).ok()))?;
        new.wait("the offset", TIMEOUT, |new| {
            Ok((new.connect(1)?.committed("billing", TOPIC, 0)? == (0, 1)).then_some(()))
        })?;
    }
    Ok(())
}
