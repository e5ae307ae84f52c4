//! Documents: the state of the AWS front ends and of links, as opaque text under a key, changed by compare-and-swap.
//!
//! A document may own a topic. Each is then deleted with the other, and only the document changes the topic's partitions.

use std::ops::Bound;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync;

use crate::ids::TopicId;

/// The version that a change expects of a document that does not exist.
pub const ABSENT: u64 = 0;
/// A read-only config of a stream's topic. DescribeConfigs returns it only when asked for it by name.
pub const OPEN_SHARDS_CONFIG: &str = "kinesis.open.shards";
/// The key of a data stream's document is this followed by the stream's name.
pub const KINESIS_KEY_PREFIX: &str = "kinesis/";
/// The key of a video stream's document is this followed by the stream's name.
pub const VIDEO_KEY_PREFIX: &str = "video/";
pub const STREAM_KEY_PREFIXES: [&str; 2] = [KINESIS_KEY_PREFIX, VIDEO_KEY_PREFIX];
/// The name of a video stream's topic starts with this.
pub const VIDEO_TOPIC_PREFIX: &str = "__video.";
/// The key of a delivery stream's document is this followed by the stream's name.
pub const FIREHOSE_KEY_PREFIX: &str = "firehose/";
/// As above, for the state of its delivery.
pub const FIREHOSE_PROGRESS_PREFIX: &str = "firehose-progress/";
/// Followed by `<name>/<id>`, for the document that owns the staging topic.
pub const FIREHOSE_STAGING_PREFIX: &str = "firehose-staging/";
/// The names of a delivery stream's topics start with this.
pub const FIREHOSE_TOPIC_PREFIX: &str = "__firehose.";
/// The key of the document that owns the topic of the lease tables.
pub const LEASE_TABLES_KEY: &str = "lease-tables";
/// The key of an event source mapping's document is this followed by the mapping's UUID.
pub const MAPPING_KEY_PREFIX: &str = "lambda/";
/// As above, for the state of its delivery.
pub const MAPPING_PROGRESS_PREFIX: &str = "lambda-progress/";
/// Followed by `<id>/<name>`, for the documents of a link. They are deleted with it.
pub const LINK_KEY_PREFIX: &str = "link/";
/// What deleted links have left behind.
pub const DELETED_LINKS_PREFIX: &str = "link/deleted/";
/// Begins the keys of the schema registry's documents.
pub const REGISTRY_KEY_PREFIX: &str = "registry/";
/// Followed by the id of a broker that has `schema.registry.listeners`.
pub const REGISTRY_BROKER_PREFIX: &str = "registry/brokers/";
/// Begins the keys of the throttles that operations have set.
pub const THROTTLE_KEY_PREFIX: &str = "throttle/";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Document {
    pub key: String,
    /// Chosen at random by each writer, so that it also differs between a deleted document and its successor.
    pub version: u64,
    pub value: String,
    /// The topic that the document owns.
    pub topic: Option<TopicId>,
    /// By partition of that topic; empty unless it stores a Kinesis stream.
    pub shards: Vec<OpenShard>,
}

/// The Kinesis shard that a partition currently stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenShard {
    /// `None` closes the partition for writes.
    pub id: Option<i32>,
    pub first_offset: i64,
}

/// What a topic knows of the document that owns it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicOwner {
    pub key: String,
    /// See [`Document::shards`].
    pub shards: Vec<OpenShard>,
}

impl TopicOwner {
    pub fn is_closed(&self, partition: i32) -> bool {
        usize::try_from(partition).ok().and_then(|index| self.shards.get(index)).is_some_and(|shard| shard.id.is_none())
    }

    /// The value of [`OPEN_SHARDS_CONFIG`]: `partition:shard:first offset` for each open shard.
    pub fn open_shards(&self) -> String {
        let mut entries = Vec::new();
        for (partition, shard) in self.shards.iter().enumerate() {
            if let Some(id) = shard.id {
                entries.push(format!("{partition}:{id}:{}", shard.first_offset));
            }
        }
        entries.join(",")
    }
}

/// All documents, sorted by key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Documents {
    by_key: RedBlackTreeMapSync<String, Arc<Document>>,
    bytes: usize,
}

impl Documents {
    pub fn get(&self, key: &str) -> Option<&Arc<Document>> {
        self.by_key.get(key)
    }

    /// The documents whose keys start with `prefix`.
    pub fn under<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<Document>> {
        let from = self.by_key.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        from.map(|(_, document)| document).take_while(move |document| document.key.starts_with(prefix))
    }

    /// Total length of the keys and values.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn set(&mut self, document: &Document) {
        self.remove(&document.key);
        self.bytes += document.key.len() + document.value.len();
        self.by_key.insert_mut(document.key.clone(), Arc::new(document.clone()));
    }

    pub(crate) fn remove(&mut self, key: &str) {
        if let Some(old) = self.by_key.get(key) {
            self.bytes -= old.key.len() + old.value.len();
            self.by_key.remove_mut(key);
        }
    }
}
