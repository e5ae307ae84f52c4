//! CreateTopics (`ControllerApis.createTopics`, `ReplicationControlManager.createTopics`). Responds once this broker
//! serves the new partitions, so that the client's next request finds them.

use std::collections::HashSet;

use millrace_config::topic_configs::{self, TopicSetting};
use millrace_metadata::command::{Command, CreatedTopic, NewTopic, Reply};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_security::{Operation, is_protected_topic};
use millrace_wire::messages::create_topics_request::CreatableTopic;
use millrace_wire::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use millrace_wire::messages::{CreateTopicsRequest, CreateTopicsResponse};

use crate::convert::{message_field, owned, topic_name, uuid};
use crate::{NodeCx, Response};

/// The metadata log's topic name, which clients may not create.
const CLUSTER_METADATA: &str = "__cluster_metadata";
/// First version that is rejected, rather than only throttled, when it exceeds the mutation quota (KIP-599).
const STRICT_QUOTA: i16 = 6;
/// First version that returns the partition count, replication factor and configs.
const CONFIGS: i16 = 5;

pub async fn handle(cx: NodeCx, request: CreateTopicsRequest) -> Response<CreateTopicsResponse> {
    let (mut results, mut accepted) = validate(&cx, &request);
    accepted.retain(|topic| match cx.try_record_mutations(new_partitions(&cx, topic), STRICT_QUOTA) {
        Ok(()) => true,
        Err(error) => {
            results.push(failed(&topic.name, &error));
            false
        }
    });

    if !accepted.is_empty() {
        let names: Vec<String> = accepted.iter().map(|topic| topic.name.clone()).collect();
        let command = Command::CreateTopics { topics: accepted, validate_only: request.validate_only };
        let fail_all = |error: ApiError| names.iter().map(|name| failed(name, &error)).collect::<Vec<_>>();
        let result = |created: Result<CreatedTopic, (String, ApiError)>| match created {
            Ok(topic) => succeeded(&cx, topic),
            Err((name, error)) => failed(&name, &error),
        };
        results.extend(match cx.node().submit_within(command, request.timeout_ms).await {
            Ok(Reply::CreateTopics(created)) => created.into_iter().map(result).collect(),
            Ok(_) => fail_all(ErrorCode::UnknownServerError.into()),
            Err(error) => fail_all(error),
        });
    }

    Response::Send(CreateTopicsResponse::default().with_topics(results))
}

/// Returns the results of topics rejected locally, and the topics to submit to the controller.
fn validate(cx: &NodeCx, request: &CreateTopicsRequest) -> (Vec<CreatableTopicResult>, Vec<NewTopic>) {
    let mut seen = HashSet::new();
    let duplicates: HashSet<&str> =
        request.topics.iter().map(|topic| &**topic.name).filter(|name| !seen.insert(*name)).collect();
    let mut results = Vec::new();
    let mut accepted = Vec::new();
    let mut reported = HashSet::new();
    let cluster_wide = cx.allows_cluster_wide(Operation::Create);

    for topic in &request.topics {
        let name: &str = &topic.name;
        let rejection = if duplicates.contains(name) {
            Some(ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name."))
        } else if name == CLUSTER_METADATA {
            let message = format!("Creation of internal topic {CLUSTER_METADATA} is prohibited.");
            Some(ApiError::new(ErrorCode::InvalidRequest, message))
        } else if (!cluster_wide || is_protected_topic(name)) && !cx.allows_topic(Operation::Create, name) {
            Some(ApiError::new(ErrorCode::TopicAuthorizationFailed, "Authorization failed."))
        } else {
            let mut set = topic.configs.iter().filter_map(|config| Some((&config.name, config.value.as_ref()?)));
            set.find_map(|(key, value)| cx.node().config().check_topic(key, value).err())
        };

        match rejection {
            None => accepted.push(new_topic(topic)),
            Some(error) if reported.insert(name) => results.push(failed(name, &error)),
            Some(_) => {}
        }
    }

    (results, accepted)
}

/// The number of partitions to create; 0 if the topic exists.
fn new_partitions(cx: &NodeCx, topic: &NewTopic) -> usize {
    if cx.node().image().topic(&topic.name).is_some() {
        return 0;
    }
    match usize::try_from(topic.partitions) {
        Ok(partitions) => partitions,
        Err(_) if !topic.assignments.is_empty() => topic.assignments.len(),
        Err(_) => cx.node().config().current().topics.num_partitions.unsigned_abs() as usize,
    }
}

fn new_topic(topic: &CreatableTopic) -> NewTopic {
    NewTopic {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic
            .assignments
            .iter()
            .map(|a| (a.partition_index, a.broker_ids.iter().map(|id| id.0).collect()))
            .collect(),
        configs: topic.configs.iter().map(|config| (config.name.to_string(), owned(&config.value))).collect(),
    }
}

fn succeeded(cx: &NodeCx, topic: CreatedTopic) -> CreatableTopicResult {
    let mut result = CreatableTopicResult::default();
    result.name = topic_name(&topic.name);
    result.topic_id = uuid(topic.id);
    result.error_message = None;
    if cx.version() < CONFIGS {
        return result;
    }
    if !cx.allows_topic(Operation::DescribeConfigs, &topic.name) {
        result.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
        return result;
    }

    result.num_partitions = topic.partitions;
    result.replication_factor = topic.replication_factor;
    let configs = topic_configs::effective(cx.node().config(), &topic.configs).into_iter();
    result.configs = Some(configs.map(config).collect());
    result
}

fn config(setting: TopicSetting) -> CreatableTopicConfigs {
    CreatableTopicConfigs::default()
        .with_name(setting.name.into())
        .with_value(setting.value.map(Into::into))
        .with_config_source(setting.origin as i8)
        .with_is_sensitive(setting.sensitive)
}

fn failed(name: &str, error: &ApiError) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_name(topic_name(name))
        .with_error_code(error.code.code())
        .with_error_message(message_field(error))
}

pub fn refuse(request: &CreateTopicsRequest, _version: i16, error: ErrorCode) -> CreateTopicsResponse {
    let error = ApiError::new(error, "");
    CreateTopicsResponse::default()
        .with_topics(request.topics.iter().map(|topic| failed(&topic.name, &error)).collect())
}
