//! Leaders and followers: the high watermark, the ISR and truncation.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::*;
use futures::FutureExt;
use millrace_log::Origin;
use millrace_metadata::Record;
use millrace_metadata::features::{LINKS, MILLRACE_VERSION};
use millrace_metadata::record::PartitionDelta;
use millrace_replica::{
    AppendCx, ChangeFeed, CommitError, FetchData, FetchSpec, Partition, ReadError, Reader, Subscriber,
};
use millrace_store::LogStore;

fn consumer(reader: Reader<'_>, offset: i64) -> FetchSpec<'_> {
    FetchSpec { reader, ..crate::common::spec(offset) }
}

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test]
async fn the_high_watermark_waits_for_durability_on_the_whole_isr() {
    let mut c = Cluster::new(3, 2);
    let last = c.append(1, 1000, -1).unwrap();
    let mut acked = std::pin::pin!(c.p(1).committed(last, TIMEOUT));
    c.commit(1);
    c.fetch(2, true);
    c.fetch(3, true);
    assert_eq!((c.p(2).log_end_offset(), c.p(2).durable_end_offset()), (1, 0));
    // A follower does not fetch again, which would confirm the records, before they are durable.
    c.fetch(2, true);
    assert_eq!(c.p(1).high_watermark(), 0);
    c.commit(2);
    c.fetch(2, true);
    assert_eq!(c.p(1).high_watermark(), 0, "broker 3 is in sync as well");
    assert!(acked.as_mut().now_or_never().is_none());
    c.commit(3);
    c.fetch(3, true);
    assert_eq!(c.p(1).high_watermark(), 1);
    acked.await.unwrap();
    c.fetch(2, true);
    assert_eq!(c.p(2).high_watermark(), 1);
    assert!(matches!(c.p(2).read_blocking(consumer(Reader::Consumer, 0)), Err(ReadError::NotLeader)));
    assert_eq!(c.p(2).read_blocking(consumer(Reader::ConsumerAnywhere, 0)).unwrap().batches.len(), 1);
}

#[tokio::test]
async fn only_the_leader_reports_out_of_range_or_divergence_to_consumers() {
    let mut c = Cluster::new(2, 1);
    for value in 1000..1003 {
        c.append(1, value, -1).unwrap();
    }
    c.settle();
    assert_eq!(c.p(1).trim(1).await.unwrap(), 1);
    c.settle();
    let at =
        |offset, last_fetched_epoch| FetchSpec { last_fetched_epoch, ..consumer(Reader::ConsumerAnywhere, offset) };
    assert!(c.p(2).read_blocking(at(1, 0)).unwrap().bytes > 0);
    for spec in [at(4, -1), at(0, -1), at(4, 0), at(3, 1)] {
        let leader = c.p(1).read_blocking(spec);
        let rejected =
            leader.as_ref().map_or_else(|e| matches!(e, ReadError::OutOfRange { .. }), |d| d.diverging.is_some());
        assert!(rejected, "{spec:?}: {leader:?}");
        assert!(matches!(c.p(2).read_blocking(spec), Err(ReadError::NotLeader)), "{spec:?}");
        assert!(matches!(c.p(2).read(spec).await, Err(ReadError::NotLeader)), "{spec:?}");
    }
}

#[tokio::test]
async fn the_leaders_own_log_must_be_durable_too() {
    let mut c = Cluster::new(2, 1);
    c.append(1, 1000, -1).unwrap();
    c.fetch(2, true);
    c.commit(2);
    c.fetch(2, true);
    assert_eq!(c.p(1).high_watermark(), 0);
    c.commit(1);
    assert_eq!(c.p(1).high_watermark(), 1);
}

