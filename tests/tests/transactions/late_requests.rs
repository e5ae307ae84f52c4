//! A request of one version 1 transaction arrives during the next one.

use anyhow::{Result, ensure};
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{
    ApiKey, DescribeTransactionsRequest, TopicName, TransactionalId, WriteTxnMarkersRequest,
};
use millrace_tests::chaos::JavaWriter;
use millrace_tests::checker::TxnOutcome;
use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::harness::{Peer, kafka_jars, older_client_jars};
use millrace_tests::wait::wait_for;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerGroupMetadata};
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseProducer, BaseRecord, DefaultProducerContext, Producer, ThreadedProducer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

use super::{TIMEOUT, begin, commit, expect, producer};
use crate::holding_proxy::{Held, Proxy};

const ID: &str = "id";
const GROUP: &str = "group";
const STATE: &str = "__transaction_state";
const OFFSETS: &str = "__consumer_offsets";
/// Coordinates the transactions, and leads t-1.
const COORDINATOR: i32 = 1;
/// Coordinates the group, and leads t-0.
const LEADER: i32 = 2;
/// The first version of AddPartitionsToTxn that brokers send.
const FROM_BROKER: i16 = 4;

struct Setup {
    producer: BaseProducer,
    group: ConsumerGroupMetadata,
    proxies: Vec<Proxy>,
    cluster: Cluster,
}

impl Setup {
    fn start() -> Result<Setup> {
        let mut cluster = Plan::combined(Peer::Millrace, 1)
            .broker(LEADER)
            .set("transaction.state.log.num.partitions", "1")
            .set("transaction.state.log.replication.factor", "1")
            .set("transaction.state.log.min.isr", "1")
            .set("offsets.topic.num.partitions", "1")
            .set("offsets.topic.replication.factor", "1")
            .prepare()?;
        let mut proxies = Vec::new();
        for id in cluster.ids() {
            let proxy = Proxy::start(cluster.addr(id))?;
            let spec = cluster.spec_mut(id)?;
            *spec = spec.clone().set("advertised.listeners", &format!("PLAINTEXT://{}", proxy.addr));
            cluster.spawn(id)?;
            proxies.push(proxy);
        }
        cluster.wait_formed(TIMEOUT)?;

        let assignment = vec![vec![LEADER], vec![COORDINATOR]];
        cluster.create(&NewTopic { name: "t", partitions: -1, replicas: -1, assignment, configs: vec![] })?;
        cluster.wait("a group coordinator", TIMEOUT, |cluster| Ok(cluster.connect(LEADER)?.coordinator(GROUP).ok()))?;
        let producer = producer(&cluster, ID, "600000")?;
        let consumer: BaseConsumer = ClientConfig::new().set("group.id", GROUP).create()?;

        let mut setup = Setup { producer, group: consumer.group_metadata().unwrap(), proxies, cluster };
        setup.move_to(STATE, COORDINATOR)?;
        setup.move_to(OFFSETS, LEADER)?;
        Ok(setup)
    }

    fn move_to(&mut self, topic: &str, broker: i32) -> Result<()> {
        ensure!(self.cluster.connect(broker)?.reassign(topic, 0, Some(&[broker]))? == 0);
        for id in self.cluster.ids() {
            self.cluster.wait("the reassignment", TIMEOUT, |cluster| {
                let partitions = cluster.connect(id)?.partitions(topic)?;
                Ok(partitions.first().filter(|partition| partition.replicas == [broker]).map(drop))
            })?;
        }
        Ok(())
    }

    /// Runs `action`, whose first request of `api` to `broker` is held while its sender is disconnected.
    fn hold(&self, broker: i32, api: ApiKey, action: impl FnOnce() -> Result<()>) -> Result<Held> {
        let held = self.proxies[broker as usize - 1].hold(api, 0);
        let disconnected = std::thread::spawn(move || held.recv_timeout(TIMEOUT)?.disconnect_sender());
        action()?;
        disconnected.join().unwrap()
    }

    fn write(&self, key: &str, offset: i64) -> Result<()> {
        begin(&self.producer, key)?;
        let mut offsets = TopicPartitionList::new();
        offsets.add_partition_offset("t", 0, Offset::Offset(offset))?;
        Ok(self.producer.send_offsets_to_transaction(&offsets, &self.group, TIMEOUT)?)
    }

    fn end(&self, commits: bool) -> Result<()> {
        if commits {
            Ok(self.producer.commit_transaction(TIMEOUT)?)
        } else {
            Ok(self.producer.abort_transaction(TIMEOUT)?)
        }
    }

