//! Client quotas, set with Kafka's own tool: clients over their quota are slowed down by the broker whatever they do, and
//! others notice nothing. `PEER=kafka` tries the test itself.

mod beside;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Duration, Instant};

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, FetchRequest, MetadataRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use millrace_tests::bench::load::ready_batch;
use millrace_tests::harness::{Broker, Peer, Spec, kafka_tool, proc};
use millrace_tests::raw::{Conn, ProducePart};

const TOPIC: &str = "t";
const LIMIT: Duration = Duration::from_secs(10);
const MIB: f64 = (1 << 20) as f64;
const GREEDY: &str = "greedy";
const QUOTA_EXCEEDED: i16 = 89;

static TURN: RwLock<()> = RwLock::new(());

/// For a test that measures what a machine with nothing else to do can.
fn alone() -> RwLockWriteGuard<'static, ()> {
    TURN.write().unwrap_or_else(PoisonError::into_inner)
}

/// For those that measure clients which wait most of the time.
fn together() -> RwLockReadGuard<'static, ()> {
    TURN.read().unwrap_or_else(PoisonError::into_inner)
}

fn start() -> anyhow::Result<Broker> {
    let broker = Broker::start(&Spec::new(Peer::from_env())?)?;
    Conn::open(broker.spec.port)?.create_and_wait(TOPIC, 1, &[])?;
    Ok(broker)
}

fn configs(broker: &Broker, action: &[&str], entity: &str) -> anyhow::Result<String> {
    let address = broker.addr();
    let mut args = vec!["--bootstrap-server", &address];
    args.extend(action);
    args.extend(entity.split(' '));
    kafka_tool(&[], "kafka.admin.ConfigCommand", &args)
}

fn set(broker: &Broker, entity: &str, quota: &str) -> anyhow::Result<()> {
    configs(broker, &["--alter", "--add-config", quota], entity).map(drop)
}

fn remove(broker: &Broker, entity: &str, quota: &str) -> anyhow::Result<()> {
    configs(broker, &["--alter", "--delete-config", quota], entity).map(drop)
}

fn connect(broker: &Broker, client: &str) -> anyhow::Result<Conn> {
    Ok(Conn::open(broker.spec.port)?.named(client))
}

/// Writes as fast as it can for this long, and does not care for what it is told; returns MiB a second.
fn write(conn: &mut Conn, time: Duration) -> anyhow::Result<f64> {
    let batch = ready_batch(1 << 18, 1 << 10);
    let (begin, mut bytes) = (Instant::now(), 0);
    while begin.elapsed() < time {
        let answer = conn.produce(&ProducePart { topic: TOPIC, partition: 0, batch: &batch }, -1)?;
        anyhow::ensure!(answer.error == 0, "produce: error {}", answer.error);
        bytes += batch.len();
    }
    Ok(bytes as f64 / MIB / begin.elapsed().as_secs_f64())
}

/// Reads for this long from the beginning, and from there again when it has everything: how fast somebody reads does not
/// depend on how much was written before. Returns MiB a second, and whether an answer was empty because of the quota.
fn read(conn: &mut Conn, time: Duration, max_bytes: i32) -> anyhow::Result<(f64, bool)> {
    let (begin, mut bytes, mut starved, mut offset) = (Instant::now(), 0, false, 0);
    while begin.elapsed() < time {
        let part = FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(max_bytes);
        let topic = FetchTopic::default().with_topic(name(TOPIC)).with_partitions(vec![part]);
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(100)
            .with_min_bytes(1)
            .with_max_bytes(max_bytes)
            .with_topics(vec![topic]);
        let answer = conn.request(11, &request)?;
        let part = answer.responses.first().and_then(|topic| topic.partitions.first());
        let records = part.and_then(|part| part.records.clone()).unwrap_or_default();
        starved |= answer.throttle_time_ms > 0 && records.is_empty();
        anyhow::ensure!(answer.throttle_time_ms == 0 || records.is_empty(), "records, and told to wait");
        bytes += records.len();
        offset = if records.is_empty() { offset } else { next_offset(&records) };
        if part.is_some_and(|part| offset >= part.high_watermark) {
            offset = 0;
        }
    }
    Ok((bytes as f64 / MIB / begin.elapsed().as_secs_f64(), starved))
}

