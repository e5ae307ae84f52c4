//! CreateEventSourceMapping.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_aws::tags::{self, Tags};
use millrace_aws::{Call, Error, Response, Timestamp, allowance};
use millrace_aws_model::lambda::{
    AmazonManagedKafkaEventSourceConfig, CreateEventSourceMappingRequest, EventSourceMappingConfiguration,
    EventSourcePosition, UpdateEventSourceMappingRequest,
};
use millrace_client::admin::offsets::EARLIEST;
use millrace_client::position::Position;
use millrace_delivery::topic::Topic;
use millrace_frontend::cluster::{ClusterError, put};
use millrace_kinesis::Shards;
use millrace_metadata::document::ABSENT;
use millrace_metadata::features::{self, STREAM_CONSUMERS};
use millrace_security::{Operation, ResourceKind};

use super::describe::describe;
use super::lookup::{MAX_CONFLICTS, arn, conflict, decode, invalid, store, translated, uniqueness};
use super::settings::{apply, check, check_unique};
use super::source::Source;
use crate::documents::{MAPPINGS, Mapping, PROGRESS, Progress};
use crate::service::Lambda;

const UNLIMITED: i64 = -1;

pub async fn create(lambda: Arc<Lambda>, mut call: Call) -> Result<Response, Error> {
    let request: CreateEventSourceMappingRequest = decode(&mut call)?;
    let uuid = uuid::Uuid::new_v4().to_string();
    let mut mapping = with_defaults(&call, &uuid, &request);
    apply(&lambda, &call, &mut mapping, settings_of(request.clone()))?;

    let group = mapping.acl_name();
    let acl = (Operation::Read, ResourceKind::Group, group.as_str());
    call.authorize("*", acl)?;
    call.name_resource(&arn(&call, &uuid));
    if let Some(given) = request.tags.filter(|given| !given.is_empty()) {
        call.authorize_action("lambda:TagResource", &arn(&call, &uuid), acl)?;
        tags::add(&mut mapping.tags, given).map_err(translated)?;
    }

    let image = lambda.cluster.current_image().await;
    features::require(&image, STREAM_CONSUMERS, "Event source mappings").map_err(ClusterError::from)?;
    let source = Source::of(&mapping)?;
    source.authorize(&call)?;
    let topic = Topic { cluster: lambda.cluster.clone(), id: source.find(&image)?.id };
    mapping.topic = topic.id.to_string();
    mapping.creator = allowance::creator(&image, &call);
    check(&lambda, &call, &image, &mapping)?;

    let mut progress = Progress::default();
    for (partition, position) in start_positions(&topic, &mapping).await? {
        progress.set_position(partition, position);
    }

    insert(&lambda, &mapping, &progress).await?;
    let description = describe(&lambda, &call, mapping);
    call.reply_with_status(202, &description)
}

async fn insert(lambda: &Lambda, mapping: &Mapping, progress: &Progress) -> Result<(), Error> {
    let uuid = mapping.uuid();
    let mut image = lambda.cluster.image();

    for _ in 0..MAX_CONFLICTS {
        check_unique(&image, mapping)?;
        let progress = put(&format!("{PROGRESS}{uuid}"), ABSENT, progress)?;
        let mut changes = vec![store(&image, mapping, ABSENT)?, progress];
        changes.extend(uniqueness(&image)?);

        match lambda.cluster.alter(changes).await {
            Err(ClusterError::Conflict) => image = lambda.cluster.current_image().await,
            result => return result.map_err(translated),
        }

        // A repeated command conflicts if the first one succeeded and another call followed.
        if image.documents().get(&format!("{MAPPINGS}{uuid}")).is_some() {
            return Ok(());
        }
    }
    Err(conflict("Other calls are creating mappings; repeat this one."))
}

