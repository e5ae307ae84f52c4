//! Links and their copies.

mod access;
mod copies;
mod random;

use std::collections::BTreeSet;

use millrace_metadata::command::NewTopic;
use millrace_metadata::features::{LINKS, MILLRACE_VERSION};
use millrace_metadata::limits::{LINKS_MAX, PRODUCER_ID_BLOCK};
use millrace_metadata::link::{CopyRef, CopyState, Link, LinkCommand, LinkSpec, PRODUCER_ID_SHIFT, TopicCopy};
use millrace_metadata::tiering::{BucketClaim, Generation, RemoteHead, RestorePoint};
use millrace_metadata::{Command, ErrorCode, Image, Record, Reply, TopicId};

use super::{Cluster, code};
use crate::place_restored_replicas;

const LINK: u64 = 7;

fn spec() -> LinkSpec {
    LinkSpec { followed_configs: vec!["retention.ms".to_owned()], ..LinkSpec::default() }
}

fn create(name: &str, source_cluster_id: &str) -> LinkCommand {
    LinkCommand::Create { name: name.to_owned(), source_cluster_id: source_cluster_id.to_owned(), spec: spec() }
}

fn add_copy(name: &str, version: i32) -> LinkCommand {
    let topic = NewTopic::new(name, 2, 3);
    LinkCommand::AddCopy { version, topic, source_id: TopicId([9; 16]), tombstone_retention_ms: 1_000 }
}

impl Cluster {
    /// Three brokers, and a link that copies these topics.
    fn linked(topics: &[&str]) -> Cluster {
        let mut cluster = Cluster::of(3);
        assert_eq!(cluster.on_link(create("old", "source")), None);
        for name in topics {
            assert_eq!(cluster.on_link(add_copy(name, 0)), None);
        }
        cluster
    }

    fn on_link_id(&mut self, link: u64, command: LinkCommand) -> Option<ErrorCode> {
        let Reply::Link(result) = self.run(&Command::Link { link, command, validate_only: false }) else {
            panic!("wrong reply")
        };
        code(result)
    }

    fn on_link(&mut self, command: LinkCommand) -> Option<ErrorCode> {
        self.on_link_id(LINK, command)
    }

    fn link(&self) -> &Link {
        self.image.link_by_id(LINK).unwrap()
    }

    fn copy(&self, topic: &str) -> &TopicCopy {
        self.image.topic(topic).unwrap().copy.as_ref().unwrap()
    }

    fn copy_ref(&self, topic: &str) -> CopyRef {
        CopyRef { topic: self.image.topic_id(topic).unwrap(), version: self.copy(topic).version }
    }

    fn promote(&mut self, topics: &[&str], is_forced: bool) -> Option<ErrorCode> {
        let topics = topics.iter().map(|topic| self.copy_ref(topic).topic).collect();
        self.on_link(LinkCommand::Promote { topics, is_forced })
    }

    fn finish_promotion(&mut self, topics: &[&str]) -> Option<ErrorCode> {
        let copies = topics.iter().map(|topic| (self.copy_ref(topic), vec![3, 4])).collect();
        self.on_link(LinkCommand::FinishPromotion { copies })
    }

    fn fail_copy(&mut self, topic: &str) -> Option<ErrorCode> {
        self.on_link(LinkCommand::Fail { copy: self.copy_ref(topic), reason: "why".to_owned() })
    }
}

#[test]
fn links_require_their_feature_level() {
    let mut cluster = Cluster::of(1);
    cluster.commit_records(vec![Record::FeatureLevel { name: MILLRACE_VERSION.to_owned(), level: LINKS - 1 }]);
    assert_eq!(cluster.on_link(create("old", "source")), Some(ErrorCode::UnsupportedVersion));

    cluster.commit_records(vec![Record::FeatureLevel { name: MILLRACE_VERSION.to_owned(), level: LINKS }]);
    assert_eq!(cluster.on_link(create("old", "source")), None);
}

