//! Altering configs.

use millrace_metadata::command::{ConfigChange, ConfigOp, ConfigOpKind, NewTopic};
use millrace_metadata::limits::GROUP_CONFIGS_MAX;
use millrace_metadata::{Command, ConfigResource, ErrorCode, Record, Reply, ResourceKind};

use super::Cluster;
use ConfigOpKind::{Append, Delete, Set, Subtract};

fn op(key: &str, op: ConfigOpKind, value: &str) -> ConfigOp {
    ConfigOp { key: key.into(), op, value: (op != Delete).then(|| value.to_owned()) }
}

fn alter(cluster: &mut Cluster, resource: ConfigResource, ops: &[ConfigOp], replace: bool) -> Option<ErrorCode> {
    let changes = vec![ConfigChange { resource, ops: ops.to_vec(), replace }];
    let Reply::AlterConfigs(mut results) = cluster.run(&Command::AlterConfigs { changes, validate_only: false }) else {
        panic!()
    };
    results.remove(0).1.err().map(|e| e.code)
}

fn topic() -> ConfigResource {
    ConfigResource::topic("a")
}

fn overrides(cluster: &Cluster) -> Vec<(String, String)> {
    let configs = cluster.image.topic_config("a");
    configs.map(|c| c.iter().map(|(k, v)| (k.clone(), v.clone())).collect()).unwrap_or_default()
}

fn pair(key: &str, value: &str) -> (String, String) {
    (key.to_owned(), value.to_owned())
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::of(1);
    cluster.create(NewTopic::new("a", 1, 1)).unwrap();
    cluster
}

#[test]
fn set_and_delete() {
    let mut cluster = cluster();
    let ops = [op("retention.ms", Set, "7"), op("segment.bytes", Set, "1048576")];
    assert_eq!(alter(&mut cluster, topic(), &ops, false), None);
    assert_eq!(overrides(&cluster), [pair("retention.ms", "7"), pair("segment.bytes", "1048576")]);
    let ops = [op("retention.ms", Delete, ""), op("flush.ms", Delete, "")];
    assert_eq!(alter(&mut cluster, topic(), &ops, false), None);
    assert_eq!(overrides(&cluster), [pair("segment.bytes", "1048576")]);
}

#[test]
fn replace_resets_omitted_keys() {
    let mut cluster = cluster();
    cluster.set("a", "retention.ms", "7");
    cluster.set("a", "segment.bytes", "1048576");
    assert_eq!(alter(&mut cluster, topic(), &[op("retention.ms", Set, "8")], true), None);
    assert_eq!(overrides(&cluster), [pair("retention.ms", "8")]);
    assert_eq!(alter(&mut cluster, topic(), &[], true), None);
    assert_eq!(overrides(&cluster), []);
}

#[test]
fn lists_grow_and_shrink() {
    let mut cluster = cluster();
    let key = "leader.replication.throttled.replicas";
    assert_eq!(alter(&mut cluster, topic(), &[op(key, Append, "0:1,1:1")], false), None);
    assert_eq!(alter(&mut cluster, topic(), &[op(key, Append, "1:1,2:1")], false), None);
    assert_eq!(overrides(&cluster), [pair(key, "0:1,1:1,2:1")]);
    assert_eq!(alter(&mut cluster, topic(), &[op(key, Subtract, "1:1,9:9")], false), None);
    assert_eq!(overrides(&cluster), [pair(key, "0:1,2:1")]);
    let refused = alter(&mut cluster, topic(), &[op("retention.ms", Append, "1")], false);
    assert_eq!(refused, Some(ErrorCode::InvalidConfig));
}

#[test]
fn one_invalid_key_rejects_the_resource() {
    let mut cluster = cluster();
    let ops = [op("retention.ms", Set, "7"), op("segment.bytes", Set, "many")];
    assert_eq!(alter(&mut cluster, topic(), &ops, false), Some(ErrorCode::InvalidConfig));
    let ops = [op("retention.ms", Set, "7"), op("retention.ms", Set, "8")];
    assert_eq!(alter(&mut cluster, topic(), &ops, false), Some(ErrorCode::InvalidRequest));
    let ops = [ConfigOp { key: "retention.ms".into(), op: Set, value: None }];
    assert_eq!(alter(&mut cluster, topic(), &ops, false), Some(ErrorCode::InvalidRequest));
    let long = "x".repeat(32_768);
    assert_eq!(alter(&mut cluster, topic(), &[op("retention.ms", Set, &long)], false), Some(ErrorCode::InvalidConfig));
    assert_eq!(overrides(&cluster), []);
}

