//! Creates the copies of new topics, and follows partition counts and settings.

use futures::{StreamExt, stream};
use millrace_client::name_of;
use millrace_metadata::link::{CopyState, LinkCommand};
use millrace_metadata::{ApiError, ErrorCode, Image};
use millrace_wire::messages::metadata_response::MetadataResponseTopic;

use super::snapshot::Snapshot;
use crate::context::{Context, copy_ref};
use crate::error::LinkError;
use crate::findings::Findings;
use crate::source;
use crate::source::configs::{self, SourceConfig};
use crate::topic_plan::{NO_TOPIC_REMEDY, TopicPlanner, config_of};

/// The controller commits concurrent commands together.
const CONCURRENT_COMMANDS: usize = 64;

/// Fails if a topic may be missing for a reason that another round can overcome.
pub(super) async fn follow(cx: &Context, snapshot: &Snapshot, findings: &mut Findings) -> Result<(), LinkError> {
    let names: Vec<&str> = snapshot.metadata.topics.iter().map(name_of).collect();
    let configs = configs::describe(&snapshot.client, &names).await?;

    if names.is_empty() {
        findings.warning("", "the source shows no topic that the link selects", NO_TOPIC_REMEDY);
    }

    let image = cx.host.image();
    let planner = TopicPlanner { image: &image, host: &cx.host.settings(), link: &cx.settings };
    let mut commands = Vec::new();
    for topic in snapshot.metadata.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        let name = name_of(topic);
        if let Some(config) = config_of(&configs, name, findings) {
            commands.extend(decide(cx, &planner, topic, config, findings).map(|command| submit(cx, name, command)));
        }
    }

    let results: Vec<_> = stream::iter(commands).buffer_unordered(CONCURRENT_COMMANDS).collect().await;
    for (name, error) in results.into_iter().filter_map(Result::err) {
        match error.code {
            ErrorCode::RequestTimedOut | ErrorCode::NotController => return Err(error.into()),
            // Another coordinator or an administrator was first.
            ErrorCode::InvalidUpdateVersion | ErrorCode::TopicAlreadyExists => {}
            _ => findings.problem(
                name,
                format!("this cluster refuses the copy or its change: {}", error.message),
                "Change the link's settings with `millrace link alter`, or exclude the topic.",
            ),
        }
    }
    Ok(())
}

/// Finds the topics that the source has gained since the whole link was promoted.
pub(super) fn find_later_topics(cx: &Context, snapshot: &Snapshot, findings: &mut Findings) {
    let image = cx.host.image();

    for name in snapshot.metadata.topics.iter().map(name_of) {
        if image.topic(name).is_none() && !was_deleted(cx, &image, name) {
            let what = "the source has this topic, but it was not copied before the promotion";
            findings.problem(name, what, "Move its producers to this cluster, and copy it with another link.");
        }
    }
}

fn was_deleted(cx: &Context, image: &Image, topic: &str) -> bool {
    image.link_by_id(cx.link.id).is_some_and(|link| link.has_deleted(topic))
}

async fn submit<'a>(cx: &Context, topic: &'a str, command: LinkCommand) -> Result<(), (&'a str, ApiError)> {
    cx.submit(command).await.map_err(|error| (topic, error))
}

fn decide(
    cx: &Context,
    planner: &TopicPlanner<'_>,
    topic: &MetadataResponseTopic,
    config: &SourceConfig,
    findings: &mut Findings,
) -> Option<LinkCommand> {
    let name = name_of(topic);
    let tombstone_retention_ms = config.resolve().delete_retention_ms;
    let local = planner.image.topic(name);
    let copy = local.and_then(|local| local.copy.as_ref()).filter(|copy| copy.link == cx.link.id);

    let Some((local, copy)) = local.zip(copy) else {
        if was_deleted(cx, planner.image, name) {
            return None;
        }

        let new = planner.new_topic(topic, config, findings)?;
        let source_id = source::topic_id(topic);
        return Some(LinkCommand::AddCopy { version: cx.link.version, topic: new, source_id, tombstone_retention_ms });
    };

    // The leaders fail the copy of a recreated topic.
    if !matches!(copy.state, CopyState::Copying | CopyState::Promoting) || source::is_recreated(topic, copy) {
        return None;
    }

    let configs = planner.changes(name, config, findings);
    let is_changed = !configs.is_empty()
        || topic.partitions.len() > local.partitions.len()
        || tombstone_retention_ms != copy.tombstone_retention_ms;
    let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);

    if !is_changed {
        return None;
    }
    Some(LinkCommand::UpdateCopy { copy: copy_ref(local, copy), partitions, configs, tombstone_retention_ms })
}