#[tokio::test]
async fn a_lagging_follower_leaves_and_rejoins_the_isr() {
    let mut c = Cluster::new(3, 2);
    let last = c.append(1, 1000, -1).unwrap();
    c.commit(1);
    c.fetch(2, true);
    c.commit(2);
    c.now_ms += LONG_MS;
    c.fetch(2, true);
    c.node(1).manager.tick(c.now_ms);
    assert_eq!(c.p(1).high_watermark(), 0);
    c.isr_round(1);
    assert_eq!(&c.state().isr[..], &[1, 2]);
    assert_eq!(c.p(1).high_watermark(), 0, "the change takes effect with the image");
    c.apply_all();
    assert_eq!(c.p(1).high_watermark(), last + 1);
    // Broker 3 catches up. The high watermark waits for it as soon as the expansion is proposed.
    c.fetch(3, true);
    c.commit(3);
    c.fetch(3, true);
    c.append(1, 1001, -1).unwrap();
    c.commit(1);
    c.fetch(2, true);
    c.commit(2);
    c.fetch(2, true);
    assert_eq!(c.p(1).high_watermark(), last + 1);
    c.isr_round(1);
    c.apply_all();
    assert_eq!(c.state().isr.len(), 3);
    c.fetch(3, true);
    c.commit(3);
    c.fetch(3, true);
    assert_eq!(c.p(1).high_watermark(), last + 2);
}

/// Appends a value and makes it durable on brokers 1 and 2. Returns the new log end offset.
fn append_on_two(c: &mut Cluster, value: i64) -> i64 {
    let end = c.append(1, value, -1).unwrap() + 1;
    c.commit(1);
    c.fetch(2, true);
    c.commit(2);
    c.fetch(2, true);
    end
}

#[tokio::test]
async fn the_high_watermark_waits_for_a_returning_follower_only_once_it_is_close() {
    let mut c = Cluster::new(3, 2);
    c.append(1, 1000, -1).unwrap();
    c.settle();
    c.change(PartitionDelta { isr: Some(vec![1, 2].into()), ..PartitionDelta::default() });
    c.apply_all();
    for value in 1001..1006 {
        append_on_two(&mut c, value);
    }
    // Broker 3 has just left the ISR and lacks most of the log.
    c.fetch(3, true);
    let end = append_on_two(&mut c, 1006);
    assert_eq!(c.p(1).high_watermark(), end);
    // Catching up takes several fetches. Once it fetches at the log end offset, the high watermark waits for it.
    while c.p(3).log_end_offset() < end {
        c.commit(3);
        c.fetch(3, true);
    }
    c.commit(3);
    c.fetch(3, true);
    append_on_two(&mut c, 1007);
    assert_eq!(c.p(1).high_watermark(), end);
    c.commit(3);
    c.fetch(3, true);
    c.settle();
    assert_eq!((c.state().isr.len(), c.p(1).high_watermark()), (3, end + 1));
}

/// As in a controlled shutdown, broker 3 leaves the ISR while its last fetch is still caught up. Then it falls behind.
fn fenced_follower_falls_behind() -> Cluster {
    let mut c = Cluster::new(3, 2);
    c.append(1, 1000, -1).unwrap();
    c.settle();
    c.fence(3, true);
    c.change(PartitionDelta { isr: Some(vec![1, 2].into()), ..PartitionDelta::default() });
    c.apply_all();
    c.fetch(3, true);
    for value in 1001..1006 {
        append_on_two(&mut c, value);
    }
    c
}

#[tokio::test]
async fn a_restarted_follower_does_not_stall_the_high_watermark() {
    let mut c = fenced_follower_falls_behind();
    c.restart(3);
    c.apply(1);
    c.fetch(3, true);
    let end = append_on_two(&mut c, 1006);
    assert_eq!(c.p(1).high_watermark(), end);
    c.settle();
    assert_eq!(c.state().isr.len(), 3);
}

#[tokio::test]
async fn an_unfenced_lagging_follower_does_not_stall_the_high_watermark() {
    let mut c = fenced_follower_falls_behind();
    // Still the same process, well within replica.lag.time.max.ms.
    c.now_ms += LONG_MS / 4;
    c.fence(3, false);
    c.apply_all();
    c.fetch(3, true);
    let end = append_on_two(&mut c, 1006);
    assert_eq!(c.p(1).high_watermark(), end);
    c.settle();
    assert_eq!(c.state().isr.len(), 3);
}

