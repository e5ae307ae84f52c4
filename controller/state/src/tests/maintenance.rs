//! Maintenance mode.

use millrace_metadata::command::{ConfigChange, ConfigOp, ConfigOpKind, NewTopic};
use millrace_metadata::maintenance::MAINTENANCE_BROKERS;
use millrace_metadata::{ApiError, Command, ConfigResource, ErrorCode, NodeId, Record, Reply, ResourceKind};

use super::{Cluster, code, registration};
use crate::{Draft, balance_leaders};

impl Cluster {
    pub(super) fn maintenance(&mut self, op: ConfigOpKind, value: &str) -> Result<(), ApiError> {
        self.maintenance_of("", op, value)
    }

    fn maintenance_of(&mut self, resource: &str, op: ConfigOpKind, value: &str) -> Result<(), ApiError> {
        let ops = vec![ConfigOp { key: MAINTENANCE_BROKERS.to_owned(), op, value: Some(value.to_owned()) }];
        let resource = ConfigResource::new(ResourceKind::Broker, resource);
        let changes = vec![ConfigChange { resource, ops, replace: false }];
        let Reply::AlterConfigs(mut results) = self.run(&Command::AlterConfigs { changes, validate_only: false })
        else {
            panic!("wrong reply")
        };
        results.remove(0).1
    }

    fn propose_isr(&mut self, isr: &[NodeId]) {
        let result = self.alter_partition(self.partition("t").leader, self.isr_change("t", isr));
        assert!(matches!(code(result), None | Some(ErrorCode::NewLeaderElected)));
    }

    fn balance_leaders(&mut self) {
        let mut draft = Draft::new(self.image.clone());
        balance_leaders(&mut draft, &self.defaults);
        self.commit_records(draft.into_records());
    }

    fn has_maintenance_setting(&self) -> bool {
        self.image.cluster_config().is_some_and(|values| values.contains_key(MAINTENANCE_BROKERS))
    }
}

#[test]
fn leadership_stays_away_until_the_mode_ends() {
    let mut cluster = Cluster::of(3);
    cluster.assigned("t", &[1, 2, 3]);
    cluster.maintenance(ConfigOpKind::Append, "1").unwrap();
    assert_eq!(cluster.partition("t").leader, 2);
    assert_eq!(cluster.partition("t").isr[..], [1, 2, 3]);

    cluster.fence(1);
    cluster.register(registration(1, 2), false).unwrap();
    cluster.heartbeat(1, |_| {});
    cluster.propose_isr(&[1, 2, 3]);
    cluster.balance_leaders();
    cluster.run(&Command::ElectLeaders { unclean: false, partitions: None });
    assert_eq!(cluster.partition("t").leader, 2);

    cluster.fence(2);
    assert_eq!(cluster.partition("t").leader, 3);

    cluster.maintenance(ConfigOpKind::Subtract, "1").unwrap();
    assert_eq!(cluster.partition("t").leader, 1);
    assert!(!cluster.has_maintenance_setting());
}

#[test]
fn the_only_in_sync_replica_leads_until_another_catches_up() {
    let mut cluster = Cluster::of(2);
    cluster.assigned("t", &[2, 1]);
    cluster.maintenance(ConfigOpKind::Append, "1").unwrap();
    cluster.fence(2);
    assert_eq!(cluster.partition("t").leader, 1);

    cluster.heartbeat(2, |_| {});
    cluster.propose_isr(&[1, 2]);
    assert_eq!(cluster.partition("t").leader, 2);
}

#[test]
fn new_partitions_get_another_leader() {
    let mut cluster = Cluster::of(3);
    cluster.maintenance(ConfigOpKind::Append, "1").unwrap();
    cluster.assigned("assigned", &[1, 2]);
    cluster.create(NewTopic::new("single", 6, 1)).unwrap();
    cluster.create(NewTopic::new("triple", 6, 3)).unwrap();
    assert!(cluster.image.topics().flat_map(|topic| &topic.partitions).all(|partition| partition.leader != 1));
}

#[test]
fn leader_balancing_corrects_an_earlier_controller() {
    let mut cluster = Cluster::of(2);
    cluster.assigned("t", &[1, 2]);
    let resource = ConfigResource::new(ResourceKind::Broker, "");
    cluster.commit_records(vec![Record::config(resource, MAINTENANCE_BROKERS, Some("1".to_owned()))]);
    cluster.balance_leaders();
    assert_eq!(cluster.partition("t").leader, 2);
}

#[test]
fn only_registered_brokers_are_listed() {
    let mut cluster = Cluster::of(2);
    assert_eq!(code(cluster.maintenance(ConfigOpKind::Append, "9")), Some(ErrorCode::BrokerIdNotRegistered));
    assert_eq!(code(cluster.maintenance(ConfigOpKind::Set, "one")), Some(ErrorCode::InvalidConfig));
    assert_eq!(code(cluster.maintenance_of("1", ConfigOpKind::Set, "1")), Some(ErrorCode::InvalidConfig));

    cluster.maintenance(ConfigOpKind::Set, "2, 01").unwrap();
    cluster.maintenance(ConfigOpKind::Subtract, "1").unwrap();
    cluster.lose(2);
    assert!(!cluster.has_maintenance_setting());
}
