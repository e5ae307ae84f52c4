//! Clusters with records and users, group members, and readers of a link's reports.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use millrace_tests::harness::{Dir, free_port};
use millrace_tests::raw::{ProducePart, producer_fields, sample_batch};
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};

use super::*;
use crate::holding_proxy::Proxy;
use crate::link_kafka::clusters::copy_dir;
use crate::link_kafka::writer::Writer;

pub const PASSWORD: &str = "secret";
pub const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
pub const CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";
const THREE_ROUNDS: Duration = Duration::from_secs(3);

/// Creates topics with 100 records each.
pub fn fill(cluster: &mut Cluster, topics: &[&str]) -> Result<()> {
    for topic in topics {
        cluster.create_topic(topic, 1, 1, &[])?;
        append(cluster, topic)?;
    }
    Ok(())
}

/// Appends 100 records.
pub fn append(cluster: &Cluster, topic: &str) -> Result<()> {
    Writer::with(cluster, &[])?.write(topic, 0, 0..100)
}

pub fn filled(topics: &[&str]) -> Result<Pair> {
    let mut pair = Pair::single_nodes()?;
    fill(&mut pair.source, topics)?;
    Ok(pair)
}

/// Starts a node with an authorizer. Returns the port on which `link`, `alice` and `bob` authenticate.
pub fn with_users() -> Result<(Cluster, u16)> {
    let port = free_port()?;
    let users = ["link", "alice", "bob"].map(|user| format!("user_{user}=\"{PASSWORD}\"")).join(" ");
    let mut cluster = guarded()
        .set("sasl.enabled.mechanisms", "PLAIN")
        .set("listener.name.users.plain.sasl.jaas.config", &format!("{PLAIN} required {users};"))
        .prepare()?;

    let spec = cluster.spec_mut(1)?;
    let listeners = format!("{},USERS://127.0.0.1:{port}", spec.setting("listeners").unwrap_or_default());
    let protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT";
    *spec = spec.clone().set("listeners", &listeners).set("listener.security.protocol.map", protocols);
    cluster.start_node(1)?;
    Ok((cluster, port))
}

/// Starts a node that advertises a proxy's address.
pub fn behind_proxy() -> Result<(Cluster, Proxy)> {
    let mut cluster = nodes(1).prepare()?;
    let proxy = Proxy::start(cluster.addr(1))?;

    let spec = cluster.spec_mut(1)?;
    *spec = spec.clone().set("advertised.listeners", &format!("PLAINTEXT://{}", proxy.addr));
    cluster.start_node(1)?;
    Ok((cluster, proxy))
}

/// Commits offset 10 of `orders`, and waits for its copy.
pub fn follow(pair: &Pair, groups: &[&str]) -> Result<()> {
    for group in groups {
        commit(&pair.source, group, "orders", 10)?;
    }
    groups.iter().try_for_each(|group| wait_for_offset(&pair.target, group, "orders", 10))
}

/// Links as a user who may read all topics and groups apart from `denials`, and has no right on the cluster.
pub fn link_as_user(topics: &[&str], denials: &[&str]) -> Result<(Pair, Link)> {
    link_as_user_to(&nodes(1), topics, denials)
}

pub fn link_as_user_to(target: &Plan, topics: &[&str], denials: &[&str]) -> Result<(Pair, Link)> {
    let (mut source, port) = with_users()?;
    fill(&mut source, topics)?;
    run(&source, "acl add link read,describe-configs topic *")?;
    run(&source, "acl add link describe,describe-configs group *")?;
    for denial in denials {
        run(&source, &format!("acl add link {denial} --deny --yes"))?;
    }

    let dir = Dir::temp()?;
    let file = dir.path().join("client").display().to_string();
    let login = format!("{PLAIN} required username=\"link\" password=\"{PASSWORD}\";");
    std::fs::write(&file, format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}"))?;

    let target = Cluster::start(target)?;
    let link = Link::create(&target, &format!("127.0.0.1:{port}"), &[["--source-config", &file], FAST].concat())?;
    Ok((Pair { source, target }, link))
}

/// Creates the link `other`.
pub fn link_other(pair: &Pair, flags: &str) -> Result<()> {
    run(&pair.target, &format!("link create other --source {} {flags} {}", pair.source.bootstrap(), FAST.join(" ")))
        .map(drop)
}

pub fn lose_disk(cluster: &mut Cluster) -> Result<()> {
    cluster.kill9(1)?;
    std::fs::remove_dir_all(cluster.spec(1).data_dir())?;
    cluster.start_node(1)
}

/// Copies the disk of a single node, for [`restore_disk`].
pub fn save_disk(cluster: &mut Cluster) -> Result<Dir> {
    let saved = Dir::temp()?;
    cluster.stop(1)?;
    copy_dir(&cluster.spec(1).data_dir(), &saved.path().join("data"))?;
    cluster.start_node(1)?;
    Ok(saved)
}

