//! ACLs set with Kafka's tool, for two clients at different addresses. One may do everything, and the other may read
//! topics that start with `orders`. `PEER=kafka` validates the test.

use std::net::IpAddr;
use std::time::Duration;

use kafka_protocol::messages::{DescribeAclsRequest, InitProducerIdRequest, MetadataRequest};
use millrace_tests::harness::{Broker, Peer, Spec, kafka_tool, proc};
use millrace_tests::raw::{Conn, FetchPart, ProducePart, sample_batch};

const TIMEOUT: Duration = Duration::from_secs(60);
const ADMIN: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(127, 0, 0, 1));
const READER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(127, 0, 0, 2));
const TOPICS: [&str; 3] = ["orders", "orders-eu", "secret"];
const NONE: i16 = 0;
const TOPIC_DENIED: i16 = 29;
const CLUSTER_DENIED: i16 = 31;

fn acls(broker: &Broker, args: &[&str]) -> anyhow::Result<String> {
    let address = broker.addr();
    let args = [&["--bootstrap-server", address.as_str()], args].concat();
    kafka_tool(&[], "org.apache.kafka.tools.AclCommand", &args)
}

fn connect(broker: &Broker, from: IpAddr) -> anyhow::Result<Conn> {
    Conn::connect_from(from, broker.spec.socket())
}

fn fetch(conn: &mut Conn, topic: &str) -> anyhow::Result<i16> {
    Ok(conn.fetch(&FetchPart { topic, partition: 0, offset: 0, max_bytes: 1 << 20 }, 0)?.error)
}

fn produce(conn: &mut Conn, topic: &str) -> anyhow::Result<i16> {
    Ok(conn.produce(&ProducePart { topic, partition: 0, batch: &sample_batch(100, 100) }, -1)?.error)
}

/// The topic names in a Metadata response for all topics.
fn listed(conn: &mut Conn) -> anyhow::Result<Vec<String>> {
    let request = MetadataRequest::default().with_topics(None).with_allow_auto_topic_creation(false);
    let mut names: Vec<String> =
        conn.request(12, &request)?.topics.into_iter().filter_map(|t| Some(t.name?.to_string())).collect();
    names.sort();
    Ok(names)
}

/// Returns the error code and the number of resources from DescribeAcls.
fn describe_acls(conn: &mut Conn) -> anyhow::Result<(i16, usize)> {
    const ANY: i8 = 1;
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_pattern_type_filter(ANY)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let response = conn.request(3, &request)?;
    Ok((response.error_code, response.resources.len()))
}

/// Sends InitProducerId, as every current producer does by default.
fn init_producer_id(conn: &mut Conn) -> anyhow::Result<i16> {
    // The broker first has to get a block of ids from the controller.
    const LOADING: i16 = 14;
    let request = InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(60_000);
    proc::wait_for("a producer id", TIMEOUT, || {
        let error = conn.request(4, &request)?.error_code;
        Ok((error != LOADING).then_some(error))
    })
}

fn assert_permissions(broker: &Broker) -> anyhow::Result<()> {
    let (mut admin, mut restricted) = (connect(broker, ADMIN)?, connect(broker, READER)?);
    for topic in TOPICS {
        assert_eq!(produce(&mut admin, topic)?, NONE);
        assert_eq!(produce(&mut restricted, topic)?, TOPIC_DENIED);
        let reads = if topic == "secret" { TOPIC_DENIED } else { NONE };
        assert_eq!(fetch(&mut restricted, topic)?, reads, "{topic}");
    }
    assert_eq!(listed(&mut admin)?, TOPICS);
    assert_eq!(listed(&mut restricted)?, TOPICS[..2]);
    assert_eq!(
        (init_producer_id(&mut restricted)?, describe_acls(&mut restricted)?),
        (CLUSTER_DENIED, (CLUSTER_DENIED, 0))
    );
    assert_eq!(describe_acls(&mut admin)?, (NONE, 4));
    Ok(())
}

#[test]
fn acls_are_enforced_survive_a_restart_and_can_be_deleted() -> anyhow::Result<()> {
    let spec = Spec::new(Peer::from_env())?
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("allow.everyone.if.no.acl.found", "true");
    let broker = Broker::start(&spec)?;
    for topic in TOPICS {
        Conn::open(spec.port)?.create_and_wait(topic, 1, &[])?;
    }
    let admin = ["--add", "--allow-principal", "User:ANONYMOUS", "--allow-host", "127.0.0.1"];
    acls(&broker, &[&admin[..], &["--operation", "All", "--cluster"]].concat())?;
    proc::wait_for("the first ACL", TIMEOUT, || {
        Ok((describe_acls(&mut connect(&broker, ADMIN)?)?.1 == 1).then_some(()))
    })?;
    // Topics without ACLs are open to all, regardless of the cluster's ACLs.
    let mut restricted = connect(&broker, READER)?;
    assert_eq!((init_producer_id(&mut restricted)?, produce(&mut restricted, "orders")?), (NONE, NONE));
    acls(&broker, &[&admin[..], &["--operation", "All", "--topic", "*", "--group", "*"]].concat())?;
    let orders = ["--operation", "Read", "--topic", "orders", "--resource-pattern-type", "prefixed"];
    let reader = ["--allow-principal", "User:*", "--allow-host", "127.0.0.2"];
    acls(&broker, &[&["--add"], &reader[..], &orders[..]].concat())?;
    proc::wait_for("the ACLs", TIMEOUT, || Ok((describe_acls(&mut connect(&broker, ADMIN)?)?.1 == 4).then_some(())))?;
    assert_permissions(&broker)?;

    broker.stop()?;
    let broker = Broker::start(&spec)?;
    assert_permissions(&broker)?;

    let shown = acls(&broker, &["--list", "--topic", "orders", "--resource-pattern-type", "match"])?;
    assert!(shown.contains("patternType=PREFIXED") && shown.contains("host=127.0.0.2, operation=READ"), "{shown}");
    let mut restricted = connect(&broker, READER)?;
    acls(&broker, &[&["--remove", "--force"], &reader[..], &orders[..]].concat())?;
    // The deletion also applies to an open connection.
    proc::wait_for("the denial", TIMEOUT, || Ok((fetch(&mut restricted, "orders")? == TOPIC_DENIED).then_some(())))?;
    broker.stop().map(|_| ())
}