#[tokio::test]
async fn an_isr_change_stays_pending_after_an_unknown_outcome_but_not_after_a_rejection() {
    let mut c = Cluster::new(2, 1);
    c.append(1, 1000, -1).unwrap();
    c.commit(1);
    c.now_ms += LONG_MS;
    c.node(1).manager.tick(c.now_ms);
    let manager = c.node(1).manager.clone();
    let sent = manager.isr_changes(c.now_ms);
    assert_eq!(sent.len(), 1);
    assert_eq!(sent[0].isr, vec![(1, 1)]);
    assert!(manager.isr_changes(c.now_ms).is_empty(), "one in flight");
    manager.handle_isr_response(sent.clone(), None);
    assert_eq!(manager.isr_changes(c.now_ms), sent, "retried");
    assert_eq!(c.p(1).high_watermark(), 0);
    let rejected = vec![(KEY, Err(millrace_metadata::ErrorCode::IneligibleReplica.into()))];
    manager.handle_isr_response(sent, Some(rejected));
    assert!(manager.isr_changes(c.now_ms).is_empty());
    manager.tick(c.now_ms);
    assert_eq!(manager.isr_changes(c.now_ms).len(), 1);
}

/// The controller rejects a replica that it has just fenced, but would accept it a moment later.
#[tokio::test]
async fn a_delayed_isr_expansion_limits_the_high_watermark_after_its_retry_is_rejected() {
    let mut c = Cluster::new(3, 2);
    c.append(1, 1000, -1).unwrap();
    c.settle();
    c.change(PartitionDelta { isr: Some(vec![1, 2].into()), ..PartitionDelta::default() });
    c.apply_all();
    c.fetch(3, true);
    let manager = c.node(1).manager.clone();
    let late = manager.isr_changes(c.now_ms);
    assert_eq!(late[0].isr.len(), 3);
    assert!(manager.handle_isr_response(late.clone(), None));
    let retry = manager.isr_changes(c.now_ms);
    assert_eq!(retry, late);
    let rejected = vec![(KEY, Err(millrace_metadata::ErrorCode::IneligibleReplica.into()))];
    assert!(manager.handle_isr_response(retry, Some(rejected)));
    let end = append_on_two(&mut c, 1001);
    assert_eq!(c.p(1).high_watermark(), end - 1, "broker 3 may still join the ISR");
    // Once the leader has fenced its earlier proposal, it continues without broker 3.
    c.isr_round(1);
    assert!(late[0].partition_epoch < c.state().partition_epoch);
    c.apply_all();
    assert_eq!((&c.state().isr[..], c.p(1).high_watermark()), (&[1, 2][..], end));
    c.settle();
    assert_eq!(c.state().isr.len(), 3);
}

