//! Metadata: topics, their partitions and leaders, and the brokers (`KafkaApis.handleTopicMetadataRequest`).
//!
//! Unlike Kafka, the response describes an auto-created topic in full. The controller commits the topic and this broker
//! applies it before responding, so the client has no error to retry.

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_core::broker::auto_create_topics;
use millrace_metadata::error::ErrorCode;
use millrace_metadata::ids::{NodeId, TopicId};
use millrace_metadata::image::{Image, PartitionImage, TopicImage};
use millrace_metadata::names::is_internal;
use millrace_security::{Operation, OperationSet, is_protected_topic};
use millrace_wire::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use millrace_wire::messages::{BrokerId, MetadataRequest, MetadataResponse};

use crate::convert::{broker_ids, text, topic_id, topic_name, uuid};
use crate::topic_metadata::{Leader, ListenerView, missing_topic_error};
use crate::{Cx, Response, broker_endpoints};

/// First version that can request topics by id (KIP-516).
const TOPIC_IDS: i16 = 12;
/// First version with a top-level error code.
const TOP_LEVEL_ERROR: i16 = 13;
/// First and last version with the cluster's authorized operations (KIP-430, KIP-700).
const CLUSTER_OPERATIONS: (i16, i16) = (8, 10);
/// First version that returns LISTENER_NOT_FOUND instead of LEADER_NOT_AVAILABLE.
const LISTENER_NOT_FOUND: i16 = 6;

/// Auto-creates missing topics where allowed, then responds from the metadata image.
pub fn handle(cx: Cx, request: MetadataRequest) -> impl Future<Output = Response<MetadataResponse>> + Send + 'static {
    async move {
        if let Some(error) = malformed(&request, cx.version()) {
            return Response::Send(refuse(&request, cx.version(), error));
        }

        let requested = RequestedTopics::of(&request, cx.version());
        cx.broker
            .replication
            .suspects
            .wait_for_election(&cx.broker.images, |image, node| requested.is_led_by(image, node))
            .await;
        let mut topics = Vec::new();
        match &requested {
            RequestedTopics::All => all(&cx, &mut topics),
            RequestedTopics::Names(names) => {
                let create = request.allow_auto_topic_creation && cx.broker.config.current().topics.auto_create;
                let failures = if create { create_missing(&cx, names).await } else { AutoCreateFailures::default() };
                by_name(&cx, names, &failures, &mut topics);
            }
            RequestedTopics::Ids(ids) => by_id(&cx, ids, &mut topics),
        }

        if request.include_topic_authorized_operations {
            let known = topics.iter_mut().filter(|t| t.error_code != ErrorCode::TopicAuthorizationFailed.code());
            for topic in known {
                if let Some(name) = &topic.name {
                    topic.topic_authorized_operations = cx.topic_operations(name);
                }
            }
        }

        Response::Send(response(&cx, &request, topics))
    }
}

enum RequestedTopics {
    All,
    Names(BTreeSet<String>),
    Ids(BTreeSet<TopicId>),
}

impl RequestedTopics {
    fn of(request: &MetadataRequest, version: i16) -> Self {
        let Some(topics) = &request.topics else {
            return RequestedTopics::All;
        };
        if topics.is_empty() && version == 0 {
            return RequestedTopics::All;
        }

        let ids: BTreeSet<TopicId> =
            topics.iter().map(|topic| topic_id(topic.topic_id)).filter(|id| !id.is_zero()).collect();
        if !ids.is_empty() {
            return RequestedTopics::Ids(ids);
        }

        RequestedTopics::Names(
            topics.iter().filter_map(|topic| topic.name.as_ref()).map(|name| name.to_string()).collect(),
        )
    }

    /// Whether `node` leads a partition of these topics.
    fn is_led_by(&self, image: &Image, node: NodeId) -> bool {
        let leads = |topic: &Arc<TopicImage>| topic.partitions.iter().any(|partition| partition.leader == node);
        match self {
            RequestedTopics::All => image.topics().any(leads),
            RequestedTopics::Names(names) => names.iter().filter_map(|name| image.topic(name)).any(leads),
            RequestedTopics::Ids(ids) => ids.iter().filter_map(|id| image.topic_by_id(id)).any(leads),
        }
    }
}

