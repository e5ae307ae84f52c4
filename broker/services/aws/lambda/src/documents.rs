//! The documents in the metadata log. Their JSON is a stored format.
//!
//! | key | value |
//! |---|---|
//! | `lambda/<uuid>` | [`Mapping`] |
//! | `lambda-progress/<uuid>` | [`Progress`] |
//! | `lambda-uniqueness` | `{}`. Only its version is used, from level 24 on |

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_aws::Location;
use millrace_aws::tags::Tags;
use millrace_aws_model::lambda::EventSourceMappingConfiguration;
use millrace_client::position::Position;
use millrace_delivery::failure::LastError;
use millrace_delivery::function::Function;
use millrace_delivery::positions::Epochs;
use millrace_delivery::tenure::Owner;
use millrace_metadata::document::{MAPPING_KEY_PREFIX, MAPPING_PROGRESS_PREFIX};
use millrace_metadata::{Image, TopicImage};
use serde::{Deserialize, Serialize};

pub const MAPPINGS: &str = MAPPING_KEY_PREFIX;
pub const PROGRESS: &str = MAPPING_PROGRESS_PREFIX;
pub const UNIQUENESS: &str = "lambda-uniqueness";

/// The group name in the ACLs of a function's mappings.
pub fn acl_name(function: &str) -> String {
    format!("__lambda.{function}")
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Mapping {
    /// Without the members that describe its state.
    pub configuration: EventSourceMappingConfiguration,
    pub is_enabled: bool,
    /// Whether the request named the function without an ARN.
    pub is_function_local: bool,
    /// The id of the topic to read. Another topic of the same name is not the source.
    pub topic: String,
    pub tags: Tags,
    /// The principal whom the memory is charged to. From `millrace.version` 22 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub creator: Option<String>,
}

impl Mapping {
    pub fn uuid(&self) -> &str {
        self.configuration.uuid.as_deref().unwrap_or_default()
    }

    pub fn modified_ms(&self) -> Option<i64> {
        self.configuration.last_modified.map(|time| time.0)
    }

    pub fn source_arn(&self) -> &str {
        self.configuration.event_source_arn.as_deref().unwrap_or_default()
    }

    pub fn function(&self) -> Option<Function> {
        let function = Function::parse(self.configuration.function_arn.as_deref()?)?;
        Some(if self.is_function_local { function.by_name() } else { function })
    }

    pub fn acl_name(&self) -> String {
        acl_name(&self.function().map(|function| function.name).unwrap_or_default())
    }

    /// `None` for a stream.
    pub fn kafka_topic(&self) -> Option<&str> {
        self.configuration.topics.as_ref()?.first().map(String::as_str)
    }

    /// The name of the fan-out consumer, if the source's ARN is that of one.
    pub fn stream_consumer(&self) -> Option<&str> {
        let resource = Location::resource("kinesis", self.source_arn())?.strip_prefix("stream/")?;
        resource.split_once("/consumer/")?.1.split(':').next()
    }

    /// The group that the user named. Its offsets follow the mapping's.
    pub fn consumer_group(&self) -> Option<&str> {
        let group = self.configuration.amazon_managed_kafka_event_source_config.as_ref()?.consumer_group_id.as_deref();
        group.filter(|group| *group != self.uuid())
    }

    /// `None` once the source is deleted.
    pub fn source<'a>(&self, image: &'a Image) -> Option<&'a Arc<TopicImage>> {
        image.topic_by_id(&self.topic.parse().ok()?)
    }
}

/// Only the owner changes it, until another broker takes over.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Progress {
    pub owner: Option<Owner>,
    /// The first offset of each partition that a new owner must deliver. It is 0 for a partition that is not listed.
    pub offsets: BTreeMap<i32, i64>,
    #[serde(default, skip_serializing_if = "Epochs::is_empty")]
    pub epochs: Epochs,
    pub has_succeeded: bool,
    pub error: Option<LastError>,
    /// By partition, from `millrace.version` 22 on.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub abandoned: BTreeMap<i32, AbandonedInvocation>,
}

/// It has outlasted a planned stop of its broker. Its partition waits, so that later records do not overtake it.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct AbandonedInvocation {
    /// When Lambda ends it at the latest, in ms since 1970.
    pub deadline_ms: i64,
    /// The mapping's `LastModified`. An update ends the wait.
    pub modified_ms: Option<i64>,
}

impl Progress {
    pub fn offset(&self, partition: i32) -> i64 {
        self.offsets.get(&partition).copied().unwrap_or(0)
    }

    pub fn position(&self, partition: i32) -> Position {
        self.epochs.position(partition, self.offset(partition))
    }

    pub fn set_position(&mut self, partition: i32, position: Position) {
        self.offsets.insert(partition, position.offset);
        self.epochs.set(partition, position.epoch);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_keep_their_stored_form() {
        let mapping = r#"{"configuration":{"UUID":"u","BatchSize":5,"FunctionArn":"arn:aws:lambda:r:1:function:f"},"is_enabled":true,"is_function_local":true,"topic":"t","tags":{"a":"b"}}"#;
        let progress = r#"{"owner":{"broker":1,"epoch":2},"offsets":{"0":3},"has_succeeded":true,"error":{"code":"c","message":"m","since":4}}"#;
        assert_eq!(serde_json::to_string(&serde_json::from_str::<Mapping>(mapping).unwrap()).unwrap(), mapping);
        assert_eq!(serde_json::to_string(&serde_json::from_str::<Progress>(progress).unwrap()).unwrap(), progress);
    }
}
