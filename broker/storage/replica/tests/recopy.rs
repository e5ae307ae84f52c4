//! A follower copies its log again, and keeps the old one until the copy is complete.

use std::sync::Arc;

use millrace_log::RemoteState;
use millrace_metadata::tiering::{Location, RemoteHead};
use millrace_replica::Rebuild;

use crate::cluster::Cluster;

/// Broker 3 has left the ISR and copied the first of 20 batches again. Returns the id of its old log.
fn copying() -> (Cluster, u64) {
    let mut cluster = Cluster::new(3, 2);
    for value in 0..20 {
        cluster.append(1, value, -1).unwrap();
    }
    cluster.run();
    cluster.elect(&[3]);
    cluster.apply_all();

    let old = log_id(&cluster);
    cluster.node(3).manager.fetchers().recopy(&cluster.p(3), old);
    for _ in 0..3 {
        cluster.fetch(3, true);
    }
    assert_eq!(stored_logs(&cluster), 2);
    (cluster, old)
}

fn log_id(cluster: &Cluster) -> u64 {
    cluster.p(3).log().location().plog.id()
}

fn stored_logs(cluster: &Cluster) -> usize {
    cluster.commit(3);
    cluster.node(3).manager.dirs()[0].store().unwrap().plogs().unwrap().len()
}

#[test]
fn the_copy_replaces_the_log_before_the_replica_rejoins_the_isr() {
    let (mut cluster, old) = copying();
    for value in 20..40 {
        cluster.append(1, value, -1).unwrap();
        cluster.commit(1);
        cluster.fetch(3, true);
        cluster.commit(3);
        cluster.isr_round(1);
        assert!(log_id(&cluster) != old || !cluster.state().isr.contains(&3));
    }
    cluster.run();
    assert!(cluster.state().isr.contains(&3));

    cluster.restart(3);
    assert_ne!(log_id(&cluster), old);
    assert_eq!(stored_logs(&cluster), 1);
    assert_eq!(cluster.contents(3), cluster.contents(1));
}

#[test]
fn a_crash_or_a_leader_change_deletes_the_copy_and_keeps_the_old_log() {
    for victim in [3, 1] {
        let (mut cluster, old) = copying();
        cluster.kill(victim);
        cluster.restart(victim);
        cluster.apply_all();

        assert_eq!(log_id(&cluster), old);
        assert_eq!(stored_logs(&cluster), 1);
        assert_eq!(cluster.contents(3), cluster.contents(2));
    }
}

#[test]
fn a_copy_that_retention_overtakes_starts_again() {
    for log_start in [15, 20] {
        let (mut cluster, old) = copying();
        cluster.p(1).log().set_log_start(log_start).unwrap();
        cluster.run();

        assert_ne!(log_id(&cluster), old);
        assert_eq!(cluster.p(3).log_start_offset(), log_start);
        assert_eq!(cluster.contents(3), cluster.contents(1));
        assert!(cluster.state().isr.contains(&3));
    }
}

/// The rebuild has checked that the bucket has the skipped records. By a later epoch, it may have lost them.
#[test]
fn a_copy_skips_the_uploaded_records_only_in_the_epoch_of_its_rebuild() {
    for (leaving, local_start) in [(&[3][..], 10), (&[3, 1], 0)] {
        let mut cluster = Cluster::new(3, 1);
        for value in 0..20 {
            cluster.append(1, value, -1).unwrap();
        }
        cluster.run();

        let partition = cluster.p(3);
        let root = Some(Location::default());
        let head = Arc::new(RemoteHead { end: 10, last_epoch: 0, root, ..RemoteHead::empty(1, 0, 0) });
        let rebuild = Rebuild { leader_epoch: partition.leader_epoch(), partition, is_leader: false, head };
        let mut state = RemoteState::default();
        state.epochs.assign(0, 0);
        cluster.node(3).manager.follow_from(&rebuild, state).unwrap();

        cluster.elect(leaving);
        cluster.apply_all();
        cluster.p(3).log().set_remote_head(Some(rebuild.head));

        let old = log_id(&cluster);
        cluster.node(3).manager.fetchers().recopy(&cluster.p(3), old);
        cluster.run();

        assert_ne!(log_id(&cluster), old);
        assert_eq!((cluster.p(3).local_start_offset(), cluster.p(3).log_end_offset()), (local_start, 20));
    }
}