/// Versions 10 and 11 can encode topic ids and null names, but do not support them.
fn malformed(request: &MetadataRequest, version: i16) -> Option<ErrorCode> {
    let topics = request.topics.as_ref()?;
    let uses_ids = topics.iter().any(|t| t.name.is_none() || !t.topic_id.is_nil());
    let unidentified = topics.iter().any(|t| t.name.is_none() && t.topic_id.is_nil());
    ((uses_ids && version < TOPIC_IDS) || unidentified).then_some(ErrorCode::InvalidRequest)
}

fn all(cx: &Cx, topics: &mut Vec<MetadataResponseTopic>) {
    let image = cx.broker.image();
    topics.reserve(image.topic_count());
    for topic in image.topics() {
        if cx.is_topic_visible(&topic.name) {
            topics.push(describe(cx, &image, topic));
        }
    }
}

fn by_name(cx: &Cx, names: &BTreeSet<String>, failures: &AutoCreateFailures, topics: &mut Vec<MetadataResponseTopic>) {
    let image = cx.broker.image();
    for name in names {
        let mut missing = if !cx.allows_topic(Operation::Describe, name) {
            failed(Some(name), ErrorCode::TopicAuthorizationFailed)
        } else if failures.denied.contains(name) {
            let mut topic = failed(Some(name), ErrorCode::TopicAuthorizationFailed);
            topic.is_internal = is_internal(name);
            topic
        } else if let Some(topic) = image.topic(name) {
            topics.push(describe(cx, &image, topic));
            continue;
        } else {
            let error = failures.errors.iter().find(|(failed, _)| failed == name).map(|(_, error)| *error);
            let mut topic = failed(Some(name), error.unwrap_or_else(|| missing_topic_error(name)));
            topic.is_internal = is_internal(name);
            topic
        };

        missing.topic_id = uuid(TopicId::ZERO);
        topics.push(missing);
    }
}

fn by_id(cx: &Cx, ids: &BTreeSet<TopicId>, topics: &mut Vec<MetadataResponseTopic>) {
    let image = cx.broker.image();
    for id in ids {
        let mut topic = match image.topic_by_id(id) {
            None => failed(None, ErrorCode::UnknownTopicId),
            // Topic ids are not confidential, but names require Describe permission.
            Some(topic) if !cx.allows_topic(Operation::Describe, &topic.name) => {
                failed(None, ErrorCode::TopicAuthorizationFailed)
            }
            Some(topic) => describe(cx, &image, topic),
        };
        topic.topic_id = uuid(*id);
        topics.push(topic);
    }
}

/// The topics that could not be auto-created.
#[derive(Default)]
struct AutoCreateFailures {
    denied: BTreeSet<String>,
    errors: Vec<(String, ErrorCode)>,
}

async fn create_missing(cx: &Cx, names: &BTreeSet<String>) -> AutoCreateFailures {
    let image = cx.broker.image();
    let missing: Vec<&String> = names.iter().filter(|name| image.topic(name).is_none()).collect();
    drop(image);
    if missing.is_empty() {
        return AutoCreateFailures::default();
    }

    let cluster_wide = cx.allows_cluster_wide(Operation::Create);
    let mut failures = AutoCreateFailures::default();
    let mut requested = Vec::new();
    for name in missing {
        if !cx.is_topic_visible(name) {
            continue;
        }
        if (cluster_wide && !is_protected_topic(name)) || cx.allows_topic(Operation::Create, name) {
            requested.push(name.clone());
        } else {
            failures.denied.insert(name.clone());
        }
    }

    // Auto-creation counts against the mutation quota but is never rejected by it (`AutoTopicCreationManager`).
    let partitions = requested.len() * cx.broker.config.current().topics.num_partitions.unsigned_abs() as usize;
    cx.record_mutations(partitions);
    failures.errors = auto_create_topics::create(&cx.broker, requested).await;
    failures
}

