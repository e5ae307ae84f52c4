//! The permissions of the APIs for the lease tables.

use std::time::{Duration, Instant};

use millrace_core::Broker;
use millrace_frontend::cluster::put;
use millrace_leases::{Action, Command, Condition, Definition, Value, Write};
use millrace_metadata::acl::{Operation, ResourceKind};
use millrace_metadata::command::{DocumentChange, NewTopic};
use millrace_metadata::document::{ABSENT, LEASE_TABLES_KEY};
use millrace_metadata::names::LEASE_TABLES;
use millrace_wire::extensions::{DescribeAwsConsumersRequest, LeaseTablesRequest};

use super::TIMEOUT;
use super::cases::{CLUSTER_DENIED, Case, Denial, Grant, TOPIC, case, cluster, topic};

/// A KCL application that reads [`TOPIC`].
const APPLICATION: &str = "kcl-application";

pub async fn prepare(broker: &Broker) {
    let create_topic = Some(NewTopic::new(LEASE_TABLES, 1, 1));
    let changes = vec![DocumentChange { create_topic, ..put(LEASE_TABLES_KEY, ABSENT, &()).unwrap() }];
    broker.submit_and_apply(millrace_metadata::Command::AlterDocuments { changes }).await.unwrap();

    let stream = format!("1:{TOPIC}:1");
    let lease = [("leaseKey", "shardId-0"), ("streamName", &stream), ("checkpoint", "TRIM_HORIZON")];
    let item = lease.map(|(name, text)| (name.to_owned(), Value::Text(text.to_owned()))).into();
    let write = Write { table: APPLICATION.to_owned(), item, condition: Condition::ALWAYS, action: Action::Put };
    let definition = Definition { key: "leaseKey".to_owned(), ..Definition::default() };

    let started = Instant::now();
    while broker.coordinators.leases.items(|_, _| true).is_err() {
        assert!(started.elapsed() < TIMEOUT, "the lease tables were not loaded");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    for command in [
        Command::CreateTable { name: APPLICATION.to_owned(), definition },
        Command::Write { writes: vec![write], token: None },
    ] {
        broker.coordinators.leases.execute(&command).unwrap().await.unwrap().unwrap();
    }
}

pub fn cases() -> Vec<Case> {
    use Operation::{ClusterAction, Describe};
    let application = Grant(Describe, ResourceKind::Group, APPLICATION);
    let describe = DescribeAwsConsumersRequest::default;
    vec![
        case(0, LeaseTablesRequest::default(), &[cluster(ClusterAction)], CLUSTER_DENIED),
        case(0, describe(), &[application], Denial::Omitted(APPLICATION)).or(cluster(Describe)),
        case(0, describe(), &[cluster(Describe)], Denial::Omitted(APPLICATION)).or(application),
        case(0, describe(), &[application, topic(Describe)], Denial::Omitted(TOPIC)).or(cluster(Describe)),
    ]
}
