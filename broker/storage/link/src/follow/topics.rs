//! Creates the copies of new topics, and follows partition counts and settings.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};
use millrace_client::name_of;
use millrace_metadata::config::TopicConfig;
use millrace_metadata::link::{CopyState, LinkCommand, LinkState};
use millrace_metadata::{ApiError, ErrorCode, Image};
use millrace_replica::copy::SourceEnds;
use millrace_wire::messages::metadata_response::MetadataResponseTopic;

use super::pass::is_followed;
use super::{acls, missing};
use crate::context::{Context, copy_ref};
use crate::error::LinkError;
use crate::findings::Findings;
use crate::gaps::{self, FIRST_ENDS, FIRST_STARTS, FirstOffsets};
use crate::source::configs::SourceConfig;
use crate::source::snapshot::Snapshot;
use crate::topic_plan::{NO_TOPIC_REMEDY, TopicPlanner, config_of};
use crate::{documents, origins, source};

/// The controller commits concurrent commands together.
const CONCURRENT_COMMANDS: usize = 64;

/// Fails if a topic may be missing for a reason that another round can overcome.
pub(super) async fn follow(cx: &Context, snapshot: &Snapshot, has_acls: bool) -> Result<Findings, LinkError> {
    let mut findings = find_uncopied(cx, snapshot);
    if snapshot.metadata.topics.is_empty() {
        findings.warning("", "the source shows no topic that the link selects", NO_TOPIC_REMEDY);
    }

    let image = cx.host.image();
    let stored = store_sources(cx, &image, snapshot).await;
    let exposed = if has_acls && cx.settings.follows_acls {
        BTreeSet::new()
    } else {
        acls::exposed_topics(cx, &image, snapshot).await
    };
    note_stopped_copies(cx, &image, snapshot, &mut findings);

    let planner = TopicPlanner { image: &image, host: &cx.host.settings(), link: &cx.settings };
    let mut commands = Vec::new();
    for topic in snapshot.metadata.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        let name = name_of(topic);
        if exposed.contains(name) {
            let what = "not copied yet, because the source's ACLs that protect it are not here";
            findings.problem(
                name,
                what,
                "Add --acls to the link, and allow its user Describe on the source's cluster. Or add them here.",
            );
        } else if let Err(error) = &stored
            && image.topic(name).is_none()
        {
            findings.problem(name, format!("not copied yet: {error}"), "The link retries by itself.");
        } else if let Some(config) = config_of(&snapshot.configs, name, &mut findings) {
            doubt_compacted_records(cx, &planner, name, config).await?;
            let decided = decide(cx, &planner, topic, config, &mut findings);
            commands.extend(decided.into_iter().map(|command| submit(cx, name, command)));
        }
    }

    let results: Vec<_> = stream::iter(commands).buffer_unordered(CONCURRENT_COMMANDS).collect().await;
    for (name, error) in results.into_iter().filter_map(Result::err) {
        match error.code {
            ErrorCode::RequestTimedOut | ErrorCode::NotController => return Err(error.into()),
            // Another coordinator or an administrator was first.
            ErrorCode::InvalidUpdateVersion | ErrorCode::TopicAlreadyExists => {}
            _ => {
                _ = findings.problem(
                    name,
                    format!("this cluster refuses the copy or its change: {}", error.message),
                    "Change the link's settings with `millrace link alter`, or exclude the topic.",
                )
            }
        }
    }
    Ok(findings)
}

/// Stores where the topics come from and where their logs start and end, before their copies are created.
async fn store_sources(cx: &Context, image: &Image, snapshot: &Snapshot) -> Result<(), LinkError> {
    missing::record(cx, image, snapshot).await?;

    let missing = image.copies(cx.link.id).filter(|(topic, _)| snapshot.source_of(topic).is_none());
    let outdated = missing.map(|(topic, _)| topic.name.to_string()).collect();
    snapshot.origins.store(&*cx.host, &cx.link, origins::TOPICS, outdated).await?;

    store_first_offsets(cx, image, snapshot, FIRST_STARTS, |_, ends| ends.log_start).await?;
    store_first_offsets(cx, image, snapshot, FIRST_ENDS, |name, ends| {
        let config = snapshot.configs.get(name).and_then(|config| config.as_ref().ok());
        if config.is_some_and(|config| config.resolve().cleanup_policy.compact) { ends.last_stable } else { 0 }
    })
    .await
}

async fn store_first_offsets(
    cx: &Context,
    image: &Image,
    snapshot: &Snapshot,
    document: &str,
    offset: impl Fn(&str, SourceEnds) -> i64,
) -> Result<(), LinkError> {
    documents::update(&*cx.host, &cx.link, document, |stored: &mut FirstOffsets| {
        stored.retain(|name, _| image.topic(name).is_some_and(|topic| topic.is_read_only()));

        let selected = snapshot.metadata.topics.iter().map(name_of);
        for name in selected.filter(|name| image.topic(name).is_none() && !was_deleted(cx, image, name)) {
            let offsets = snapshot.ends.of_topic(name).map(|(index, ends)| (index, offset(name, ends)));
            let offsets: BTreeMap<i32, i64> = offsets.filter(|(_, offset)| *offset > 0).collect();
            if !offsets.is_empty() {
                stored.insert(name.to_owned(), offsets);
            }
        }
    })
    .await
}

