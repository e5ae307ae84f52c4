//! Exactly-once applications move to Millrace, after brokers were killed on both sides. Their committed output must
//! equal a model's, as if they had never moved.

use std::fs;

use anyhow::{Context, Result, ensure};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Dir, Peer, flink_jars, kafka_jars, require};

use crate::applications::pipeline::{Input, Model, OUTPUT, PARTITIONS, Pipeline, counted};
use crate::applications::process::{Java, Process};
use crate::applications::streams::joined_and_counted;
use crate::link_kafka::TIMEOUT;
use crate::link_kafka::clusters::Release;
use crate::link_kafka::link::Link;

on_releases!(streams_continues: v4_3 = V4_3, v3_9 = V3_9);
on_releases!(flink_continues_from_a_savepoint: v4_3 = V4_3, v3_9 = V3_9);

/// A pipeline on three Kafka brokers, and three Millrace nodes. Call it after all other downloads.
fn start(release: Release, model: Model) -> Result<(Pipeline, Cluster)> {
    let (plan, _) = release.plan(3)?;
    require::loopback_only();

    let mut kafka = Cluster::start(&plan)?;
    let input = Input::topic(&mut kafka, "input", &[])?;
    kafka.create_topic(OUTPUT, PARTITIONS, -1, &[])?;
    let millrace = Cluster::start(&Plan::combined(Peer::Millrace, 3))?;
    Ok((Pipeline::new(kafka, Dir::temp()?, input, model), millrace))
}

/// Creates the link. Then kills the output's leader on each side, while the application has a transaction open.
fn link_with_kills(pipeline: &mut Pipeline, millrace: &mut Cluster, application: &mut Process) -> Result<Link> {
    pipeline.catch_up(application)?;
    let link = Link::create(millrace, &pipeline.cluster.bootstrap(), &[])?;
    millrace.wait_in_sync(OUTPUT, TIMEOUT)?;

    let source = pipeline.cluster.leader(OUTPUT, 0)?;
    pipeline.kill_and_restart_broker(source, application)?;

    let target = millrace.leader(OUTPUT, 0)?;
    pipeline.feed_until_transaction_is_open(application)?;
    millrace.kill9(target)?;
    pipeline.catch_up(application)?;
    millrace.start_node(target)?;
    pipeline.catch_up(application)?;
    millrace.wait_in_sync(OUTPUT, TIMEOUT)?;
    Ok(link)
}

/// Leaves a backlog for the stopped application, promotes the link, and stops Kafka.
fn cut_over(pipeline: &mut Pipeline, millrace: Cluster, link: &Link) -> Result<()> {
    pipeline.feed(700)?;
    link.promote()?;
    pipeline.move_to(millrace)
}

/// The application is killed inside a transaction, which Kafka aborts. On Millrace, it restores its stores from the
/// copied changelogs, and resumes its input and repartition topics from the copied offsets.
fn streams_continues(release: Release) -> Result<()> {
    let jars = kafka_jars()?;
    let (mut pipeline, mut millrace) = start(release, joined_and_counted)?;
    let java = Java::new(&jars, pipeline.dir());
    java.compile("streams/JoinAndWindow.java")?;

    pipeline.feed(2_000)?;
    let mut application = java.start("JoinAndWindow", &[&pipeline.cluster.bootstrap(), "on-kafka", "classic"])?;
    let link = link_with_kills(&mut pipeline, &mut millrace, &mut application)?;
    pipeline.feed_until_transaction_is_open(&mut application)?;
    drop(application);

    cut_over(&mut pipeline, millrace, &link)?;
    let mut application = java.start("JoinAndWindow", &[&pipeline.cluster.bootstrap(), "on-millrace", "classic"])?;
    pipeline.catch_up(&mut application)?;
    pipeline.catch_up(&mut application)
}

/// The savepoint has the input's offsets and the counts. The job is idle when it stops. Otherwise the savepoint would
/// list a transaction that only Kafka's coordinator knows, and the restored job would fail to commit it again.
fn flink_continues_from_a_savepoint(release: Release) -> Result<()> {
    let jars = flink_jars()?;
    let (mut pipeline, mut millrace) = start(release, counted)?;
    let java = Java::new(&jars, pipeline.dir());
    java.compile("flink/Count.java")?;

    let mut job = java.start("Count", &[&pipeline.cluster.bootstrap(), "INCREMENTING", "savepoint"])?;
    let link = link_with_kills(&mut pipeline, &mut millrace, &mut job)?;

    fs::write(pipeline.dir().join("stop"), "")?;
    let stopped = pipeline.cluster.wait("the savepoint", TIMEOUT, |_| Ok(job.has_exited()?.then_some(())));
    stopped.with_context(|| pipeline.log_tail())?;
    ensure!(pipeline.dir().join("savepoints").exists(), "no savepoint\n{}", pipeline.log_tail());
    fs::remove_dir_all(pipeline.dir().join("checkpoints"))?;

    cut_over(&mut pipeline, millrace, &link)?;
    let mut job = java.start("Count", &[&pipeline.cluster.bootstrap(), "INCREMENTING", "restore"])?;
    pipeline.catch_up(&mut job)?;
    pipeline.catch_up(&mut job)
}