#[tokio::test]
async fn acks_all_requires_min_insync_replicas() {
    let mut c = Cluster::new(2, 2);
    let waiting = c.produce(1, 1000, -1).unwrap().ack;
    c.commit(1);
    c.change(PartitionDelta { isr: Some(vec![1].into()), ..PartitionDelta::default() });
    c.apply_all();
    assert_eq!(c.p(1).high_watermark(), 0, "KIP-966");
    assert!(c.append(1, 1001, -1).is_none());
    c.append(1, 1001, 1).unwrap();
    c.commit(1);
    c.settle();
    waiting.within(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn a_former_leader_truncates_its_diverging_suffix() {
    let mut c = Cluster::new(3, 2);
    c.append(1, 1000, -1).unwrap();
    c.settle();
    let lost = c.append(1, 1001, -1).unwrap();
    c.commit(1);
    let waiting = c.p(1).committed(lost, TIMEOUT);
    // The controller elects broker 2; broker 1 learns of it later.
    c.change(PartitionDelta { leader: Some(2), ..PartitionDelta::default() });
    c.apply(2);
    c.apply(3);
    c.append(2, 2000, -1).unwrap();
    c.append(2, 2001, -1).unwrap();
    c.commit(2);
    c.fetch(3, true);
    c.commit(3);
    c.fetch(3, true);
    assert_eq!(c.p(2).high_watermark(), 1);
    c.apply(1);
    assert_eq!(waiting.await, Err(CommitError::NotLeader));
    c.settle();
    let values: Vec<i64> = c.contents(1).iter().map(|entry| entry.1).collect();
    assert_eq!(values, vec![1000, 2000, 2001]);
    assert_eq!((c.contents(1), c.contents(3)), (c.contents(2), c.contents(2)));
    assert_eq!(c.p(1).high_watermark(), 3);
}

/// A produce response may wait for another partition while this one changes leader.
#[tokio::test]
async fn a_truncated_batch_is_not_acknowledged_when_its_offset_is_reused() {
    let mut c = Cluster::new(3, 2);
    c.append(1, 1000, -1).unwrap();
    c.settle();
    let lost = c.produce(1, 1001, -1).unwrap();
    c.commit(1);
    for leader in [2, 1] {
        c.change(PartitionDelta { leader: Some(leader), ..PartitionDelta::default() });
        c.apply_all();
        c.append(leader, 2000, -1).unwrap();
        c.settle();
        assert!(c.p(1).high_watermark() > lost.appended.last_offset);
        assert_eq!(lost.ack.within(TIMEOUT).await, Err(CommitError::NotLeader));
    }
    let values: Vec<i64> = c.contents(1).iter().map(|entry| entry.1).collect();
    assert_eq!(values, vec![1000, 2000, 2000]);
}

#[tokio::test]
async fn a_new_replica_starts_where_the_leader_does_even_within_a_batch() {
    let mut c = Cluster::new(2, 1);
    c.kill(2);
    c.apply(1);
    let cx = millrace_replica::AppendCx {
        acks: -1,
        origin: millrace_replica::Origin::Client,
        api_version: 9,
        now_ms: 1,
        after_gap: false,
        leader_epoch: None,
    };
    c.p(1).append_as_leader(batch(10, 1000), cx).unwrap();
    c.p(1).append_as_leader(batch(10, 1001), cx).unwrap();
    c.commit(1);
    assert_eq!(c.p(1).high_watermark(), 20);
    assert_eq!(c.p(1).trim(14).await.unwrap(), 14);
    c.settle();
    assert_eq!((c.p(2).log_start_offset(), c.p(2).log_end_offset()), (14, 20));
    assert_eq!(c.state().isr.len(), 2);
    c.kill(1);
    c.apply(2);
    let data = c.p(2).read_blocking(consumer(Reader::Consumer, 14)).unwrap();
    assert_eq!((data.batches.len(), data.high_watermark), (1, 20));
}

#[tokio::test]
async fn delete_records_waits_for_all_live_replicas() {
    const SOON: std::time::Duration = std::time::Duration::from_millis(1);
    const LATE: std::time::Duration = std::time::Duration::from_secs(60);
    let mut c = Cluster::new(3, 1);
    for value in 0..5 {
        c.append(1, 1000 + value, -1).unwrap();
    }
    c.settle();
    assert_eq!(c.p(1).low_watermark(), 0);
    assert_eq!(c.p(1).trim(3).await.unwrap(), 3);
    let partition = c.p(1);
    assert_eq!(partition.wait_for_low_watermark(3, SOON).await, Err(CommitError::TimedOut));
    let everywhere = tokio::spawn(async move { partition.wait_for_low_watermark(3, LATE).await });
    c.settle();
    assert_eq!(everywhere.await.unwrap(), Ok(()));
    assert_eq!((c.p(2).log_start_offset(), c.p(3).log_start_offset(), c.p(1).low_watermark()), (3, 3, 3));
    // The wait ignores a dead replica, even one that dies during the wait.
    assert_eq!(c.p(1).trim(4).await.unwrap(), 4);
    c.fetch(2, true);
    c.fetch(2, true);
    let partition = c.p(1);
    assert_eq!(partition.wait_for_low_watermark(4, SOON).await, Err(CommitError::TimedOut));
    c.kill(3);
    c.apply(1);
    assert_eq!(partition.wait_for_low_watermark(4, SOON).await, Ok(()));
    assert_eq!(partition.low_watermark(), 4);
    // A leader change fails the wait.
    assert_eq!(partition.trim(5).await.unwrap(), 5);
    let ended = tokio::spawn(async move { partition.wait_for_low_watermark(5, LATE).await });
    tokio::task::yield_now().await;
    c.change(PartitionDelta { leader: Some(2), ..PartitionDelta::default() });
    c.apply(1);
    assert_eq!(ended.await.unwrap(), Err(CommitError::NotLeader));
}

#[tokio::test]
async fn delete_records_does_not_wait_for_followers_that_a_reassignment_removes() {
    for (brokers, staying) in [(2, &[1][..]), (3, &[1]), (3, &[1, 2])] {
        let mut c = Cluster::new(brokers, 1);
        c.append(1, 1000, -1).unwrap();
        c.settle();
        let partition = c.p(1);
        assert_eq!(partition.trim(1).await.unwrap(), 1);
        let timeout = std::time::Duration::from_secs(20);
        let ended = tokio::spawn(async move { partition.wait_for_low_watermark(1, timeout).await });
        tokio::task::yield_now().await;

        let nodes = Some(staying.iter().copied().collect());
        let dirs = Some(c.state().dirs.iter().copied().take(staying.len()).collect());
        c.change(PartitionDelta { leader: Some(1), replicas: nodes.clone(), isr: nodes, dirs, ..Default::default() });
        c.apply(1);
        for follower in &staying[1..] {
            c.apply(*follower);
            c.fetch(*follower, true);
            c.fetch(*follower, true);
        }
        assert_eq!(ended.await.unwrap(), Ok(()), "{staying:?} of {brokers}");
    }
}

/// All brokers have one record. Then the followers crash, and broker 1 appends five more and deletes those below
/// `start`.
async fn left_behind(brokers: i32, start: i64) -> Cluster {
    let mut c = Cluster::new(brokers, 1);
    c.append(1, 1000, -1).unwrap();
    c.settle();
    (2..=brokers).for_each(|id| c.kill(id));
    c.apply(1);
    for value in 0..5 {
        c.append(1, 1001 + value, -1).unwrap();
    }
    c.commit(1);
    assert_eq!(c.p(1).trim(start).await.unwrap(), start);
    c
}

fn unclean_election(leader: i32) -> PartitionDelta {
    let (isr, leader) = (Some(vec![leader].into()), Some(leader));
    PartitionDelta { isr, leader, recovering: Some(true), ..PartitionDelta::default() }
}

#[tokio::test]
async fn without_an_unclean_election_a_follower_keeps_committed_records() {
    let mut c = left_behind(2, 0).await;
    let committed = c.contents(1);
    c.restart(2);
    c.change(PartitionDelta { recovering: None, ..unclean_election(2) });
    c.apply_all();
    c.fetch(1, true);
    assert_eq!(c.contents(1), committed);
    let conflicts = c.node(1).manager.conflicts();
    assert_eq!(conflicts.iter().map(|one| one.offsets.clone()).collect::<Vec<_>>(), vec![1..6; 1]);
}

#[tokio::test]
async fn a_leader_that_lacks_committed_records_commits_nothing_more() {
    let mut c = left_behind(2, 0).await;
    let last_epoch = c.p(1).follower_end().unwrap().epoch;
    c.restart(2);
    c.change(PartitionDelta { recovering: None, ..unclean_election(2) });
    c.apply_all();
    c.append(2, 2000, -1).unwrap();
    c.p(2).follower_has_committed(c.p(2).leader_epoch(), last_epoch, 6);
    assert_eq!(c.node(2).manager.conflicts().len(), 1);

    assert!(c.append(2, 2001, -1).is_none());
    c.commit(2);
    assert_eq!((c.p(2).high_watermark(), c.p(2).durable_end_offset()), (1, 2));
}

#[tokio::test]
async fn a_truncation_lowers_the_high_watermark_checkpoint() {
    let mut c = left_behind(2, 0).await;
    assert_eq!(c.node(1).manager.checkpoint_high_watermarks(), 1);
    c.restart(2);
    c.change(unclean_election(2));
    c.apply_all();
    c.fetch(1, true);
    assert_eq!(c.p(1).log().checkpointed_high_watermark().unwrap(), Some(1));
}

#[tokio::test]
async fn after_an_unclean_election_a_follower_truncates_below_its_log_start() {
    let mut c = left_behind(2, 4).await;
    c.kill(1);
    c.restart(2);
    c.change(unclean_election(2));
    c.apply(2);
    c.append(2, 2000, -1).unwrap();
    c.settle();
    let values: Vec<i64> = c.contents(1).iter().map(|entry| entry.1).collect();
    assert_eq!(values, vec![1000, 2000]);
    assert_eq!((c.p(1).log_start_offset(), c.state().isr.len()), (0, 2));
    // A restart finds the recreated log.
    c.kill(1);
    c.settle();
    assert_eq!(c.contents(1), c.contents(2));
}

#[tokio::test]
async fn an_empty_follower_adopts_the_leaders_lower_log_start() {
    // The new leader's log ends below or beyond the follower's log start offset.
    for written in [1, 8] {
        let mut c = left_behind(3, 6).await;
        c.restart(2);
        c.run();
        assert_eq!((c.p(2).log_start_offset(), c.p(2).log_end_offset()), (6, 6));
        c.kill(1);
        c.restart(3);
        c.change(unclean_election(3));
        c.apply(2);
        c.apply(3);
        for value in 0..written {
            c.append(3, 2000 + value, -1).unwrap();
        }
        c.run();
        assert_eq!(c.contents(2), c.contents(3));
        assert_eq!((c.p(2).log_end_offset(), c.state().isr.len()), (1 + written, 2));
    }
}

#[tokio::test]
async fn an_empty_isr_or_elr_member_keeps_its_end_offset_under_a_leader_with_a_lower_log_start() {
    for (isr, elr) in [(vec![1, 2], vec![]), (vec![2], vec![1])] {
        let mut c = Cluster::new(2, 2);
        for value in 0..5 {
            c.append(1, 1000 + value, -1).unwrap();
        }
        c.settle();

        // In a new leader epoch without batches, deleting all records leaves no epoch that broker 2 knows.
        c.change(PartitionDelta { leader: Some(1), ..PartitionDelta::default() });
        c.run();

        // Broker 2 leads before it learns of the deletion.
        assert_eq!(c.p(1).trim(5).await.unwrap(), 5);
        c.change(PartitionDelta {
            leader: Some(2),
            isr: Some(isr.into()),
            elr: Some(elr.into()),
            ..PartitionDelta::default()
        });
        c.apply_all();
        for _ in 0..5 {
            c.commit(1);
            c.fetch(1, true);
            assert_eq!((c.p(2).log_start_offset(), c.p(1).log_end_offset()), (0, 5));
        }

        c.run();
        assert_eq!(c.append(2, 2000, -1), Some(5));
        c.run();
        assert_eq!((c.p(1).log_end_offset(), c.state().isr.len()), (6, 2));
    }
}

#[tokio::test]
async fn a_follower_that_ends_at_the_leaders_log_start_forgets_the_producers_of_its_uncommitted_batches() {
    let mut c = Cluster::new(2, 1);
    c.apply_record(&Record::FeatureLevel { name: MILLRACE_VERSION.into(), level: LINKS });
    c.append(1, 1000, -1).unwrap();
    c.settle();

    let cx =
        AppendCx { acks: -1, origin: Origin::Client, api_version: 9, now_ms: 0, after_gap: false, leader_epoch: None };
    c.p(1).append_as_leader(produced(1, 1001, (7, 0, 0)), cx).unwrap();
    c.commit(1);
    c.kill(1);

    // Broker 2 commits another record at that offset, and deletes it in a later leader epoch.
    c.apply(2);
    assert_eq!(c.append(2, 2000, -1), Some(1));
    c.run();
    c.change(PartitionDelta { leader: Some(2), ..PartitionDelta::default() });
    c.run();
    assert_eq!(c.p(2).trim(2).await.unwrap(), 2);

    c.settle();
    c.elect(&[2]);
    c.run();
    c.p(1).append_as_leader(produced(1, 1001, (7, 0, 0)), cx).unwrap();
    assert_eq!(c.p(1).log_end_offset(), 3, "the retry was acknowledged as a duplicate");
}

#[tokio::test]
async fn the_high_watermark_checkpoint_survives_a_restart() {
    let mut c = Cluster::new(2, 2);
    c.append(1, 1000, -1).unwrap();
    c.settle();
    assert_eq!(c.node(1).manager.checkpoint_high_watermarks(), 1);
    assert_eq!(c.node(1).manager.checkpoint_high_watermarks(), 0);
    c.node(1).store.as_ref().unwrap().rows().write(millrace_store::KvBatch::default(), true).unwrap();
    c.kill(2);
    c.kill(1);
    c.restart(1);
    // Below min.insync.replicas it commits nothing new, but still serves committed records.
    assert!(c.p(1).is_leader() && c.p(1).is_high_watermark_current());
    assert_eq!(c.p(1).read_blocking(consumer(Reader::Consumer, 0)).unwrap().batches.len(), 1);
}

#[tokio::test]
async fn leadership_of_an_earlier_incarnation_is_ignored() {
    let mut c = Cluster::new(2, 1);
    c.append(1, 1000, 1).unwrap();
    // The broker restarts so quickly that its image predates its registration and still lists it as leader.
    c.reopen(1);
    c.node(1).manager.registered(99);
    c.apply(1);
    assert!(!c.p(1).is_leader());
    assert!(c.append(1, 1001, 1).is_none());
    c.fetch(2, true);
    c.elect(&[1]);
    c.restart(1);
    c.settle();
    assert!(c.p(2).is_leader() && c.contents(1) == c.contents(2));
}

/// Broker 2 fetches `partition` at `offset` in the session of `feed`, where the partition has slot 7.
fn follow(partition: &Partition, feed: &Arc<ChangeFeed>, offset: i64) -> Result<FetchData, ReadError> {
    let subscriber = Some(Subscriber { feed, slot: 7 });
    let reader = Reader::Replica { id: 2, broker_epoch: -1, log_start: 0, now_ms: 0, subscriber };
    partition.read_blocking(consumer(reader, offset))
}

fn feed(connection: u64) -> Arc<ChangeFeed> {
    ChangeFeed::new(String::from("broker-2-fetcher-0"), connection, false)
}

#[tokio::test]
async fn feeds_are_notified_of_appends_and_leader_changes() {
    let mut c = Cluster::new(2, 1);
    let feed = feed(5);
    follow(&c.p(1), &feed, 0).unwrap();
    assert!(feed.woken().now_or_never().is_none());
    c.append(1, 1000, 1).unwrap();
    feed.woken().await;
    assert_eq!(feed.take(), vec![7]);
    c.change(PartitionDelta { leader: Some(2), ..PartitionDelta::default() });
    c.apply(1);
    feed.woken().await;
    assert_eq!(feed.take(), vec![7]);
}

/// A caught-up follower lists the partition once and is notified of changes from then on.
#[tokio::test]
async fn a_successful_fetch_subscribes_the_follower() {
    let mut c = Cluster::new(2, 1);
    let feed = feed(5);
    let lead = |c: &mut Cluster, leader| {
        c.change(PartitionDelta { leader: Some(leader), ..PartitionDelta::default() });
        c.apply(1);
    };
    for _ in 0..3 {
        lead(&mut c, 2);
        assert!(matches!(follow(&c.p(1), &feed, 0), Err(ReadError::NotLeader)));
        lead(&mut c, 1);
        feed.take();
        assert_eq!(follow(&c.p(1), &feed, 0).unwrap().bytes, 0);
    }
    c.append(1, 1000, 1).unwrap();
    assert_eq!(feed.take(), vec![7]);
}

#[tokio::test]
async fn a_fetch_on_a_replaced_connection_is_ignored() {
    let c = Cluster::new(2, 1);
    let (late, newer) = (feed(5), feed(6));
    let end = c.append(1, 1000, 1).unwrap() + 1;
    c.commit(1);
    follow(&c.p(1), &newer, end).unwrap();
    follow(&c.p(1), &late, 0).unwrap();
    assert_eq!(c.p(1).high_watermark(), end, "the newest connection determines the follower's position");
    c.append(1, 1001, 1).unwrap();
    assert_eq!((newer.take(), late.take()), (vec![7], vec![]));
    // Connection numbers of different fetchers are not compared.
    let other = ChangeFeed::new(String::from("broker-2-fetcher-1"), 4, false);
    follow(&c.p(1), &other, end).unwrap();
    c.append(1, 1002, 1).unwrap();
    assert_eq!(other.take(), vec![7]);
}

#[tokio::test]
async fn replicas_are_added_and_removed() {
    let mut c = Cluster::new(3, 1);
    let two = PartitionDelta {
        replicas: Some(vec![1, 2].into()),
        dirs: Some(vec![millrace_metadata::DirId::ZERO; 2].into()),
        isr: Some(vec![1, 2].into()),
        ..PartitionDelta::default()
    };
    c.change(two);
    c.apply_all();
    assert!(c.node(3).manager.partition_by_id(&TOPIC, 0).is_err());
    c.append(1, 1000, -1).unwrap();
    c.commit(1);
    c.fetch(2, true);
    c.commit(2);
    c.fetch(2, true);
    assert_eq!(c.p(1).high_watermark(), 1);
    // Broker 3 replaces broker 1.
    let dirs = Some(vec![millrace_metadata::DirId::ZERO; 3].into());
    c.change(PartitionDelta { replicas: Some(vec![3, 2, 1].into()), dirs, ..PartitionDelta::default() });
    c.settle();
    assert_eq!(c.state().isr.len(), 3);
    let moved = PartitionDelta {
        replicas: Some(vec![3, 2].into()),
        dirs: Some(vec![millrace_metadata::DirId::ZERO; 2].into()),
        isr: Some(vec![3, 2].into()),
        leader: Some(3),
        ..PartitionDelta::default()
    };
    c.change(moved);
    c.apply_all();
    assert!(c.node(1).manager.partition_by_id(&TOPIC, 0).is_err());
    c.append(3, 1001, -1).unwrap();
    c.commit(3);
    c.fetch(2, true);
    c.commit(2);
    c.fetch(2, true);
    assert_eq!((c.p(3).high_watermark(), c.contents(3).len()), (2, 2));
    assert_eq!(c.contents(2), c.contents(3));
}

#[tokio::test]
async fn a_recreated_topic_starts_empty() {
    let mut c = Cluster::new(2, 1);
    c.append(1, 1000, -1).unwrap();
    c.settle();
    c.kill(2);
    c.apply_record(&millrace_metadata::Record::RemoveTopic { id: TOPIC });
    let id = millrace_metadata::TopicId([2; 16]);
    c.apply_record(&millrace_metadata::Record::Topic { name: "t".into(), id });
    let dirs = [millrace_metadata::DirId::ZERO; 2];
    let partition = Box::new(millrace_metadata::PartitionImage::new(&[1, 2], &dirs));
    c.apply_record(&millrace_metadata::Record::Partition { topic: id, index: 0, partition });
    c.reopen(2);
    c.apply_all();
    for node in 1..=2 {
        let manager = &c.node(node).manager;
        assert!(manager.partition_by_id(&TOPIC, 0).is_err());
        let partition = manager.partition("t", 0).unwrap();
        assert_eq!((partition.topic_id(), partition.log_end_offset()), (id, 0));
    }
}

#[tokio::test]
async fn a_failed_directory_stops_its_replica_and_no_other() {
    let mut c = Cluster::new(3, 2);
    c.append(1, 1000, -1).unwrap();
    c.settle();
    c.append(1, 1001, -1).unwrap();
    c.commit(1);
    c.fetch(2, true);
    c.fetch(3, true);
    c.node(3).store.as_ref().unwrap().fail_next_sync();
    c.commit(3);
    c.commit(2);
    for _ in 0..3 {
        c.now_ms += 5_000;
        c.fetch(2, true);
        c.fetch(3, true);
    }
    assert_eq!(c.p(1).high_watermark(), 1, "broker 3 never confirmed the record");
    c.elect(&[3]);
    c.apply_all();
    assert_eq!(c.p(1).high_watermark(), 2);
}

#[tokio::test]
async fn deferred_leadership_starts_with_the_registration_response() {
    let mut c = Cluster::new(2, 1);
    c.reopen(1);
    c.node(1).manager.registered(1);
    // The image with a new registration arrives before the registration response.
    let epoch = c.reregister(1);
    c.elect(&[1]);
    c.change(PartitionDelta { leader: Some(1), ..PartitionDelta::default() });
    c.apply(1);
    assert!(!c.p(1).is_leader());
    c.node(1).manager.registered(epoch);
    assert!(c.p(1).is_leader());
}
