//! The documents in the metadata log. Their JSON is a stored format.
//!
//! | key | value | owned topic |
//! |---|---|---|
//! | `firehose/<name>` | [`DeliveryStream`] | the records of a DirectPut stream |
//! | `firehose-progress/<name>` | [`Progress`] | |
//! | `firehose-staging/<name>/<id>` | `{}` | the output of the processors |

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_aws::tags::Tags;
use millrace_aws_model::firehose::{
    DeliveryStreamEncryptionConfigurationInput, DeliveryStreamType, DirectPutSourceConfiguration,
    KinesisStreamSourceConfiguration, MskSourceConfiguration,
};
use millrace_client::position::Position;
use millrace_delivery::failure::LastError;
use millrace_delivery::positions::Epochs;
use millrace_delivery::tenure::Owner;
use millrace_metadata::document::{
    FIREHOSE_KEY_PREFIX, FIREHOSE_PROGRESS_PREFIX, FIREHOSE_STAGING_PREFIX, FIREHOSE_TOPIC_PREFIX,
};
use millrace_metadata::{Image, TopicImage};
use serde::{Deserialize, Serialize};

use crate::config::stored::StoredDestination;
use crate::format::parquet::schema::Type;

pub const STREAMS: &str = FIREHOSE_KEY_PREFIX;
pub const PROGRESS: &str = FIREHOSE_PROGRESS_PREFIX;
pub const STAGING: &str = FIREHOSE_STAGING_PREFIX;

/// Records are deleted after their delivery, and never by age or size. A batch holds one call, or one large record.
pub const TOPIC_CONFIGS: [(&str, &str); 6] = [
    ("cleanup.policy", "delete"),
    ("compression.type", "producer"),
    ("max.message.bytes", "67108864"),
    ("message.timestamp.type", "LogAppendTime"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
];

/// The topic name in the ACLs of a delivery stream. The names of its topics start with it.
pub fn acl_name(stream: &str) -> String {
    format!("{FIREHOSE_TOPIC_PREFIX}{stream}")
}

/// The topic that the document with this key owns.
pub fn owned_topic(image: &Image, key: &str) -> Option<Arc<TopicImage>> {
    image.topic_by_id(&image.documents().get(key)?.topic?).cloned()
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(tag = "kind", content = "members")]
pub enum SourceKind {
    DirectPut(Option<DirectPutSourceConfiguration>),
    #[serde(rename = "KinesisStreamAsSource")]
    Stream(KinesisStreamSourceConfiguration),
    #[serde(rename = "MSKAsSource")]
    Kafka(MskSourceConfiguration),
}

impl SourceKind {
    pub fn stream_type(&self) -> DeliveryStreamType {
        match self {
            SourceKind::DirectPut(_) => DeliveryStreamType::DirectPut,
            SourceKind::Stream(_) => DeliveryStreamType::KinesisStreamAsSource,
            SourceKind::Kafka(_) => DeliveryStreamType::MskAsSource,
        }
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Source {
    #[serde(flatten)]
    pub kind: SourceKind,
    /// The id of the topic to read. `None` for DirectPut. Another topic of the same name is not the source.
    pub topic: Option<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct DeliveryStream {
    pub name: String,
    /// Differs between a deleted delivery stream and its successor.
    pub id: String,
    pub arn: String,
    /// `VersionId`: 1, plus the number of updates.
    pub version: u64,
    /// ms since 1970.
    pub created: i64,
    pub updated: Option<i64>,
    pub source: Source,
    pub destination: StoredDestination,
    pub tags: Tags,
    /// From `millrace.version` 13 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<DeliveryStreamEncryptionConfigurationInput>,
    /// From `millrace.version` 22 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub creator: Option<String>,
}

impl DeliveryStream {
    pub fn key(&self) -> String {
        format!("{STREAMS}{}", self.name)
    }

    pub fn staging_key(&self) -> String {
        format!("{STAGING}{}/{}", self.name, self.id)
    }

    /// The id keeps a late request for a deleted delivery stream from reaching its successor's topic.
    pub fn topic_name(&self, role: &str) -> String {
        format!("{}.{}.{role}", acl_name(&self.name), self.id)
    }

    /// `None` once the source is deleted.
    pub fn source_topic(&self, image: &Image) -> Option<Arc<TopicImage>> {
        match &self.source.topic {
            Some(id) => image.topic_by_id(&id.parse().ok()?).cloned(),
            None => image.topic(&self.topic_name("records")).cloned(),
        }
    }
}

/// The offsets `from..to` of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    pub partition: i32,
    pub from: i64,
    pub to: i64,
    /// Of the leader whose log had them. From `millrace.version` 22 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<i32>,
}

impl Range {
    pub fn end(&self) -> Position {
        Position { offset: self.to, epoch: self.epoch }
    }
}

/// The records of one buffer, by reference.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Buffer {
    pub ranges: Vec<Range>,
    /// Bytes of memory that the records take.
    pub weight: usize,
    /// The arrival time of the oldest record, in ms since 1970. `None` if the ranges have no records.
    pub oldest: Option<i64>,
}

/// The output of the processors.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Staged {
    /// The id of the staging topic.
    pub topic: String,
    pub buffers: Vec<Buffer>,
    /// From the schemas of the decoded records. From `millrace.version` 16 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub columns: Option<Type>,
}

/// Everything that determines the keys and contents of the next objects. It is stored before the first upload.
#[derive(Clone, Serialize, Deserialize)]
pub struct Plan {
    /// Random. The UUIDs in the keys derive from it.
    pub id: String,
    /// The delivery stream's version and destination when the plan was made.
    pub version: u64,
    pub destination: StoredDestination,
    pub source: Vec<Buffer>,
    /// If present, it is delivered instead of `source`.
    pub staged: Option<Staged>,
    /// The Glue table's columns, as a Hive type.
    pub schema: Option<String>,
    /// The buckets of later versions, each stored before its first upload. From level 24 on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub later_buckets: Vec<LaterBucket>,
}

/// A bucket that may have objects of a plan.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaterBucket {
    pub name: String,
    pub kms_key_arn: Option<String>,
}