/// With the members that cannot be updated.
fn with_defaults(call: &Call, uuid: &str, request: &CreateEventSourceMappingRequest) -> Mapping {
    let is_kafka = request.topics.is_some();
    let given_group =
        request.amazon_managed_kafka_event_source_config.as_ref().and_then(|it| it.consumer_group_id.as_deref());
    let group = AmazonManagedKafkaEventSourceConfig { consumer_group_id: Some(given_group.unwrap_or(uuid).to_owned()) };

    let configuration = EventSourceMappingConfiguration {
        uuid: Some(uuid.to_owned()),
        event_source_mapping_arn: Some(arn(call, uuid)),
        event_source_arn: Some(request.event_source_arn.clone()),
        topics: request.topics.clone(),
        amazon_managed_kafka_event_source_config: is_kafka.then_some(group),
        starting_position: request.starting_position,
        starting_position_timestamp: request.starting_position_timestamp,
        maximum_batching_window_in_seconds: (!is_kafka).then_some(0),
        tumbling_window_in_seconds: (!is_kafka).then_some(0),
        parallelization_factor: (!is_kafka).then_some(1),
        maximum_record_age_in_seconds: Some(UNLIMITED),
        maximum_retry_attempts: Some(UNLIMITED),
        bisect_batch_on_function_error: Some(false),
        function_response_types: Some(Vec::new()),
        ..Default::default()
    };
    Mapping {
        configuration,
        is_enabled: true,
        is_function_local: false,
        topic: String::new(),
        tags: Tags::new(),
        creator: None,
    }
}

fn settings_of(request: CreateEventSourceMappingRequest) -> UpdateEventSourceMappingRequest {
    UpdateEventSourceMappingRequest {
        function_name: Some(request.function_name),
        enabled: request.enabled,
        batch_size: Some(request.batch_size),
        filter_criteria: request.filter_criteria,
        kms_key_arn: request.kms_key_arn,
        metrics_config: request.metrics_config,
        logging_config: request.logging_config,
        maximum_batching_window_in_seconds: request.maximum_batching_window_in_seconds,
        parallelization_factor: request.parallelization_factor,
        destination_config: request.destination_config,
        maximum_record_age_in_seconds: request.maximum_record_age_in_seconds,
        bisect_batch_on_function_error: request.bisect_batch_on_function_error,
        maximum_retry_attempts: request.maximum_retry_attempts,
        tumbling_window_in_seconds: request.tumbling_window_in_seconds,
        source_access_configurations: request.source_access_configurations,
        function_response_types: request.function_response_types,
        provisioned_poller_config: request.provisioned_poller_config,
        ..Default::default()
    }
}

/// As in AWS, the committed offsets of a named group take precedence over the starting position.
async fn start_positions(topic: &Topic, mapping: &Mapping) -> Result<BTreeMap<i32, Position>, Error> {
    let time_ms = match (mapping.configuration.starting_position, mapping.configuration.starting_position_timestamp) {
        (Some(EventSourcePosition::TrimHorizon), None) => Some(EARLIEST),
        (Some(EventSourcePosition::Latest), None) => None,
        (Some(EventSourcePosition::AtTimestamp), Some(time)) if (0..=Timestamp::now().0).contains(&time.0) => {
            Some(time.0)
        }
        (Some(EventSourcePosition::AtTimestamp), _) => {
            return Err(invalid("AT_TIMESTAMP needs a StartingPositionTimestamp in the past, in seconds since 1970."));
        }
        (Some(_), Some(_)) => return Err(invalid("StartingPositionTimestamp is only for AT_TIMESTAMP.")),
        (None, _) => return Err(invalid("StartingPosition is required: TRIM_HORIZON, LATEST or AT_TIMESTAMP.")),
    };

    let image = topic.cluster.image();
    let stream = mapping.source(&image).filter(|_| mapping.kafka_topic().is_none());
    let horizon_ms = stream.and_then(|stream| Shards::of(&image, stream)?.expired_before_ms(&image, &stream.name));
    let time_ms = time_ms.map(|time_ms| time_ms.max(horizon_ms.unwrap_or(EARLIEST)));

    let mut positions = topic.start_positions(time_ms).await.map_err(translated)?;
    if let Some((group, name)) = mapping.consumer_group().zip(mapping.kafka_topic()) {
        let committed = topic.cluster.retry(|_| topic.cluster.committed_positions(group, name)).await;
        for (partition, Position { offset, epoch }) in committed.map_err(translated)? {
            // A client may commit any epoch, or none.
            let current = topic.route(partition).map_err(translated)?.epoch();
            positions.insert(partition, Position { offset, epoch: epoch.or(current).min(current) });
        }
    }
    Ok(positions)
}
