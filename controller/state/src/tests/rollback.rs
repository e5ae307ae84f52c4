//! Producer ids and leader epochs after a rollback.

use millrace_metadata::limits::PRODUCER_ID_BLOCK;
use millrace_metadata::link::PRODUCER_ID_SHIFT;
use millrace_metadata::{Command, Reply};

use super::Cluster;
use crate::Rollback;
use crate::rollback::lowest_producer_id;

const MINUTE_MS: i64 = 60_000;
const YEAR_MS: i64 = 365 * 24 * 60 * MINUTE_MS;
const NOW_MS: i64 = 1_800_000_000_000;

fn allocate(cluster: &mut Cluster) -> i64 {
    match cluster.run(&Command::AllocateProducerIds { broker: 1, broker_epoch: cluster.epoch(1) }) {
        Reply::AllocateProducerIds(Ok(block)) => block.first,
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_restore_of_one_backup_gets_its_own_identifiers_whatever_the_clock_says() {
    for (backup_ms, restore_ms) in [
        (NOW_MS, NOW_MS + YEAR_MS),
        (NOW_MS, NOW_MS + MINUTE_MS),
        (NOW_MS, 0),
        (NOW_MS + 20 * YEAR_MS, NOW_MS),
        (NOW_MS + 500 * YEAR_MS, NOW_MS + 501 * YEAR_MS),
    ] {
        let mut cluster = Cluster::of(1);
        cluster.assigned("a", &[1]);
        cluster.wall_ms = backup_ms;
        // The backup is of a cluster that has been restored before.
        cluster.image = Rollback::new("cluster", backup_ms).image(&cluster.image);
        allocate(&mut cluster);
        let backup = cluster.image.clone();

        let mut issued = vec![(cluster.partition("a").leader_epoch, allocate(&mut cluster))];
        for round in 0..3 {
            cluster.wall_ms = restore_ms + round * MINUTE_MS;
            cluster.image = Rollback::new("cluster", cluster.wall_ms).image(&backup);
            let epoch = cluster.partition("a").leader_epoch;
            let id = allocate(&mut cluster);

            let is_apart = |(other_epoch, other_id): &(i32, i64)| {
                epoch.abs_diff(*other_epoch) >= 100 && (id - other_id).abs() >= 1000 * PRODUCER_ID_BLOCK
            };
            assert!(epoch > issued[0].0 && issued.iter().all(is_apart), "{restore_ms}: {epoch}, {id} after {issued:?}");
            issued.push((epoch, id));
        }
    }
}

#[test]
fn any_sequence_of_rollbacks_raises_the_epoch_and_shows_in_the_metadata() {
    for pause_ms in [1_000, 4_000, MINUTE_MS, 80 * MINUTE_MS, 200 * MINUTE_MS] {
        // Each digit chooses the state that is restored, of the first and those that the earlier digits have made.
        for choices in [[0, 1, 0, 0], [0, 1, 2, 0], [0, 1, 1, 2], [0, 0, 2, 1], [0, 1, 2, 3]] {
            let mut cluster = Cluster::of(1);
            cluster.assigned("a", &[1]);
            let mut backups = vec![cluster.image.clone()];
            let mut wall_ms = NOW_MS;

            for choice in choices {
                let abandoned = cluster.partition("a").leader_epoch;
                let rollback = Rollback::new("cluster", wall_ms);
                let backup = &backups[choice];
                let delay = rollback.delay(&rollback.records(backup, backup.topic("a").unwrap()));
                cluster.image = rollback.image(backup);

                assert!(cluster.partition("a").history_start() > abandoned, "{pause_ms} {choices:?}");
                assert!(delay.as_secs() <= if pause_ms < MINUTE_MS { 10 } else { 0 });
                backups.push(cluster.image.clone());
                wall_ms += pause_ms + delay.as_millis() as i64;
            }
        }
    }
}

#[test]
fn a_skip_is_no_unclean_election_and_hides_none() {
    let mut cluster = Cluster::of(2);
    cluster.assigned("a", &[1, 2]);
    let records = Rollback::new("cluster", NOW_MS).records(&cluster.image, cluster.image.topic("a").unwrap());
    cluster.commit_records(records);
    cluster.fence(1);
    assert!(cluster.partition("a").leader_epoch > 60_000_000);
    assert_eq!(cluster.partition("a").unclean_epoch(), 0);

    let mut unclean = cluster.partition("a").clone();
    let elected = unclean.leader_epoch;
    unclean.set_unclean_epoch(elected);
    unclean.skip_to_epoch(elected + 1_000_000);
    assert_eq!(unclean.unclean_epoch(), elected);
}

#[test]
fn clusters_issue_producer_ids_apart_from_each_other_and_from_kafka() {
    let [first, second] = ["cluster-1", "cluster-2"].map(|id| lowest_producer_id(id, NOW_MS));
    assert!(first.abs_diff(second) > 1 << 32);

    for wall_ms in [i64::MIN, 0, NOW_MS, i64::MAX] {
        assert!((1 << 32..PRODUCER_ID_SHIFT - (1 << 40)).contains(&lowest_producer_id("cluster", wall_ms)));
    }
}

#[test]
fn a_topic_that_is_created_again_repeats_no_epoch() {
    let mut cluster = Cluster::of(1);
    cluster.wall_ms = NOW_MS;
    cluster.assigned("early", &[1]);
    let backup = cluster.image.clone();
    cluster.assigned("late", &[1]);
    assert_eq!(cluster.partition("late").leader_epoch, 0);

    cluster.image = Rollback::new("cluster", NOW_MS).image(&backup);
    cluster.assigned("late", &[1]);
    assert_eq!(cluster.partition("late").leader_epoch, cluster.partition("early").leader_epoch);
}
