//! Public items of earlier releases.

use millrace_client::position::Position;

use crate::sequence::SequenceNumber;
use crate::shards::Shards;
use crate::stream::ShardId;

impl Shards {
    #[doc(hidden)]
    pub fn locate(&self, partition: i32, offset: i64) -> Option<(String, String)> {
        self.locate_record(partition, Position { offset, epoch: None })
    }

    #[doc(hidden)]
    pub fn sequence_of(&self, shard: ShardId, offset: i64) -> SequenceNumber {
        self.sequence_at(shard, Position { offset, epoch: None })
    }
}
