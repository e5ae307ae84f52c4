//! The managing broker's tasks that follow the source's topics, and record how far the copies are.

use std::collections::BTreeMap;
use std::rc::Rc;

use millrace_metadata::command::NewTopic;
use millrace_metadata::link::{CopyState, LinkCommand};
use millrace_metadata::{Image, TopicId};

use super::context::{Context, Copied};
use super::{LINK, RECREATED};
use crate::plan::original;

pub const INTERVAL_MS: i64 = 150;
const PROGRESS_INTERVAL_MS: i64 = 400;
const FACTOR: i16 = 3;

/// The source's last stable offsets, as of a time.
struct Checkpoint {
    at_ms: i64,
    offsets: Vec<i64>,
}

/// Returns at the next round in which this broker manages the link.
pub async fn next_round(cx: &Context, interval_ms: i64) {
    loop {
        cx.sleep(interval_ms).await;

        let image = cx.image();
        let is_active = cx.is_active();
        if is_active && image.live_brokers().next().is_some_and(|broker| broker.id == cx.replicas.node_id()) {
            return;
        }
    }
}

pub async fn follow_topics(cx: Rc<Context>) {
    loop {
        next_round(&cx, INTERVAL_MS).await;

        for planned in &cx.plan.copies {
            if let Some(command) = next_change(&cx.image(), planned, cx.plan.tombstone_retention_ms) {
                cx.submit(command).await;
            }
        }
    }
}

fn next_change(image: &Image, planned: &NewTopic, tombstone_retention_ms: i64) -> Option<LinkCommand> {
    let Some(copied) = Copied::all(image).into_iter().find(|copied| *copied.topic.name == planned.name) else {
        let source = image.topic(original(&planned.name))?;
        let partitions = source.partitions.len() as i32;

        let topic = NewTopic { configs: planned.configs.clone(), ..NewTopic::new(&planned.name, partitions, FACTOR) };
        let version = image.link_by_id(LINK)?.version;
        return Some(LinkCommand::AddCopy { version, topic, source_id: source.id, tombstone_retention_ms });
    };
    if copied.copy.state != CopyState::Copying {
        return None;
    }

    let copy = copied.reference();
    let Some(source) = image.topic_by_id(&copied.copy.source_id) else {
        return Some(LinkCommand::Fail { copy, reason: RECREATED.to_owned() });
    };

    let partitions = source.partitions.len() as i32;
    let update = LinkCommand::UpdateCopy { copy, partitions, configs: Vec::new(), tombstone_retention_ms };
    (copied.indexes().end < partitions).then_some(update)
}

pub async fn report_progress(cx: Rc<Context>) {
    let mut pending: BTreeMap<TopicId, Checkpoint> = BTreeMap::new();
    loop {
        next_round(&cx, PROGRESS_INTERVAL_MS).await;

        for copied in Copied::all(&cx.image()).iter().filter(|copied| copied.copy.state == CopyState::Copying) {
            if let Some(checkpoint) = pending.get(&copied.topic.id) {
                if has_reached(&cx, copied, checkpoint).await != Some(true) {
                    continue;
                }
                cx.submit(LinkCommand::CaughtUp { copies: vec![copied.reference()], at_ms: checkpoint.at_ms }).await;
            }

            pending.remove(&copied.topic.id);
            pending.extend(checkpoint(&cx, copied).await.map(|checkpoint| (copied.topic.id, checkpoint)));
        }
    }
}

async fn checkpoint(cx: &Context, copied: &Copied) -> Option<Checkpoint> {
    let at_ms = cx.now_ms.get();
    let source_image = cx.source_image.borrow().clone();

    let mut offsets = Vec::new();
    for index in copied.indexes() {
        offsets.push(cx.ends(&source_image, (copied.copy.source_id, index)).await?.last_stable);
    }
    Some(Checkpoint { at_ms, offsets })
}

async fn has_reached(cx: &Context, copied: &Copied, checkpoint: &Checkpoint) -> Option<bool> {
    for (index, offset) in (0..).zip(&checkpoint.offsets) {
        if cx.ends(&cx.image(), (copied.topic.id, index)).await?.high_watermark < *offset {
            return Some(false);
        }
    }
    Some(true)
}
