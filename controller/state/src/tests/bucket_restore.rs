use std::collections::BTreeSet;

use millrace_metadata::features::ELIGIBLE_LEADER_REPLICAS;
use millrace_metadata::record::ResourceKind;
use millrace_metadata::tiering::{BucketClaim, Generation};
use millrace_metadata::{ConfigResource, NodeId, Record};

use super::{Cluster, Image, registration};
use crate::place_restored_replicas;

fn claim(incarnation: u32) -> BucketClaim {
    BucketClaim { generation: Generation { incarnation, number: 1 }, token: 9, opened_ms: 5, is_rolled_back: false }
}

fn old_cluster() -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.assigned("wide", &[3, 1, 2]);
    cluster.assigned("narrow", &[2]);
    cluster.set("wide", "min.insync.replicas", "3");

    let broker = ConfigResource::new(ResourceKind::Broker, "3");
    let setting = Record::config(broker, "log.cleaner.threads", Some("2".to_owned()));
    cluster.commit_records(vec![Record::BucketClaim(Box::new(claim(0))), setting]);
    cluster
}

/// Returns the cluster before any broker has registered, and the listed changes.
fn restore(old: &Cluster, brokers: &[NodeId], incarnation: u32) -> (Cluster, Vec<String>) {
    let restored =
        place_restored_replicas(&old.image, &BTreeSet::from_iter(brokers.iter().copied()), claim(incarnation));
    let mut image = Image::at(1, 1);
    for record in &restored.records {
        image.apply(record);
    }
    (Cluster { image, ..Cluster::empty() }, restored.changes)
}

#[test]
fn empty_brokers_get_leaders_by_themselves() {
    for (elr_level, is_unclean) in [(0, true), (1, true), (1, false)] {
        let mut old = old_cluster();
        old.commit_records(vec![Record::FeatureLevel { name: ELIGIBLE_LEADER_REPLICAS.to_owned(), level: elr_level }]);
        let (mut cluster, changes) = restore(&old, &[1, 2, 3], 1);
        assert!(changes.is_empty() && cluster.image.brokers().next().is_none());

        for id in 1..=3 {
            cluster.register(registration(id, 2), is_unclean).unwrap();
            cluster.heartbeat(id, |_| {});
            assert!(cluster.epoch(id) > old.image.last_broker_epoch);
        }

        let wide = cluster.partition("wide");
        assert_eq!((&wide.replicas[..], &wide.isr[..], wide.leader), (&[3, 1, 2][..], &[3][..], 3), "{elr_level}");
        assert_eq!(cluster.partition("narrow").leader, 2);
    }
}

#[test]
fn fewer_brokers_lower_only_what_they_must() {
    let (cluster, changes) = restore(&old_cluster(), &[7, 8], 1);

    assert_eq!(cluster.partition("narrow").replicas[..], [7]);
    assert_eq!(cluster.partition("wide").replicas[..], [8, 7]);
    assert_eq!(cluster.image.topic_config("wide").unwrap()["min.insync.replicas"], "2");
    assert_eq!(cluster.image.broker_config(3), None);
    let expected = [
        "broker 3: settings dropped",
        "topic wide: min.insync.replicas lowered from 3 to 2",
        "topic wide: replication factor lowered from 3 to 2",
    ];
    assert_eq!(changes, expected);
}

#[test]
fn the_restored_cluster_has_the_new_claim() {
    let (restored, _) = restore(&old_cluster(), &[1], 2);
    assert_eq!(restored.image.tiering().claim(), Some(claim(2)));
}