fn describe(cx: &Cx, image: &Image, topic: &TopicImage) -> MetadataResponseTopic {
    let view = ListenerView::new(image, &cx.conn.listener);
    let mut out = MetadataResponseTopic::default();
    out.name = Some(topic_name(&topic.name));
    out.topic_id = uuid(topic.id);
    out.is_internal = is_internal(&topic.name);
    out.partitions = Vec::with_capacity(topic.partitions.len());
    for (index, partition) in topic.partitions.iter().enumerate() {
        out.partitions.push(describe_partition(cx.version(), &view, index as i32, partition));
    }
    out
}

fn describe_partition(
    version: i16,
    view: &ListenerView<'_>,
    index: i32,
    partition: &PartitionImage,
) -> MetadataResponsePartition {
    let mut out = MetadataResponsePartition::default();
    out.partition_index = index;
    out.leader_epoch = partition.leader_epoch;
    out.offline_replicas = broker_ids(&view.offline_replicas(partition));

    // Version 0 omits unreachable replicas and reports REPLICA_NOT_AVAILABLE.
    let mut hidden = false;
    let mut visible = |nodes| {
        let alive = if version == 0 {
            view.alive(nodes)
        } else {
            return broker_ids(nodes);
        };
        hidden |= alive.len() < nodes.len();
        broker_ids(&alive)
    };

    out.replica_nodes = visible(&partition.replicas);
    out.isr_nodes = visible(&partition.isr);
    let (leader, error) = match view.leader(partition) {
        Leader::Known(leader) if hidden => (leader, ErrorCode::ReplicaNotAvailable),
        Leader::Known(leader) => (leader, ErrorCode::None),
        Leader::NoListener if version >= LISTENER_NOT_FOUND => (-1, ErrorCode::ListenerNotFound),
        Leader::NoListener | Leader::Missing => (-1, ErrorCode::LeaderNotAvailable),
    };

    out.leader_id = BrokerId(leader);
    out.error_code = error.code();
    out
}

fn failed(name: Option<&str>, error: ErrorCode) -> MetadataResponseTopic {
    let mut topic = MetadataResponseTopic::default();
    topic.name = name.map(topic_name);
    topic.error_code = error.code();
    topic
}

fn response(cx: &Cx, request: &MetadataRequest, topics: Vec<MetadataResponseTopic>) -> MetadataResponse {
    let image = cx.broker.image();
    let nodes = broker_endpoints::live_or_own(cx, &image);
    let mut response = MetadataResponse::default();
    // Every live broker forwards requests to the controller, so any of them can be reported as the controller.
    response.controller_id = BrokerId(nodes.first().map_or(-1, |node| node.id));
    response.cluster_id = Some(text(&cx.broker.cluster_id));

    response.brokers = nodes
        .into_iter()
        .map(|node| {
            let mut broker = MetadataResponseBroker::default();
            broker.node_id = BrokerId(node.id);
            broker.host = node.host.into();
            broker.port = node.port;
            broker.rack = node.rack.map(Into::into);
            broker
        })
        .collect();

    response.topics = topics;
    let (first, last) = CLUSTER_OPERATIONS;
    let include = request.include_cluster_authorized_operations && (first..=last).contains(&cx.version());
    response.cluster_authorized_operations =
        if include { cx.cluster_operations() } else { OperationSet::NOT_REQUESTED };
    response
}

pub fn refuse(request: &MetadataRequest, version: i16, error: ErrorCode) -> MetadataResponse {
    let mut response = MetadataResponse::default();
    if version >= TOP_LEVEL_ERROR {
        response.error_code = error.code();
    }
    for topic in request.topics.iter().flatten() {
        let name = topic.name.as_ref().map_or("", |name| name);
        let mut refused = failed(Some(name), error);
        refused.topic_id = topic.topic_id;
        response.topics.push(refused);
    }
    response
}
