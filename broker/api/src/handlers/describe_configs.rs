//! DescribeConfigs (KIP-133, KIP-226, KIP-569; `ConfigHelper.scala`).

use std::future::ready;

use millrace_config::alter::check_broker_id;
use millrace_config::describe;
use millrace_config::describe::{ConfigSource, Entry, Synonym};
use millrace_core::Broker;
use millrace_link::origins;
use millrace_metadata::document::{OPEN_SHARDS_CONFIG, TopicOwner};
use millrace_metadata::names::validate_topic_name;
use millrace_metadata::{ApiError, ConfigResource, ErrorCode, ResourceKind};
use millrace_security::Operation;
use millrace_wire::extensions::{SettingOrigin, Tagged};
use millrace_wire::messages::describe_configs_request::DescribeConfigsResource;
use millrace_wire::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use millrace_wire::messages::{DescribeConfigsRequest, DescribeConfigsResponse};

use crate::config_changes::authorize;
use crate::context::ServingNode;
use crate::convert::text;
use crate::{NodeCx, Response};

/// A read-only config of a stream's topic, returned only by name: `partition:lowest hash key` for each open shard.
const HASH_KEYS_CONFIG: &str = "kinesis.starting.hash.keys";

/// Describes the configs of topics, brokers, groups and loggers.
pub fn handle(
    cx: NodeCx,
    request: DescribeConfigsRequest,
) -> impl Future<Output = Response<DescribeConfigsResponse>> + Send + 'static {
    // An unknown resource type fails the whole request.
    if request.resources.iter().any(|r| ResourceKind::from_code(r.resource_type).is_none()) {
        return ready(Response::Send(refuse(&request, cx.version(), ErrorCode::InvalidRequest)));
    }
    let image = cx.node().image();
    let mut response = DescribeConfigsResponse::default();
    for resource in &request.resources {
        response.results.push(describe(&cx, &request, resource));
    }
    if origins::are_requested(&request.unknown_tagged_fields) {
        response.unknown_tagged_fields = origins::of_configs(&[image, cx.node().image()], &response.results);
    }
    ready(Response::Send(response))
}

fn describe(
    cx: &NodeCx,
    request: &DescribeConfigsRequest,
    resource: &DescribeConfigsResource,
) -> DescribeConfigsResult {
    let authorized = authorize(cx, Operation::DescribeConfigs, resource.resource_type, &resource.resource_name);
    let mut result = DescribeConfigsResult::default();
    result.resource_type = resource.resource_type;
    result.resource_name = resource.resource_name.clone();

    match authorized.and_then(|()| entries(cx, resource)) {
        Ok(entries) => {
            let keys = resource.configuration_keys.as_deref().unwrap_or_default();
            let is_requested = |entry: &Entry| keys.is_empty() || keys.iter().any(|key| **key == *entry.name);
            result.configs = entries.into_iter().filter(is_requested).map(|entry| config(request, entry)).collect();
        }
        Err(error) => {
            result.error_code = error.code.code();
            // Kafka returns no message for an unknown topic.
            if error.code != ErrorCode::UnknownTopicOrPartition {
                result.error_message = Some(text(&error.message));
            }
        }
    }

    result
}

fn hash_keys(cx: &NodeCx, resource: &DescribeConfigsResource) -> Option<Entry> {
    resource.configuration_keys.iter().flatten().find(|key| &***key == HASH_KEYS_CONFIG)?;
    let broker = Broker::narrow(cx.clone())?.broker;
    let shards = broker.hooks.aws_consumers.starting_hash_keys(&broker.image(), &resource.resource_name)?;

    let entries: Vec<String> = shards.iter().map(|(partition, low)| format!("{partition}:{low}")).collect();
    Some(Entry { read_only: true, ..plain(HASH_KEYS_CONFIG, &entries.join(","), ConfigSource::Default) })
}

