//! For readers of a stream's topic: the shard and sequence number of an offset.

use millrace_aws::cluster::parse;
use millrace_metadata::{Image, TopicImage};

use crate::sequence::SequenceNumber;
use crate::stream::{Shard, ShardId, Stream, document_key};

pub struct Shards(Stream);

impl Shards {
    /// `None` unless the topic stores a stream.
    pub fn of(image: &Image, topic: &TopicImage) -> Option<Shards> {
        let document = image.documents().get(&document_key(&topic.name))?;
        parse(document).ok().filter(|_| document.topic == Some(topic.id)).map(Shards)
    }

    /// The shard id and the sequence number of a record.
    pub fn locate(&self, partition: i32, offset: i64) -> Option<(String, String)> {
        let holds = |shard: &&Shard| shard.partition == Some(partition) && shard.first_offset <= offset;
        let id = self.0.shards.iter().rfind(holds)?.id;
        Some((ShardId(id).to_string(), SequenceNumber::of_record(self.0.created_ms, id, offset).to_string()))
    }
}