/// The copy's cleaner may have removed records that the source keeps for good once it no longer compacts the topic.
async fn doubt_compacted_records(
    cx: &Context,
    planner: &TopicPlanner<'_>,
    name: &str,
    source: &SourceConfig,
) -> Result<(), LinkError> {
    let Some(topic) = planner.image.topic(name).filter(|topic| is_followed(topic)) else { return Ok(()) };
    let is_own = topic.copy.as_ref().is_some_and(|copy| copy.link == cx.link.id);
    let here = TopicConfig::resolve(
        planner.image.topic_config(name).into_iter().flat_map(|config| config.iter()),
        &planner.host.topic_defaults,
    );

    let ends_compaction = here.cleanup_policy.compact && !source.resolve().cleanup_policy.compact;
    if is_own && ends_compaction && cx.settings.followed_configs().contains(&"cleanup.policy") {
        for index in (0..).take(topic.partitions.len()) {
            gaps::update(&*cx.host, &cx.link, (topic.id, index), |gaps| gaps.doubt_keys(0)).await?;
        }
    }
    Ok(())
}

/// Their leaders report them as problems.
fn note_stopped_copies(cx: &Context, image: &Image, snapshot: &Snapshot, findings: &mut Findings) {
    for (topic, copy) in image.copies(cx.link.id).filter(|(_, copy)| copy.is_read_only()) {
        if let Some(reason) = copy.reason.as_ref().filter(|_| copy.state == CopyState::Failed) {
            findings.note(&topic.name, format!("the copy has failed: {reason}"));
        } else if snapshot.source_of(topic).is_none() {
            findings.note(&topic.name, "the source no longer shows the topic");
        }
    }
}

/// The selected topics for which the link creates no copy: any after its promotion, and those that were deleted here.
pub(super) fn find_uncopied(cx: &Context, snapshot: &Snapshot) -> Findings {
    let image = cx.host.image();
    let mut findings = Findings::default();

    for source in &snapshot.metadata.topics {
        let name = name_of(source);
        // Another link may have copied it since.
        let copy = image.topic(name).and_then(|topic| topic.copy.as_ref());
        if copy.is_some_and(|copy| copy.link == cx.link.id || copy.source_id == source::topic_id(source)) {
            continue;
        }

        if was_deleted(cx, &image, name) {
            let what = "the source has this topic, but it is not copied, because it was promoted and then deleted here";
            findings.warning(name, what, "Copy it with another link, or exclude it.");
        } else if cx.link.state == LinkState::Promoted {
            let what = "the source has this topic, but it was not copied before the promotion";
            findings.problem(name, what, "Move its producers to this cluster, and copy it with another link.");
        }
    }
    findings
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
) -> Vec<LinkCommand> {
    let name = name_of(topic);
    let tombstone_retention_ms = config.resolve().delete_retention_ms;
    let local = planner.image.topic(name);
    let copy = local.and_then(|local| local.copy.as_ref()).filter(|copy| copy.link == cx.link.id);

    let Some((local, copy)) = local.zip(copy) else {
        if was_deleted(cx, planner.image, name) {
            return Vec::new();
        }

        let Some(new) = planner.new_topic(topic, config, findings) else { return Vec::new() };
        let source_id = source::topic_id(topic);
        return vec![LinkCommand::AddCopy { version: cx.link.version, topic: new, source_id, tombstone_retention_ms }];
    };

    // The leaders fail the copy of a recreated topic.
    if !matches!(copy.state, CopyState::Copying | CopyState::Promoting) || source::is_recreated(topic, copy) {
        return Vec::new();
    }

    // A higher value does not bring back the tombstones that the source has removed.
    let tombstone_retention_ms = tombstone_retention_ms.min(copy.tombstone_retention_ms);
    let configs = planner.changes(name, config, findings);
    let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let reference = copy_ref(local, copy);

    // A setting that this cluster refuses must not keep a new partition from being copied.
    let mut commands = Vec::new();
    if topic.partitions.len() > local.partitions.len() || tombstone_retention_ms != copy.tombstone_retention_ms {
        commands.push(LinkCommand::UpdateCopy {
            copy: reference,
            partitions,
            configs: Vec::new(),
            tombstone_retention_ms,
        });
    }
    if !configs.is_empty() {
        commands.push(LinkCommand::UpdateCopy { copy: reference, partitions: 0, configs, tombstone_retention_ms });
    }
    commands
}