#[test]
fn resources_must_exist_and_have_a_name() {
    let mut cluster = cluster();
    let set = [op("retention.ms", Set, "7")];
    let mut attempt = |kind, name: &str| alter(&mut cluster, ConfigResource::new(kind, name), &set, false);
    assert_eq!(attempt(ResourceKind::Topic, "none"), Some(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(attempt(ResourceKind::Topic, ""), Some(ErrorCode::InvalidRequest));
    assert_eq!(attempt(ResourceKind::Topic, "a b"), Some(ErrorCode::InvalidTopicException));
    assert_eq!(attempt(ResourceKind::Broker, "x"), Some(ErrorCode::InvalidRequest));
    assert_eq!(attempt(ResourceKind::Broker, "-1"), Some(ErrorCode::InvalidRequest));
    assert_eq!(attempt(ResourceKind::Broker, "9"), Some(ErrorCode::BrokerIdNotRegistered));
    assert_eq!(attempt(ResourceKind::BrokerLogger, "1"), Some(ErrorCode::InvalidRequest));
    assert_eq!(attempt(ResourceKind::Group, ""), Some(ErrorCode::InvalidRequest));
}

#[test]
fn unchanged_values_are_recorded_only_for_brokers() {
    let mut cluster = cluster();
    let change = |resource: ConfigResource, key: &str, value: &str| Command::AlterConfigs {
        changes: vec![ConfigChange { resource, ops: vec![op(key, Set, value)], replace: false }],
        validate_only: false,
    };
    let of_topic = change(topic(), "retention.ms", "7");
    cluster.run(&of_topic);
    assert_eq!(cluster.decide(&of_topic).0, []);
    let of_brokers = change(ConfigResource::new(ResourceKind::Broker, ""), "log.retention.ms", "7");
    cluster.run(&of_brokers);
    assert!(matches!(cluster.decide(&of_brokers).0[..], [Record::Config { .. }]));
}

#[test]
fn validate_only_changes_nothing() {
    let mut cluster = cluster();
    let changes = vec![ConfigChange { resource: topic(), ops: vec![op("retention.ms", Set, "7")], replace: false }];
    let (records, reply) = cluster.decide(&Command::AlterConfigs { changes, validate_only: true });
    assert_eq!(records, []);
    assert_eq!(reply, Reply::AlterConfigs(vec![(topic(), Ok(()))]));
}

fn brokers(name: &str) -> ConfigResource {
    ConfigResource::new(ResourceKind::Broker, name)
}

fn minimum(cluster: &Cluster) -> Option<&str> {
    cluster.image.cluster_config()?.get("min.insync.replicas").map(String::as_str)
}

/// The ELR is correct only if leaders use the controller's min ISR, whatever their static config says.
#[test]
fn lowering_static_min_isr_has_no_effect() {
    let mut cluster = Cluster::empty();
    cluster.defaults.topic.0.min_insync_replicas = 2;
    for id in 1..=2 {
        cluster.register(super::registration(id, 1), false).unwrap();
        cluster.heartbeat(id, |b| b.min_insync_replicas = Some(2));
    }
    cluster.assigned("a", &[1, 2]);
    cluster.fence(2);
    assert_eq!(cluster.partition("a").elr[..], [2]);
    // The nodes, including the controller, restart one by one with a lower static value.
    cluster.defaults.topic.0.min_insync_replicas = 1;
    cluster.register(super::registration(1, 2), false).unwrap();
    cluster.heartbeat(1, |b| b.min_insync_replicas = Some(1));
    let partition = cluster.partition("a");
    assert_eq!((partition.leader, &partition.isr[..], &partition.elr[..]), (1, &[1][..], &[2][..]));
    assert_eq!(minimum(&cluster), Some("2"), "the cluster-wide value overrides the leader's static one");
    // Lowering it dynamically clears the ELR, whose members will miss records.
    assert_eq!(alter(&mut cluster, brokers(""), &[op("min.insync.replicas", Set, "1")], false), None);
    assert!(cluster.partition("a").elr.is_empty());
}

#[test]
fn cluster_min_isr_starts_at_the_larger_value() {
    let mut cluster = Cluster::empty();
    let records = |cluster: &mut Cluster, reported| {
        let before = cluster.log.len();
        cluster.heartbeat(1, |b| b.min_insync_replicas = reported);
        cluster.log[before..].to_vec()
    };
    cluster.register(super::registration(1, 1), false).unwrap();
    cluster.heartbeat(1, |_| {});
    let own = Record::config(brokers("1"), "min.insync.replicas", Some("3".into()));
    cluster.commit_records(vec![own]);
    assert_eq!(records(&mut cluster, None), [], "older versions use their static config");
    // The controller's default does not lower the brokers' value.
    let cluster_wide = Record::config(brokers(""), "min.insync.replicas", Some("2".into()));
    let removed = Record::config(brokers("1"), "min.insync.replicas", None);
    assert_eq!(records(&mut cluster, Some(2)), [cluster_wide, removed]);
    assert_eq!(records(&mut cluster, Some(3)), []);
    let mut change = |name, kind, value| {
        let ops = [op("min.insync.replicas", kind, value)];
        alter(&mut cluster, brokers(name), &ops, false)
    };
    assert_eq!(change("1", Set, "1"), Some(ErrorCode::InvalidConfig));
    assert_eq!(change("", Delete, ""), Some(ErrorCode::InvalidConfig));
    assert_eq!(change("", Set, "3"), None);
    assert_eq!(alter(&mut cluster, brokers(""), &[], true), Some(ErrorCode::InvalidConfig));
    assert_eq!(minimum(&cluster), Some("3"));
}

#[test]
fn group_configs_are_limited() {
    let mut cluster = Cluster::of(1);
    let group = |n: usize| ConfigResource::new(ResourceKind::Group, format!("g{n}"));
    let key = "consumer.session.timeout.ms";
    let known = (0..GROUP_CONFIGS_MAX).map(|n| Record::config(group(n), key, Some("45000".into())));
    cluster.commit_records(known.collect());
    let set = op(key, ConfigOpKind::Set, "50000");
    let next = alter(&mut cluster, group(GROUP_CONFIGS_MAX), std::slice::from_ref(&set), false);
    assert_eq!(next, Some(ErrorCode::PolicyViolation));
    assert_eq!(alter(&mut cluster, group(7), &[set], false), None);
}