/// Behind the last whole batch.
fn next_offset(mut records: &[u8]) -> i64 {
    const HEAD: usize = 12;
    let mut next = 0;
    while let Some(head) = records.get(..27) {
        let base = i64::from_be_bytes(head[..8].try_into().unwrap());
        let len = HEAD + u32::from_be_bytes(head[8..HEAD].try_into().unwrap()) as usize;
        if records.len() < len {
            break;
        }
        next = base + i64::from(i32::from_be_bytes(head[23..27].try_into().unwrap())) + 1;
        records = &records[len..];
    }
    next
}

fn name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

/// Small writes, one after the other, until it is told to stop: their median time.
fn bystander(broker: &Broker, stop: &AtomicBool) -> anyhow::Result<Duration> {
    let (mut conn, batch) = (connect(broker, "bystander")?, ready_batch(100, 100));
    let mut times = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let begin = Instant::now();
        let answer = conn.produce(&ProducePart { topic: TOPIC, partition: 0, batch: &batch }, -1)?;
        anyhow::ensure!(answer.error == 0, "produce: error {}", answer.error);
        times.push(begin.elapsed());
        std::thread::sleep(Duration::from_millis(5));
    }
    times.sort();
    Ok(times[times.len() / 2])
}

fn near(what: &str, is: f64, wanted: f64, tolerance: f64) {
    eprintln!("{what}: {is:.2}, wanted {wanted:.2}");
    assert!((is / wanted - 1.0).abs() <= tolerance, "{what}: {is:.2} is not {wanted:.2}");
}

#[test]
fn a_producer_gets_its_rate_and_others_notice_nothing() -> anyhow::Result<()> {
    let _alone = alone();
    let broker = start()?;
    let entity = "--entity-type clients --entity-name greedy";
    set(&broker, entity, "producer_byte_rate=10485760")?;
    set(&broker, "--entity-type clients --entity-name reader", "consumer_byte_rate=5242880")?;
    let shown = configs(&broker, &["--describe"], entity)?;
    assert!(shown.contains("producer_byte_rate=1.048576E7"), "{shown}");

    let while_running = |work: &dyn Fn() -> anyhow::Result<f64>| {
        let stop = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let other = scope.spawn(|| bystander(&broker, &stop));
            let done = work();
            stop.store(true, Ordering::Relaxed);
            anyhow::Ok((done?, other.join().unwrap()?))
        })
    };
    let pause = || -> anyhow::Result<f64> {
        std::thread::sleep(Duration::from_secs(3));
        Ok(0.0)
    };
    let (_, quiet) = while_running(&pause)?;
    let (rate, busy) = while_running(&|| write(&mut connect(&broker, GREEDY)?, Duration::from_secs(20)))?;
    eprintln!("a small write takes {quiet:?} alone, {busy:?} beside the greedy one");
    // Kafka lets newcomers write ten seconds' worth at once.
    let tolerance = if broker.spec.peer == Peer::Kafka { 0.2 } else { 0.05 };
    near("MiB/s written in 20 s", rate, 10.0, tolerance);
    assert!(busy < quiet * 2 + Duration::from_millis(5), "{busy:?}, {quiet:?} alone");

    let (rate, starved) = read(&mut connect(&broker, "reader")?, Duration::from_secs(15), 1 << 20)?;
    near("MiB/s read in 15 s", rate, 5.0, if broker.spec.peer == Peer::Kafka { 0.5 } else { 0.08 });
    assert!(starved, "a consumer over its quota gets nothing");
    let (free, starved) = read(&mut connect(&broker, "modest")?, Duration::from_secs(1), 1 << 20)?;
    assert!(free > 50.0 && !starved, "{free} MiB/s without a quota");
    broker.stop().map(drop)
}

