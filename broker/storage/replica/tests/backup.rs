//! The pause of commits, and the proof of a backup's cut.

use futures::FutureExt;
use millrace_metadata::partition::PartitionDelta;
use millrace_metadata::record::BrokerRegistration;
use millrace_metadata::{DirId, Image, IncarnationId, Nodes, PartitionImage, Record, TopicId};
use millrace_replica::{BackupCut, CutError};

use crate::common::*;

const TOPIC: TopicId = TopicId([1; 16]);

#[tokio::test]
async fn nothing_is_acknowledged_during_a_pause() {
    let mut broker = TestBroker::new(2);
    broker.create("old", 1, 1);
    broker.manager.pause_commits(7);
    broker.create("new", 2, 1);

    let writes = [("old", -1), ("old", 1), ("new", -1)];
    let writes =
        writes.map(|(topic, acks)| broker.partition(topic, 0).append_as_leader(batch(1, 0), cx(acks)).unwrap());
    broker.commit();
    assert!(matches!(broker.manager.resume_commits(6), Err(CutError::PauseEnded)));
    assert!(writes.iter().all(|write| write.ack.within(LONG).now_or_never().is_none()));
    assert_eq!(broker.partition("old", 0).high_watermark(), 0);

    broker.manager.resume_commits(7).unwrap();
    assert!(writes.iter().all(|write| write.ack.within(LONG).now_or_never() == Some(Ok(()))));
}

#[test]
fn snapshots_are_repeated_while_a_log_is_trimmed() {
    let mut broker = TestBroker::new(1);
    broker.create("t", 1, 1);
    let partition = broker.partition("t", 0);
    append(&partition, 100);
    broker.commit();

    let trim_up_to = |limit: i64| {
        let start = partition.log_start_offset();
        partition.log().set_log_start(limit.min(start + 1)).map(|()| start)
    };
    assert_eq!(broker.manager.stable_snapshot(|| trim_up_to(2)).unwrap(), 2);
    assert!(matches!(broker.manager.stable_snapshot(|| trim_up_to(100)), Err(CutError::LogsChanged)));
}

#[test]
fn a_replica_that_leaves_and_returns_voids_the_pause() {
    let mut broker = TestBroker::new(1);
    broker.create("t", 1, 1);
    broker.manager.pause_commits(7);

    for node in [2, NODE] {
        let delta = PartitionDelta { replicas: Some(Nodes::from_slice(&[node])), ..led_by(node, &[node]) };
        broker.image = changed(&broker.image, delta);
        broker.apply();
    }
    assert!(matches!(broker.manager.resume_commits(7), Err(CutError::LogsChanged)));
}

/// One partition on brokers 1 to 3.
fn image(leader: i32, isr: &[i32], elr: &[i32]) -> Image {
    let partition = PartitionImage::new(&[1, 2, 3], &[DirId::ZERO; 3]);
    let partition = Box::new(PartitionImage { leader, isr: isr.into(), elr: elr.into(), ..partition });

    let mut image = Image::default();
    image.apply(&Record::Topic { name: "t".into(), id: TOPIC });
    image.apply(&Record::Partition { topic: TOPIC, index: 0, partition });
    image
}

fn led_by(leader: i32, isr: &[i32]) -> PartitionDelta {
    PartitionDelta { leader: Some(leader), isr: Some(isr.into()), ..Default::default() }
}

fn changed(image: &Image, delta: PartitionDelta) -> Image {
    let mut image = image.clone();
    image.apply(&Record::PartitionChange { topic: TOPIC, index: 0, delta: Box::new(delta) });
    image
}

#[test]
fn only_a_replica_that_was_complete_before_its_snapshot_can_lead() {
    let before = image(1, &[1, 2], &[]);
    let prove = |delta| BackupCut::prove(&before, &changed(&before, delta), &[1, 2, 3]);

    let cut = prove(led_by(2, &[1, 2, 3])).unwrap();
    assert_eq!(cut.image.partition("t", 0).unwrap().isr[..], [1, 2]);

    let unclean = PartitionDelta { recovering: Some(true), ..led_by(2, &[2]) };
    for delta in [led_by(3, &[1, 2, 3]), led_by(-1, &[]), unclean] {
        assert!(matches!(prove(delta), Err(CutError::ReplicasChanged { .. })));
    }
}

#[test]
fn an_absent_replica_is_dropped_or_reported() {
    let spare = image(1, &[1], &[3]);
    let cut = BackupCut::prove(&spare, &spare, &[1, 2]).unwrap();
    assert!(cut.incomplete.is_empty() && cut.image.partition("t", 0).unwrap().elr.is_empty());

    let needed = image(-1, &[], &[3]);
    assert_eq!(BackupCut::prove(&needed, &needed, &[1, 2]).unwrap().incomplete, ["t-0"]);

    let awaited = image(-1, &[], &[1, 3]);
    assert_eq!(BackupCut::prove(&awaited, &awaited, &[1, 2]).unwrap().incomplete, ["t-0"]);
}

#[test]
fn an_absent_broker_that_returns_briefly_voids_the_cut() {
    let incarnation = IncarnationId([3; 16]);
    let registration =
        BrokerRegistration { id: 3, incarnation, endpoints: vec![], rack: None, dirs: vec![], features: vec![] };
    let mut before = image(1, &[1, 2], &[]);
    before.apply(&Record::RegisterBroker {
        registration: Box::new(registration),
        epoch: 5,
        fenced: true,
        in_controlled_shutdown: false,
        index: 5,
        shutdown_at: 0,
    });

    let mut after = before.clone();
    assert!(BackupCut::prove(&before, &after, &[1, 2]).is_ok());
    for fenced in [Some(false), Some(true)] {
        after.apply(&Record::BrokerChange { id: 3, epoch: 5, fenced, in_controlled_shutdown: None, dirs: None });
        assert!(matches!(BackupCut::prove(&before, &after, &[1, 2]), Err(CutError::BrokerChanged { broker: 3 })));
    }
}