pub fn restore_disk(cluster: &mut Cluster, saved: &Dir) -> Result<()> {
    cluster.stop(1)?;
    copy_dir(&saved.path().join("data"), &cluster.spec(1).data_dir())?;
    cluster.start_node(1)
}

/// Checks that `condition` stays true for three rounds of a link.
pub fn holds(what: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
    let start = Instant::now();
    until(what, || {
        ensure!(condition()?, "not true after {:?}: {what}", start.elapsed());
        Ok(start.elapsed() > THREE_ROUNDS)
    })
}

pub fn wait_for_offset(cluster: &Cluster, group: &str, topic: &str, offset: i64) -> Result<()> {
    until(&format!("{group} at {offset} of {topic}"), || Ok(committed(cluster, group, topic)? == Some(offset)))
        .with_context(|| format!("it is at {:?}", committed(cluster, group, topic)))
}

pub fn wait_for_output(cluster: &Cluster, line: &str, text: &str) -> Result<()> {
    until(&format!("{text} in `{line}`"), || Ok(printed(&command(cluster, line)?).contains(text)))
}

/// A consumer that has its assignment, and commits nothing by itself.
pub fn member(cluster: &Cluster, group: &str, topic: &str) -> Result<BaseConsumer> {
    let member: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap())
        .set("group.id", group)
        .set("enable.auto.commit", "false")
        .create()?;
    member.subscribe(&[topic])?;

    until("the assignment", || {
        member.poll(Duration::from_millis(50));
        Ok(member.assignment()?.count() > 0)
    })?;
    Ok(member)
}

/// Begins a promotion that something keeps waiting, and ends its command.
pub fn begin_promotion(cluster: &Cluster, link: &Link) -> Result<()> {
    let mut promote = spawn(cluster, "link promote old --yes")?;
    let has_begun = link.wait_for_topic("orders", "promoting");

    promote.kill()?;
    promote.wait()?;
    has_begun.map(drop)
}

/// Runs `action` while an idempotent producer writes to `topic`. `action` must not panic.
pub fn while_writing<T>(cluster: &Cluster, topic: &str, action: impl FnOnce() -> Result<T>) -> Result<T> {
    let mut conn = cluster.connect(1)?;
    let (id, epoch) = conn.init_producer_id()?;
    let is_done = AtomicBool::new(false);

    std::thread::scope(|scope| {
        let producer = scope.spawn(|| {
            let mut batch = sample_batch(10, 10);
            for sequence in (0..i32::MAX).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                producer_fields(&mut batch, id, epoch, sequence);
                ensure!(conn.produce(&ProducePart { topic, partition: 0, batch: &batch }, -1)?.error == 0);
            }
            Ok(())
        });

        let result = action();
        is_done.store(true, Ordering::Relaxed);
        producer.join().unwrap().and(result)
    })
}

pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub fn has_finding(report: &Value, severity: &str, name: &str) -> bool {
    items(&report["findings"]).any(|it| it["severity"] == severity && it["what"].to_string().contains(name))
}

pub fn wait_for_finding(link: &Link, severity: &str, name: &str) -> Result<()> {
    until(&format!("a {severity} with {name}"), || Ok(has_finding(&link.status()?, severity, name)))
        .with_context(|| format!("{:?}", link.status().map(|status| status["findings"].to_string())))
}

pub fn wait_for_error(link: &Link, topic: &str) -> Result<()> {
    until(&format!("an error of {topic}"), || {
        Ok(items(&link.status()?["topics"]).any(|it| it["name"] == topic && it["error"].is_string()))
    })
}

/// Checks that a command ends with `code` and prints `name`.
pub fn names(cluster: &Cluster, line: &str, code: i32, name: &str) -> Result<()> {
    let output = fails(cluster, line, code)?;
    ensure!(output.contains(name), "`{line}` does not name {name}: {output}");
    Ok(())
}

/// The suggested command in `list` that has all of `parts`.
pub fn suggested<'a>(list: &'a Value, parts: &[&str]) -> Result<&'a str> {
    let mut commands = items(list).filter_map(|item| item["command"].as_str());
    let found = commands.find(|command| parts.iter().all(|part| command.contains(part)));
    found.with_context(|| format!("no command with {parts:?}: {list}"))
}

/// Runs and confirms a suggested command whose arguments contain no spaces.
pub fn apply(cluster: &Cluster, suggested: &str) -> Result<()> {
    let line = suggested.trim_start_matches("millrace ").replace(['\'', '"'], "").replace(" --yes", "");
    run(cluster, &format!("{line} --yes")).map(drop)
}

/// `resource` is a kind and a name, such as `topic orders`.
pub fn has_setting(cluster: &Cluster, resource: &str, key: &str, value: &str) -> Result<bool> {
    let settings = json(cluster, &format!("config list {resource}"))?;
    Ok(items(&settings).any(|setting| setting["key"] == key && setting["value"] == value))
}

pub fn has_topic(cluster: &Cluster, topic: &str) -> Result<bool> {
    Ok(run(cluster, "topic list -o name")?.lines().any(|name| name == topic))
}
