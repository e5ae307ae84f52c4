//! Copies a share partition's failed records to the group's dead-letter topic (KIP-1191). A record is archived only
//! once its copy is committed, so a failover can duplicate a dead letter but not lose one.

use std::convert::Infallible;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use millrace_client::CallError;
use millrace_client::inter_broker::produce;
use millrace_metadata::command::{Command, NewTopic};
use millrace_metadata::config::parse_bool;
use millrace_metadata::image::TopicImage;
use millrace_replica::{AppendCx, DelayedFetch, Origin};
use millrace_share::dead_letter::{self, Source};
use millrace_share::{DeadLetters, Rules};
use millrace_tasks::Backoff;

use super::fetch;
use crate::Broker;
use crate::peers::Lane;
use crate::share::partitions::Hosted;

/// The topic config that lets brokers write to a topic on behalf of a group.
const ENABLE: &str = "errors.deadletterqueue.group.enable";
const READ_BYTES: usize = 256 << 10;
const MAX_RANGES: usize = 1_000;
const COMMIT_TIMEOUT: Duration = Duration::from_secs(25);
/// The delay between attempts doubles between these bounds.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

pub async fn run(broker: &Broker, hosted: &Hosted) -> Infallible {
    let mut backoff = Backoff::new(MIN_BACKOFF, MAX_BACKOFF);
    loop {
        let pending: Vec<_> =
            hosted.inner.lock().state.iter().flat_map(|s| s.dead_letters().take(MAX_RANGES)).collect();
        if pending.is_empty() {
            hosted.wake_dead_letters.notified().await;
            continue;
        }

        let rules = broker.share_rules(&hosted.key.group);
        let written = write(broker, hosted, pending, &rules).await;
        hosted.inner.lock().has_stuck_dead_letters = written.is_err();
        match written {
            Ok(written) => {
                hosted.change(&rules, |state| state.archive(&written));
                backoff.reset();
            }
            Err(error) => {
                tracing::warn!(key = %hosted.key, topic = rules.dead_letter_topic, %error, "failed to write dead letters");
                hosted.change(&rules, |state| state.follow_log_start(hosted.replica.log_start_offset()));
                hosted.wake_writer.notify_one();
                tokio::time::sleep(backoff.next_delay()).await;
            }
        }
    }
}

/// Writes one batch, and returns the part of `pending` that it covers.
async fn write(
    broker: &Broker,
    hosted: &Hosted,
    pending: Vec<DeadLetters>,
    rules: &Rules,
) -> Result<Vec<DeadLetters>, CallError> {
    let Some(name) = &rules.dead_letter_topic else { return Ok(pending) };
    let topic = usable_topic(broker, name).await?;
    let batches = read(hosted, pending[0].first).await?;
    let source = Source {
        group: hosted.key.group.clone(),
        topic: hosted.replica.topic().clone(),
        partition: hosted.key.partition,
        copy_records: rules.copy_dead_letters,
    };

    let max_bytes = usize::try_from(broker.config.topic_config(&broker.image(), name).max_message_bytes).unwrap_or(0);
    let now_ms = broker.clock.now_ms();
    // Decompression is too slow for a thread that serves connections.
    let built = tokio::task::spawn_blocking(move || dead_letter::build(&source, &pending, &batches, max_bytes, now_ms));
    let (batch, covered) = built.await.map_err(unavailable)?;
    if let Some(batch) = batch {
        append(broker, &topic, hosted.key.partition % topic.partitions.len().max(1) as i32, batch).await?;
    }
    if covered.is_empty() { Err(unavailable("the records are not readable yet")) } else { Ok(covered) }
}

/// Waits for records that are only in the bucket.
async fn read(hosted: &Hosted, offset: i64) -> Result<Vec<Bytes>, CallError> {
    loop {
        let data = fetch::read(&hosted.replica, offset, READ_BYTES, true, false).await.map_err(unavailable)?;
        if !data.awaits_remote {
            return Ok(data.batches);
        }

        let loaded = DelayedFetch::new(1);
        hosted.replica.watch(&loaded, data.seen);
        let _ = tokio::time::timeout(MAX_BACKOFF, loaded.woken()).await;
    }
}

/// Whoever may configure a group must not be able to write to any topic, so the topic has to consent.
async fn usable_topic(broker: &Broker, name: &str) -> Result<std::sync::Arc<TopicImage>, CallError> {
    let config = broker.config.current();
    let prefix = &config.share.dead_letter_prefix;
    if name.starts_with("__") || !name.starts_with(prefix) {
        return Err(CallError::Denied(format!(
            "its name must start with errors.deadletterqueue.topic.name.prefix={prefix}, and not with __"
        )));
    }

    if broker.image().topic(name).is_none() && config.share.create_dead_letter_topics {
        let mut topic = NewTopic::new(name.to_owned(), -1, -1);
        topic.configs.push((ENABLE.to_owned(), Some("true".to_owned())));
        let created = broker.submit_and_apply(Command::CreateTopics { topics: vec![topic], validate_only: false });
        created.await.map_err(indeterminate)?;
    }

    let image = broker.image();
    let topic = image
        .topic(name)
        .ok_or_else(|| CallError::Denied(format!("the topic does not exist; create it with {ENABLE}=true")))?;
    let is_enabled = image.topic_config(name).and_then(|own| parse_bool(own.get(ENABLE)?.trim())) == Some(true);
    if is_enabled { Ok(topic.clone()) } else { Err(CallError::Denied(format!("the topic needs {ENABLE}=true"))) }
}

async fn append(broker: &Broker, topic: &TopicImage, index: i32, batch: BytesMut) -> Result<(), CallError> {
    let leader = topic.partition(index).map_or(-1, |partition| partition.leader);
    if leader != broker.node_id {
        return broker
            .send_to_peer(leader, Lane::DeadLetters, |peer| async move {
                produce(&peer, &topic.name, index, batch.freeze()).await
            })
            .await;
    }

    let partition = broker.replicas.partition_by_id(&topic.id, index).map_err(unavailable)?;
    let now_ms = broker.clock.now_ms();
    let cx = AppendCx {
        acks: -1,
        origin: Origin::Client,
        api_version: i16::MAX,
        now_ms,
        after_gap: false,
        leader_epoch: None,
    };

    let accepted = partition.check(batch, cx).and_then(|batch| partition.append_as_leader(batch, cx));
    let accepted = accepted.map_err(indeterminate)?;
    accepted.ack.within(COMMIT_TIMEOUT).await.map_err(indeterminate)
}

fn unavailable(cause: impl ToString) -> CallError {
    CallError::Unavailable(cause.to_string())
}

fn indeterminate(cause: impl ToString) -> CallError {
    CallError::Indeterminate(cause.to_string())
}