    fn describe(&self) -> Result<TransactionState> {
        let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![TransactionalId(ID.into())]);
        Ok(self.cluster.connect(COORDINATOR)?.request(0, &request)?.transaction_states.remove(0))
    }

    /// Checks that only the transaction that wrote `key` and `offset` has taken effect.
    fn expect_only(&mut self, key: &str, offset: i64) -> Result<()> {
        // This begins only after all earlier markers are written.
        commit(&self.producer, "last")?;
        expect(&mut self.cluster, &[key, "last"])?;
        assert_eq!(self.cluster.connect(LEADER)?.committed(GROUP, "t", 0)?, (0, offset));
        Ok(())
    }
}

/// Runs two transactions with opposite outcomes. `deliver` gets a request of the first while the second is open.
fn two_transactions(broker: i32, api: ApiKey, deliver: fn(&mut Setup, Held) -> Result<()>) -> Result<()> {
    for first_commits in [false, true] {
        let mut setup = Setup::start()?;
        let held = setup.hold(broker, api, || {
            setup.write("first", 1)?;
            setup.end(first_commits)
        })?;

        setup.write("second", 2)?;
        deliver(&mut setup, held)?;
        setup.end(!first_commits)?;

        if first_commits {
            setup.expect_only("first", 1)?;
        } else {
            setup.expect_only("second", 2)?;
        }
    }
    Ok(())
}

#[test]
fn a_late_marker_has_no_effect() -> Result<()> {
    two_transactions(LEADER, ApiKey::WriteTxnMarkers, |_, held| held.deliver())
}

#[test]
fn a_late_marker_has_no_effect_after_a_crash_of_the_leader() -> Result<()> {
    two_transactions(LEADER, ApiKey::WriteTxnMarkers, |setup, held| {
        setup.cluster.kill9(LEADER)?;
        setup.cluster.start_node(LEADER)?;
        setup.cluster.wait("the group to load", TIMEOUT, |cluster| {
            Ok((cluster.connect(LEADER)?.committed(GROUP, "t", 0)?.0 == 0).then_some(()))
        })?;
        held.duplicate(setup.cluster.connect(LEADER)?)
    })
}

#[test]
fn a_late_marker_has_no_effect_after_the_coordinator_and_the_partition_moved() -> Result<()> {
    two_transactions(LEADER, ApiKey::WriteTxnMarkers, |setup, held| {
        setup.move_to(STATE, LEADER)?;
        setup.move_to("t", COORDINATOR)?;
        setup.move_to("t", LEADER)?;
        held.deliver()
    })
}

#[test]
fn a_late_end_txn_has_no_effect() -> Result<()> {
    two_transactions(COORDINATOR, ApiKey::EndTxn, |_, held| held.deliver())
}

#[test]
fn a_late_end_txn_has_no_effect_after_the_coordinator_moved_and_returned() -> Result<()> {
    two_transactions(COORDINATOR, ApiKey::EndTxn, |setup, held| {
        setup.move_to(STATE, LEADER)?;
        setup.move_to(STATE, COORDINATOR)?;
        wait_for("the load", TIMEOUT, || Ok((setup.describe()?.error_code == 0).then_some(())))?;
        held.deliver()
    })
}

/// A request of an aborted transaction arrives just before the next one commits.
fn two_transactions_of_older_java(broker: i32, api: ApiKey) -> Result<()> {
    let mut setup = Setup::start()?;
    let mut writer = JavaWriter::start(&older_client_jars()?, &setup.cluster.bootstrap(), "t", 2, "java", TIMEOUT)?;
    let mut transact = |key: &str, outcome: TxnOutcome| {
        let found = writer.transact(&[(key.to_owned(), Some(0))], outcome == TxnOutcome::Committed)?;
        ensure!(found == outcome, "{key}: {found:?}");
        Ok(())
    };

    let late = setup.hold(broker, api, || transact("aborted", TxnOutcome::Aborted))?;
    let end = setup.proxies[COORDINATOR as usize - 1].hold(ApiKey::EndTxn, 0);
    let delivered = std::thread::spawn(move || {
        let end = end.recv_timeout(TIMEOUT)?;
        late.deliver()?;
        end.resume()
    });
    transact("committed", TxnOutcome::Committed)?;
    delivered.join().unwrap()?;

    transact("last", TxnOutcome::Committed)?;
    expect(&mut setup.cluster, &["committed", "last"])
}

#[test]
fn a_late_marker_has_no_effect_on_an_older_java_client() -> Result<()> {
    two_transactions_of_older_java(LEADER, ApiKey::WriteTxnMarkers)
}

#[test]
fn a_late_end_txn_has_no_effect_on_an_older_java_client() -> Result<()> {
    two_transactions_of_older_java(COORDINATOR, ApiKey::EndTxn)
}