#[test]
fn creation_is_validated_and_can_be_retried() {
    let mut cluster = Cluster::linked(&[]);
    let written = cluster.log.len();

    assert_eq!(cluster.on_link(create("old", "source")), None);
    assert_eq!(cluster.on_link_id(8, create("old", "other")), Some(ErrorCode::DuplicateResource));
    assert_eq!(cluster.on_link_id(8, LinkCommand::Pause), Some(ErrorCode::ResourceNotFound));
    for invalid in [create("", "source"), create("a b", "source"), create("loop", "cluster")] {
        assert_eq!(cluster.on_link_id(8, invalid), Some(ErrorCode::InvalidRequest));
    }
    assert_eq!(cluster.log.len(), written);

    for number in 1..=LINKS_MAX {
        let error = cluster.on_link_id(100 + number as u64, create(&format!("link-{number}"), "source"));
        assert_eq!(error.is_some(), number == LINKS_MAX);
    }
}

#[test]
fn deletion_keeps_promoted_topics_and_deletes_copies_only_on_request() {
    let mut cluster = Cluster::linked(&["kept", "unpromoted"]);
    cluster.promote(&["kept"], true);
    cluster.finish_promotion(&["kept"]);

    let before = cluster.image.clone();
    assert_eq!(cluster.on_link(LinkCommand::Delete { with_copies: false }), Some(ErrorCode::PolicyViolation));
    assert_eq!(cluster.image, before);

    assert_eq!(cluster.on_link(LinkCommand::Delete { with_copies: true }), None);
    assert!(cluster.image.links().is_empty() && cluster.image.topic("unpromoted").is_none());
    assert_eq!(cluster.image.topic("kept"), before.topic("kept"));
    assert_eq!(cluster.on_link(add_copy("late", 0)), Some(ErrorCode::ResourceNotFound));
}

#[test]
fn allocated_producer_ids_stay_below_the_copied_ones() {
    let mut cluster = Cluster::of(1);
    let broker_epoch = cluster.epoch(1);
    let next = PRODUCER_ID_SHIFT - PRODUCER_ID_BLOCK;
    cluster.commit_records(vec![Record::ProducerIds { broker: 1, broker_epoch, next }]);

    for is_granted in [true, false] {
        let reply = cluster.run(&Command::AllocateProducerIds { broker: 1, broker_epoch });
        let Reply::AllocateProducerIds(result) = reply else { panic!("wrong reply") };
        assert_eq!(result.is_ok(), is_granted);
        assert_eq!(cluster.image.next_producer_id, PRODUCER_ID_SHIFT);
    }
}

#[test]
fn a_restore_from_the_bucket_copies_the_lost_offsets_again() {
    let mut cluster = Cluster::linked(&["copying", "failed", "promoting", "forcing", "promoted"]);
    cluster.fail_copy("failed");
    cluster.promote(&["promoting"], false);
    cluster.promote(&["forcing", "promoted"], true);
    cluster.finish_promotion(&["promoted"]);

    for topic in ["copying", "promoted"].map(|name| cluster.copy_ref(name).topic) {
        let head = RemoteHead { restore: Some(RestorePoint { root: None, end: 50 }), ..RemoteHead::empty(1, 2, 8) };
        cluster.commit_records(vec![Record::RemoteHead { topic, index: 0, head: Some(Box::new(head)) }]);
    }

    let generation = Generation { incarnation: 1, number: 1 };
    let claim = BucketClaim { generation, token: 9, opened_ms: 5, is_rolled_back: false };
    let mut image = Image::at(1, 1);
    for record in &place_restored_replicas(&cluster.image, &BTreeSet::from([1, 2, 3]), claim).records {
        image.apply(record);
    }
    let restored = Cluster { image, ..Cluster::empty() };

    assert_eq!(restored.link(), cluster.link());
    assert_eq!(restored.copy("promoted"), cluster.copy("promoted"));
    assert_eq!(restored.copy("failed").state, CopyState::Failed);
    for topic in ["copying", "promoting", "forcing"] {
        assert_eq!((restored.copy(topic).state, restored.copy(topic).caught_up_ms), (CopyState::Copying, 0), "{topic}");
    }

    let has_head = |topic| restored.image.tiering().head((restored.copy_ref(topic).topic, 0)).is_some();
    assert!(!has_head("copying") && has_head("promoted"));
}
