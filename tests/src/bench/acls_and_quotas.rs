//! The CPU cost of ACLs, and the effect of a throttled producer on other clients.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{AlterClientQuotasRequest, CreateAclsRequest, DescribeAclsRequest};
use kafka_protocol::protocol::StrBytes;

use super::endpoint::Endpoint;
use super::latency::{self, Latencies};
use super::load::{self, Load, PARTITIONS, Route};
use super::scenarios::{Bench, Row, TOPIC, WARM_UP_GB};
use super::{GB, Meter, Variant, disk_stalls};
use crate::harness::{Broker, proc};
use crate::raw::Conn;

/// Row names for the command line.
pub const ROWS: [Row; 2] = [("acls", Bench::acls), ("quota", Bench::quota)];

/// Kafka's wire codes for the fields of an ACL.
const ANY: i8 = 1;
const ALL: i8 = 2;
const READ: i8 = 3;
const WRITE: i8 = 4;
const ALLOW: i8 = 3;
const CLUSTER: i8 = 4;
const TOPICS: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;

fn text(text: impl Into<String>) -> StrBytes {
    StrBytes::from_string(text.into())
}

fn acl((kind, pattern, name): (i8, i8, &str), user: &str, operation: i8) -> AclCreation {
    AclCreation::default()
        .with_resource_type(kind)
        .with_resource_pattern_type(pattern)
        .with_resource_name(text(name))
        .with_principal(text(format!("User:{user}")))
        .with_host(text("*"))
        .with_operation(operation)
        .with_permission_type(ALLOW)
}

/// A realistic mix: this client's ACLs, a few of other users on the same topic, and the rest on other topics. Every
/// tenth of the rest is prefixed.
fn acls(count: usize) -> Vec<AclCreation> {
    const SAME_TOPIC: usize = 20;
    let own = [(CLUSTER, LITERAL, "kafka-cluster"), (TOPICS, LITERAL, TOPIC)].map(|what| acl(what, "ANONYMOUS", ALL));
    let others = (own.len()..count).map(|n| {
        let (topic, user) = (format!("team-{}.events", n / 4), format!("app-{n}"));
        let pattern = if n.is_multiple_of(10) { PREFIXED } else { LITERAL };
        let what = if n < SAME_TOPIC { (TOPICS, LITERAL, TOPIC) } else { (TOPICS, pattern, topic.as_str()) };
        acl(what, &user, if n.is_multiple_of(2) { READ } else { WRITE })
    });
    own.into_iter().chain(others).collect()
}

/// Creates the ACLs and waits until the broker has applied them.
fn create_acls(broker: &Broker, count: usize) -> anyhow::Result<()> {
    const AT_ONCE: usize = 1_000;
    let mut conn = Conn::open(broker.port())?;
    for some in acls(count).chunks(AT_ONCE) {
        let response = conn.request(3, &CreateAclsRequest::default().with_creations(some.to_vec()))?;
        let error = response.results.iter().map(|result| result.error_code).find(|error| *error != 0);
        anyhow::ensure!(error.is_none(), "CreateAcls: error {error:?}");
    }
    let all = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_pattern_type_filter(ANY)
        .with_operation(ANY)
        .with_permission_type(ANY)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None);
    proc::wait_for("the ACLs", Duration::from_secs(30), || {
        let known: usize = conn.request(3, &all)?.resources.iter().map(|resource| resource.acls.len()).sum();
        Ok((known == count).then_some(()))
    })
}

/// Sets a client id's produce quota, in bytes per second.
fn set_quota(broker: &Broker, client: &str, rate: f64) -> anyhow::Result<()> {
    let entity = EntityData::default().with_entity_type(text("client-id")).with_entity_name(Some(text(client)));
    let quota = OpData::default().with_key(text("producer_byte_rate")).with_value(rate);
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![quota]);
    let response =
        Conn::open(broker.port())?.request(1, &AlterClientQuotasRequest::default().with_entries(vec![entry]))?;
    let error = response.entries.first().map(|entry| entry.error_code);
    anyhow::ensure!(error == Some(0), "AlterClientQuotas: error {error:?}");
    Ok(())
}