#[test]
fn the_most_specific_quota_holds_and_changes_are_felt_at_once() -> anyhow::Result<()> {
    const TIME: Duration = Duration::from_secs(4);
    let _together = together();
    let broker = start()?;
    // In rising precedence; the connection stays open all the time.
    let mut conn = connect(&broker, GREEDY)?;
    let steps = [
        ("--entity-type clients --entity-default", 4),
        ("--entity-type clients --entity-name greedy", 12),
        ("--entity-type users --entity-default", 3),
        ("--entity-type users --entity-name ANONYMOUS", 9),
        ("--entity-type users --entity-name ANONYMOUS --entity-type clients --entity-name greedy", 2),
    ];
    let free = write(&mut conn, Duration::from_secs(1))?;
    for (entity, rate) in steps {
        set(&broker, entity, &format!("producer_byte_rate={}", rate << 20))?;
        // What was used under the quota before is paid for, and what was saved up is used.
        write(&mut conn, Duration::from_secs(2))?;
        near(entity, write(&mut conn, TIME)?, f64::from(rate), 0.15);
    }
    for (entity, _) in steps {
        remove(&broker, entity, "producer_byte_rate")?;
    }
    let again = write(&mut conn, Duration::from_secs(1))?;
    eprintln!("{free:.0} MiB/s before, {again:.0} MiB/s after");
    assert!(again > free / 3.0 && again > 20.0, "{again} MiB/s without quotas, {free} before");
    assert_eq!(configs(&broker, &["--describe"], "--entity-type users --entity-type clients")?.trim(), "");
    broker.stop().map(drop)
}

/// Error and throttle time, in ms.
fn create(conn: &mut Conn, version: i16, topic: &str, partitions: i32) -> anyhow::Result<(i16, i32)> {
    let topic =
        CreatableTopic::default().with_name(name(topic)).with_num_partitions(partitions).with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let answer = conn.request(version, &request)?;
    Ok((answer.topics[0].error_code, answer.throttle_time_ms))
}

#[test]
fn topics_requests_and_connections_are_counted_too() -> anyhow::Result<()> {
    let _alone = alone();
    let broker = start()?;
    set(&broker, "--entity-type clients --entity-name admin", "controller_mutation_rate=2")?;
    set(&broker, "--entity-type clients --entity-name busy", "request_percentage=0.1")?;
    set(&broker, "--entity-type ips --entity-name 127.0.0.3", "connection_creation_rate=2")?;

    // Eleven windows' worth can be saved up; more is accepted once, and nothing until it is paid off.
    let mut admin = connect(&broker, "admin")?;
    assert_eq!(create(&mut admin, 7, "first", 24)?, (0, 0));
    let (error, wait) = create(&mut admin, 7, "second", 1)?;
    assert!(error == QUOTA_EXCEEDED && (100..=1_000).contains(&wait), "error {error}, wait {wait}");
    let begin = Instant::now();
    // Old clients are not refused; the connection is not read before the time is over.
    assert_eq!(create(&mut admin, 5, "second", 5)?.0, 0);
    assert!(begin.elapsed() >= Duration::from_millis(wait as u64 / 2), "{:?} of {wait} ms", begin.elapsed());
    assert_eq!(create(&mut connect(&broker, "another")?, 7, "third", 24)?, (0, 0));

    let mut busy = connect(&broker, "busy")?;
    let ask = MetadataRequest::default().with_topics(None);
    let wait = proc::wait_for("a throttled request", LIMIT, || {
        let wait = busy.request(9, &ask)?.throttle_time_ms;
        Ok((wait > 20).then_some(wait))
    })?;
    let begin = Instant::now();
    busy.request(9, &ask)?;
    assert!(
        wait <= 1_000 && begin.elapsed() >= Duration::from_millis(wait as u64 - 10),
        "{:?} of {wait}",
        begin.elapsed()
    );

    let address = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 3));
    let is_served = |address| {
        let asked = Conn::connect_from(address, broker.spec.socket()).and_then(|mut conn| conn.broker_count());
        asked.is_ok()
    };
    let served = (0..30).filter(|_| is_served(address)).count();
    assert!((20..30).contains(&served), "{served} connections");
    assert!((0..30).all(|_| is_served(IpAddr::V4(Ipv4Addr::LOCALHOST))));
    broker.stop().map(drop)
}