#[test]
fn a_late_offset_commit_has_no_effect() -> Result<()> {
    two_transactions(LEADER, ApiKey::TxnOffsetCommit, |_, held| held.deliver())
}

#[test]
fn a_late_add_partitions_begins_no_transaction() -> Result<()> {
    let setup = Setup::start()?;
    setup.hold(COORDINATOR, ApiKey::AddPartitionsToTxn, || commit(&setup.producer, "only"))?.deliver()?;
    assert_ne!(&*setup.describe()?.transaction_state, "Ongoing");
    Ok(())
}

#[test]
fn a_record_is_not_taken_for_a_duplicate_of_an_aborted_one() -> Result<()> {
    let mut setup = Setup::start()?;
    commit(&setup.producer, "first")?;
    expect(&mut setup.cluster, &["first"])?;
    drop(setup.producer);

    // The abort must find the batch waiting for its retry.
    let producer: ThreadedProducer<DefaultProducerContext> = ClientConfig::new()
        .set("bootstrap.servers", setup.cluster.bootstrap())
        .set("transactional.id", ID)
        .set("retry.backoff.ms", "300000")
        .set("retry.backoff.max.ms", "300000")
        .create()?;
    let write = |key: &str, partitions: i32| {
        producer.begin_transaction()?;
        for partition in 0..partitions {
            producer.send(BaseRecord::to("t").partition(partition).key(key).payload("")).map_err(|(error, _)| error)?;
        }
        anyhow::Ok(())
    };
    producer.init_transactions(TIMEOUT)?;
    producer.client().fetch_metadata(Some("t"), TIMEOUT)?;

    let held = setup.proxies[LEADER as usize - 1].hold(ApiKey::Produce, 0);
    write("aborted", 1)?;
    let held = held.recv_timeout(TIMEOUT)?;
    let reconnected = setup.proxies[LEADER as usize - 1].hold(ApiKey::ApiVersions, 0);
    held.disconnect_sender()?.deliver()?;
    reconnected.recv_timeout(TIMEOUT)?.resume()?;
    producer.abort_transaction(TIMEOUT)?;

    write("committed", 2)?;
    if let Err(error) = producer.commit_transaction(TIMEOUT) {
        ensure!(matches!(&error, KafkaError::Transaction(error) if error.txn_requires_abort()), "{error}");
        producer.abort_transaction(TIMEOUT)?;
        write("committed", 2)?;
        producer.commit_transaction(TIMEOUT)?;
    }
    write("last", 2)?;
    producer.commit_transaction(TIMEOUT)?;
    expect(&mut setup.cluster, &["first", "committed", "last"])
}

#[test]
fn a_coordinator_adds_no_partition_of_another_topic_with_the_same_name() -> Result<()> {
    let mut setup = Setup::start()?;
    let verification = setup.proxies[COORDINATOR as usize - 1].hold(ApiKey::AddPartitionsToTxn, FROM_BROKER);
    let mut writer = JavaWriter::start(&kafka_jars()?, &setup.cluster.bootstrap(), "t", 1, ID, TIMEOUT)?;
    let written = std::thread::spawn(move || writer.transact(&[("key".to_owned(), Some(0))], false));
    let verification = verification.recv_timeout(TIMEOUT)?;

    ensure!(setup.cluster.connect(COORDINATOR)?.delete_topic("t")? == 0);
    setup.cluster.create_topic("t", 1, 1, &[])?;
    verification.duplicate(setup.cluster.connect(COORDINATOR)?)?;
    assert_eq!(&*setup.describe()?.transaction_state, "Empty");

    verification.resume()?;
    written.join().unwrap().map(drop)
}

/// The eviction of another producer's marker voids a verification in the same way.
#[test]
fn a_voided_verification_is_repeated() -> Result<()> {
    let mut setup = Setup::start()?;
    let verification = setup.proxies[COORDINATOR as usize - 1].hold(ApiKey::AddPartitionsToTxn, FROM_BROKER);
    let producer = &setup.producer;
    std::thread::scope(|scope| {
        let committed = scope.spawn(|| commit(producer, "only"));
        let verification = verification.recv_timeout(TIMEOUT)?;

        let state = setup.describe()?;
        let topic = WritableTxnMarkerTopic::default().with_name(TopicName("t".into())).with_partition_indexes(vec![0]);
        let marker = WritableTxnMarker::default()
            .with_producer_id(state.producer_id)
            .with_producer_epoch(state.producer_epoch)
            .with_topics(vec![topic]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        assert_eq!(
            setup.cluster.connect(LEADER)?.request(1, &request)?.markers[0].topics[0].partitions[0].error_code,
            0
        );

        verification.resume()?;
        committed.join().unwrap()
    })?;
    expect(&mut setup.cluster, &["only"])
}
