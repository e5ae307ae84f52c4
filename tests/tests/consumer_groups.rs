//! Groups of the consumer protocol (KIP-848) through librdkafka and Kafka's tools.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, GroupId, ListGroupsRequest};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{self, Peer, kafka_tool};
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

const TIMEOUT: Duration = Duration::from_secs(90);

fn start(nodes: i32) -> Result<Cluster> {
    let settings = [
        ("group.consumer.min.heartbeat.interval.ms", "100"),
        ("group.consumer.heartbeat.interval.ms", "100"),
        ("group.initial.rebalance.delay.ms", "0"),
        ("offsets.topic.num.partitions", "1"),
    ];
    let plan = settings.iter().fold(Plan::combined(Peer::from_env(), nodes), |plan, (key, value)| plan.set(key, value));
    let mut cluster = Cluster::start(&plan)?;
    cluster.create_topic("t", 6, nodes as i16, &[])?;
    Ok(cluster)
}

fn consumer(cluster: &Cluster, subscription: &str, settings: &[(&str, &str)]) -> Result<BaseConsumer> {
    let mut config = ClientConfig::from_iter(settings.iter().map(|(key, value)| (key.to_string(), value.to_string())));
    let consumer: BaseConsumer = config.set("bootstrap.servers", cluster.bootstrap()).set("group.id", "g").create()?;
    consumer.subscribe(&[subscription])?;
    Ok(consumer)
}

const MODERN: &[(&str, &str)] = &[("group.protocol", "consumer")];

/// Waits until the consumers share `total` partitions evenly, and returns those of each.
fn settle(cluster: &mut Cluster, consumers: &[&BaseConsumer], total: usize) -> Result<Vec<BTreeSet<String>>> {
    let mut overlap = false;
    let shares = cluster.wait("an even assignment", TIMEOUT, |_| {
        for consumer in consumers.iter() {
            drop(consumer.poll(Duration::from_millis(10)));
        }
        let mut shares = Vec::new();
        for consumer in consumers {
            let list = consumer.assignment()?;
            shares
                .push(BTreeSet::from_iter(list.elements().iter().map(|p| format!("{}-{}", p.topic(), p.partition()))));
        }
        overlap |= BTreeSet::from_iter(shares.iter().flatten()).len() < shares.iter().flatten().count();
        Ok(shares.iter().all(|share| share.len() == total / consumers.len()).then_some(shares))
    })?;
    ensure!(!overlap, "two consumers owned one partition");
    Ok(shares)
}

fn group_type(cluster: &Cluster) -> Result<String> {
    let request = ListGroupsRequest::default();
    Ok(cluster.connect(1)?.request(5, &request)?.groups[0].group_type.to_ascii_lowercase())
}

#[test]
fn subscriptions_have_the_syntax_of_re2() -> Result<()> {
    const INVALID_REGULAR_EXPRESSION: i16 = 128;
    let mut cluster = start(1)?;
    cluster.create_topic("orders.eu", 1, 1, &[])?;
    let mut conn = cluster.connect(1)?;
    let join = |group: &str, regex: &'static str| {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(group.to_owned().into()))
            .with_member_id("m".into())
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_regex(Some(regex.into()))
            .with_topic_partitions(Some(Vec::new()))
    };

    for regex in [r"orders\.[\w.-]{1,30}", r"orders[\w-.]+", r"\Qorders.eu\E.*"] {
        let assigned = cluster.wait("an assignment", TIMEOUT, |_| {
            if conn.coordinator(regex).is_err() {
                return Ok(None);
            }
            let response = conn.request(1, &join(regex, regex))?;
            ensure!(response.error_code != INVALID_REGULAR_EXPRESSION, "{regex}: {:?}", response.error_message);
            Ok(response.assignment.map(|assignment| assignment.topic_partitions).filter(|topics| !topics.is_empty()))
        })?;
        assert_eq!(Vec::from_iter(assigned.iter().map(|topic| topic.partitions.len())), [1], "{regex}");
    }

    for regex in ["(?x) orders", "orders.**", "("] {
        assert_eq!(conn.request(1, &join("refused", regex))?.error_code, INVALID_REGULAR_EXPRESSION, "{regex}");
    }
    assert_eq!(conn.request(5, &ListGroupsRequest::default())?.groups.len(), 3);
    Ok(())
}

#[test]
fn members_keep_their_partitions_across_a_join_and_a_coordinator_crash() -> Result<()> {
    let mut cluster = start(3)?;
    let (first, second) = (consumer(&cluster, "t", MODERN)?, consumer(&cluster, "^t.*", MODERN)?);
    let before = settle(&mut cluster, &[&first, &second], 6)?;
    let coordinator = cluster.on_any_broker(|conn| conn.coordinator("g"))?;
    cluster.kill9(coordinator)?;
    let third = consumer(&cluster, "t", MODERN)?;
    let after = settle(&mut cluster, &[&first, &second, &third], 6)?;
    ensure!(after[0].is_subset(&before[0]) && after[1].is_subset(&before[1]), "{before:?} became {after:?}");
    cluster.start_node(coordinator)?;
    drop((first, third));
    cluster.create_topic("t2", 2, 3, &[])?;
    settle(&mut cluster, &[&second], 8).map(drop)
}

#[test]
fn a_running_group_changes_its_protocol_and_back() -> Result<()> {
    for strategy in ["range", "cooperative-sticky"] {
        let mut cluster = start(1)?;
        let settings = [("partition.assignment.strategy", strategy), ("heartbeat.interval.ms", "100")];
        let classic = consumer(&cluster, "t", &settings)?;
        settle(&mut cluster, &[&classic], 6)?;
        let modern = consumer(&cluster, "t", MODERN)?;
        settle(&mut cluster, &[&classic, &modern], 6)?;
        let late = consumer(&cluster, "t", &settings)?;
        settle(&mut cluster, &[&classic, &modern, &late], 6)?;
        assert_eq!(group_type(&cluster)?, "consumer");
        drop(modern);
        settle(&mut cluster, &[&classic, &late], 6)?;
        assert_eq!(group_type(&cluster)?, "classic");
    }
    Ok(())
}

#[test]
fn kafkas_consumer_resumes_and_both_tools_describe_its_group() -> Result<()> {
    let (cluster, run) =
        (start(1)?, |class: &str, line: String| kafka_tool(&[], class, &Vec::from_iter(line.split(' '))));
    let bootstrap = cluster.bootstrap();
    let producer: BaseProducer = ClientConfig::new().set("bootstrap.servers", &bootstrap).create()?;
    for value in ["a", "b", "c"] {
        producer.send(BaseRecord::<(), _>::to("t").partition(0).payload(value)).map_err(|(error, _)| error)?;
    }
    producer.flush(TIMEOUT)?;
    let common = format!("--bootstrap-server {bootstrap} --group g");
    let consume =
        format!("{common} --topic t --from-beginning --max-messages 1 --command-property group.protocol=consumer");
    for expected in ["a", "b"] {
        let printed = run("org.apache.kafka.tools.consumer.ConsoleConsumer", consume.clone())?;
        ensure!(printed.lines().any(|line| line == expected), "{printed}");
    }
    let state =
        run("org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", format!("{common} --describe --state"))?;
    ensure!(state.contains("uniform") && state.contains("Empty"), "{state}");
    let mut millrace = std::process::Command::new(harness::program("millrace"));
    let output = millrace.env("MILLRACE_BOOTSTRAP_SERVER", bootstrap).args(["group", "describe", "g"]).output()?;
    ensure!(output.status.success() && String::from_utf8_lossy(&output.stdout).contains("Empty"), "{output:?}");
    Ok(())
}