fn entries(cx: &NodeCx, resource: &DescribeConfigsResource) -> Result<Vec<Entry>, ApiError> {
    let name: &str = &resource.resource_name;
    let config = cx.node().config();
    let Some(kind) = ResourceKind::from_code(resource.resource_type) else {
        return Err(ErrorCode::InvalidRequest.into());
    };

    let image = cx.node().image();
    let overrides =
        image.config(&ConfigResource::new(kind, name)).map(|overrides| (**overrides).clone()).unwrap_or_default();
    let require_name = |what: &str| {
        if name.is_empty() {
            Err(ApiError::new(ErrorCode::InvalidRequest, format!("{what} must not be empty.")))
        } else {
            Ok(())
        }
    };

    match kind {
        ResourceKind::Topic => {
            validate_topic_name(name)?;
            let owner = image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)?.owner.as_ref();
            let is_requested = resource.configuration_keys.iter().flatten().any(|key| &**key == OPEN_SHARDS_CONFIG);
            let shards = owner.filter(|_| is_requested).map(|owner| Entry {
                read_only: true,
                ..plain(OPEN_SHARDS_CONFIG, &owner.open_shards(), ConfigSource::Default)
            });
            let of_stream =
                shards.into_iter().chain(hash_keys(cx, resource)).chain(owner.and_then(|it| closed_partitions(it)));
            Ok(describe::topic(config, &overrides).into_iter().chain(of_stream).collect())
        }
        ResourceKind::Broker if name.is_empty() => Ok(describe::cluster(config)),
        ResourceKind::Broker => {
            check_broker_id(name, cx.node().id())?;
            Ok(describe::broker(config))
        }
        ResourceKind::BrokerLogger => {
            require_name("The broker id")?;
            check_broker_id(name, cx.node().id())?;
            let levels = cx.node().loggers().levels().into_iter();
            Ok(levels.map(|(logger, level)| plain(logger, level, ConfigSource::Logger)).collect())
        }
        ResourceKind::Group => {
            require_name("The group id")?;
            Ok(describe::group(config, &overrides))
        }
        ResourceKind::ClientMetrics => {
            require_name("The subscription name")?;
            Ok(describe::client_metrics(&overrides))
        }
    }
}

fn plain(name: &str, value: &str, origin: ConfigSource) -> Entry {
    Entry {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        origin,
        read_only: false,
        sensitive: false,
        kind: None,
        doc: Some(""),
        synonyms: Vec::new(),
    }
}

fn config(request: &DescribeConfigsRequest, entry: Entry) -> DescribeConfigsResourceResult {
    let mut result = DescribeConfigsResourceResult::default();
    result.name = text(&entry.name);
    result.value = entry.value.as_deref().map(text);
    result.read_only = entry.read_only;
    result.config_source = entry.origin as i8;
    result.is_sensitive = entry.sensitive;
    if request.include_synonyms {
        result.synonyms = entry.synonyms.into_iter().map(|one| synonym(one, entry.sensitive)).collect();
    }
    result.config_type = entry.kind.map_or(0, |kind| kind.wire());

    // Logger levels always have empty documentation, even if none was requested.
    let included = request.include_documentation || entry.doc == Some("");
    result.documentation = entry.doc.filter(|_| included).map(text);
    result
}

/// The value of a config that Kafka considers sensitive goes in a tagged field, which Kafka clients ignore.
fn synonym(synonym: Synonym, sensitive: bool) -> DescribeConfigsSynonym {
    let Synonym { name, value, origin, location: place } = synonym;
    let (value, tagged_value) = if sensitive { (None, value) } else { (value, None) };
    let mut out = DescribeConfigsSynonym::default();
    out.name = text(&name);
    out.value = value.as_deref().map(text);
    out.source = origin as i8;
    if place.is_some() || tagged_value.is_some() {
        out.unknown_tagged_fields = SettingOrigin { place, value: tagged_value }.tagged();
    }
    out
}

pub fn refuse(request: &DescribeConfigsRequest, _version: i16, error: ErrorCode) -> DescribeConfigsResponse {
    let mut response = DescribeConfigsResponse::default();
    for resource in &request.resources {
        let mut result = DescribeConfigsResult::default();
        result.error_code = error.code();
        result.error_message = Some(text(error.default_message()));
        result.resource_type = resource.resource_type;
        result.resource_name = resource.resource_name.clone();
        response.results.push(result);
    }
    response
}

/// Only a stream whose shards were merged has it. Java's admin client cannot ask for a config by name.
fn closed_partitions(owner: &TopicOwner) -> Option<Entry> {
    let closed = owner.shards.iter().enumerate().filter(|(_, shard)| shard.id.is_none());
    let listed = closed.map(|(partition, _)| partition.to_string()).collect::<Vec<_>>().join(",");

    (!listed.is_empty())
        .then(|| Entry { read_only: true, ..plain("kinesis.closed.partitions", &listed, ConfigSource::Default) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sensitive_values_appear_only_in_the_tagged_field() {
        let values = |sensitive| {
            let (name, value) = ("super.users".to_owned(), Some("User:admin".to_owned()));
            let out = synonym(Synonym { name, value, origin: ConfigSource::Static, location: None }, sensitive);
            let tagged_value = SettingOrigin::among(&out.unknown_tagged_fields).and_then(|origin| origin.value);
            (out.value.map(|value| value.to_string()), tagged_value)
        };
        assert_eq!(values(true), (None, Some("User:admin".to_owned())));
        assert_eq!(values(false), (Some("User:admin".to_owned()), None));
    }
}