impl Bench {
    /// Alternates 16 KiB batches between a broker without an authorizer and one with many ACLs.
    fn acls(&mut self, variant: Variant) -> anyhow::Result<()> {
        const ACLS: usize = 10_000;
        const TURNS: usize = 20;
        const BATCH: usize = 16 << 10;
        const EACH_GB: f64 = 0.1;
        let with_authorizer = (self.options.spec(variant)?)
            .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .set("allow.everyone.if.no.acl.found", "true");
        let brokers = [Broker::start(&self.options.spec(variant)?)?, Broker::start(&with_authorizer)?];
        for broker in &brokers {
            Conn::open(broker.port())?.create_and_wait(TOPIC, PARTITIONS, variant.topic_configs())?;
        }
        create_acls(&brokers[1], ACLS)?;
        for broker in &brokers {
            self.produce(broker, BATCH, WARM_UP_GB)?;
        }
        let (mut cpu, mut bytes) = ([0.0; 2], [0; 2]);
        let whole = Meter::of(brokers.iter().map(Broker::pid).collect())?;
        for turn in 0..TURNS * 2 {
            // Each broker goes first in half of the rounds.
            let which = (turn + turn / 2) % 2;
            let meter = Meter::start(&brokers[which])?;
            bytes[which] += self.produce_on(&brokers[which], BATCH, EACH_GB)?.values;
            cpu[which] += meter.stop()?.cpu;
        }
        self.flag_noise("access rules", variant, &whole.stop()?);
        let [without, with] = [0, 1].map(|which| cpu[which] / (bytes[which] as f64 / GB));
        self.add("produce 16 KiB without an authorizer, broker CPU s/GB", variant, without);
        self.add("produce 16 KiB with 10,000 access rules, broker CPU s/GB", variant, with);
        self.add("added by 10,000 access rules, % of CPU", variant, (with / without - 1.0) * 100.0);
        brokers.into_iter().try_for_each(Broker::kill9)
    }

    /// One producer saturates its quota while others produce at a low rate.
    fn quota(&mut self, variant: Variant) -> anyhow::Result<()> {
        const GREEDY: &str = "greedy";
        const RATE: f64 = 10e6;
        const BATCH: usize = 128 << 10;
        const OTHERS: u32 = 500;
        let length = Duration::from_secs_f64((20.0 * self.options.scale).max(3.0));
        let broker = self.start_with_topic(variant)?;
        self.produce(&broker, BATCH, WARM_UP_GB)?;
        set_quota(&broker, GREEDY, RATE)?;
        let others = Route::to_one(&broker, PARTITIONS);
        let measure =
            |length| disk_stalls::during(|| latency::open_loop(&others, TOPIC, OTHERS, length, &self.options));
        measure(length / 4)?;
        let alone = measure(length)?;
        let stop = AtomicBool::new(false);
        let routes = Route::to_one(Endpoint::from(&broker).named(GREEDY), PARTITIONS);
        let load =
            Load { routes: &routes, topic: TOPIC, batch: BATCH, per_request: 1, total: u64::MAX, stop: Some(&stop) };
        let (beside, greedy) = std::thread::scope(|scope| {
            let greedy = scope.spawn(|| load::produce(&load, &self.options));
            let beside = measure(length);
            stop.store(true, Ordering::Relaxed);
            let greedy = greedy.join().unwrap_or_else(|_| anyhow::bail!("the producer panicked"));
            anyhow::Ok((beside?, greedy?))
        })?;
        let rate = greedy.values as f64 / 1e6 / greedy.wall.as_secs_f64();
        self.add("producer with a quota of 10 MB/s, MB/s in its first 20 s", variant, rate);
        let mut report = |what: &str, (latencies, stall_ms): &(Latencies, f64)| {
            for (name, q) in [("p50", 0.5), ("p99", 0.99)] {
                let ms = latencies.acks.value_at_quantile(q) as f64 / 1e3;
                self.add(&format!("others' acks {what}, {name} ms"), variant, ms);
            }
            self.add(&format!("others' acks {what}, longest disk stall ms"), variant, *stall_ms);
        };
        report("without it", &alone);
        report("beside it", &beside);
        broker.kill9()
    }
}