/// Only the owner changes it, until another broker takes over. The document's version then fences the former owner.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Progress {
    pub stream_id: String,
    pub owner: Option<Owner>,
    /// The first undelivered offset of each source partition. It is 0 for a partition that is not listed.
    pub offsets: BTreeMap<i32, i64>,
    #[serde(default, skip_serializing_if = "Epochs::is_empty")]
    pub epochs: Epochs,
    pub plan: Option<Plan>,
    pub error: Option<LastError>,
}

impl Progress {
    pub fn positions(&self) -> BTreeMap<i32, Position> {
        self.offsets.iter().map(|(&partition, &offset)| (partition, self.epochs.position(partition, offset))).collect()
    }

    pub fn set_positions(&mut self, positions: impl IntoIterator<Item = (i32, Position)>) {
        for (partition, position) in positions {
            self.offsets.insert(partition, position.offset);
            self.epochs.set(partition, position.epoch);
        }
    }

    /// The undelivered offsets, given the end offsets of the partitions.
    pub fn lag(&self, ends: &BTreeMap<i32, i64>) -> i64 {
        ends.iter().map(|(partition, end)| (end - self.offsets.get(partition).unwrap_or(&0)).max(0)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_keep_their_stored_form() {
        for json in [
            r#"{"kind":"DirectPut","members":null,"topic":null}"#,
            r#"{"kind":"DirectPut","members":{"ThroughputHintInMBs":1},"topic":null}"#,
            r#"{"kind":"KinesisStreamAsSource","members":{"KinesisStreamARN":"a","RoleARN":"b"},"topic":"c"}"#,
        ] {
            let source: Source = serde_json::from_str(json).unwrap();
            assert_eq!(serde_json::to_string(&source).unwrap(), json);
        }
    }

    #[test]
    fn staged_columns_keep_their_stored_form() {
        let map = r#"{"Map":["String",{"List":{"Decimal":[9,2]}}]}"#;
        let plain = r#"["c","Boolean"],["d","Float"],["e","Double"],["f","Binary"],["g","Date"],["h","Timestamp"]"#;
        let columns = format!(r#","columns":{{"Struct":[["a",{{"Integer":32}}],["b",{map}],{plain}]}}"#);

        for columns in ["", &columns] {
            let json = format!(r#"{{"topic":"t","buffers":[]{columns}}}"#);
            let staged: Staged = serde_json::from_str(&json).unwrap();
            assert_eq!(serde_json::to_string(&staged).unwrap(), json);
        }
    }
}
