use millrace_metadata::command::{DocumentChange, Layout, NewTopic};
use millrace_metadata::document::ABSENT;
use millrace_metadata::features::LEGACY_TABLE;
use millrace_metadata::{Command, ErrorCode, Image, Reply};

use super::{Cluster, code};

fn put(key: &str, expected: u64, version: u64) -> DocumentChange {
    DocumentChange { key: key.into(), expected, version, value: Some("{}".into()), create_topic: None, layout: None }
}

fn alter(cluster: &mut Cluster, changes: Vec<DocumentChange>) -> Option<ErrorCode> {
    let Reply::AlterDocuments(result) = cluster.run(&Command::AlterDocuments { changes }) else { panic!() };
    code(result)
}

#[test]
fn changes_are_atomic_and_can_be_retried() {
    let mut cluster = Cluster::of(1);
    for _ in 0..2 {
        assert_eq!(alter(&mut cluster, vec![put("a", ABSENT, 1)]), None);
    }
    assert_eq!(alter(&mut cluster, vec![put("b", ABSENT, 1), put("a", 7, 2)]), Some(ErrorCode::InvalidUpdateVersion));
    assert_eq!(cluster.image.documents().under("").count(), 1);
    assert_eq!(alter(&mut cluster, vec![DocumentChange { value: None, ..put("a", 1, 2) }]), None);
    assert_eq!(cluster.image.documents().bytes(), 0);
}

#[test]
fn a_document_owns_its_topic_across_a_snapshot() {
    let mut cluster = Cluster::of(1);
    let create = DocumentChange { create_topic: Some(NewTopic::new("t", 1, 1)), ..put("a", ABSENT, 1) };
    let layout = Some(Layout { partitions: 2, shards: Vec::new(), fenced: vec![0] });
    assert_eq!(alter(&mut cluster, vec![create, DocumentChange { layout, ..put("a", 1, 2) }]), None);
    assert_eq!((cluster.partition("t").leader_epoch, cluster.image.partition_count()), (1, 2));
    let mut restored = Image::at(cluster.image.index, cluster.image.term);
    crate::snapshot_records(&cluster.image).for_each(|record| restored.apply(&record));
    assert_eq!(restored, cluster.image);
    assert_eq!(alter(&mut cluster, vec![DocumentChange { value: None, ..put("a", 2, 3) }]), None);
    assert_eq!((cluster.image.topic_count(), cluster.image.documents().get("a")), (0, None));
}

#[test]
fn documents_need_their_feature_level() {
    let mut cluster = Cluster::bootstrapped(LEGACY_TABLE);
    assert_eq!(alter(&mut cluster, vec![put("a", ABSENT, 1)]), Some(ErrorCode::UnsupportedVersion));
}
