//! Chooses the partition of a record: as Kafka's Java producer does, or for a Kinesis stream as PutRecord does.

use md5::{Digest, Md5};
use millrace_client::Client;
use millrace_client::producer::partition_for_key;

use crate::error::Error;

/// A read-only config of a stream's topic: `partition:lowest hash key` for each open shard.
const HASH_KEYS_CONFIG: &str = "kinesis.starting.hash.keys";
/// Kinesis' limit for a partition key.
const MAX_KEY_CHARS: usize = 256;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Partitioner {
    partitions: i32,
    /// The lowest hash key and the partition of each open shard, sorted. Empty for a plain topic.
    shards: Vec<(u128, i32)>,
}

impl Partitioner {
    /// `shards` has the lowest hash key and the partition of each open shard, and is empty for a plain topic.
    pub fn new(partitions: i32, mut shards: Vec<(u128, i32)>) -> Partitioner {
        shards.sort_unstable();
        Partitioner { partitions, shards }
    }

    /// A stream counts as a plain topic if the user lacks DescribeConfigs on it.
    pub async fn fetch(client: &Client, topic: &str) -> Result<Partitioner, Error> {
        let names = [topic.to_owned()];
        let reported = client.topic_config(&names, HASH_KEYS_CONFIG).await?.remove(topic).unwrap_or_default();
        let shard = |entry: &str| {
            let (partition, low) = entry.split_once(':')?;
            Some((low.parse().ok()?, partition.parse().ok()?))
        };
        let shards: Vec<(u128, i32)> = reported.split(',').filter_map(shard).collect();

        // A split adds a partition.
        let known = || client.partition_count(topic).unwrap_or(0);
        if shards.iter().any(|(_, partition)| *partition >= known()) {
            client.topics(&names).await?;
        }
        Ok(Partitioner::new(known(), shards))
    }

    pub fn is_stream(&self) -> bool {
        !self.shards.is_empty()
    }

    /// `turn` selects among the open partitions for a record without a key.
    pub fn partition(&self, key: Option<&[u8]>, turn: u64) -> i32 {
        if !self.is_stream() {
            let in_turn = turn % u64::from(self.partitions.max(1).unsigned_abs());
            return key.map_or(in_turn as i32, |key| partition_for_key(key, self.partitions));
        }

        let index = match key.filter(|key| !key.is_empty()).map(hash_key) {
            Some(hash) => self.shards.partition_point(|(low, _)| *low <= hash).saturating_sub(1),
            None => (turn % self.shards.len() as u64) as usize,
        };
        self.shards[index].1
    }
}

/// Hashes the partition key that Kinesis clients read. For a key that Kinesis would refuse, that is its MD5 in hex.
fn hash_key(key: &[u8]) -> u128 {
    let md5 = |bytes: &[u8]| u128::from_be_bytes(Md5::digest(bytes).into());
    let is_valid = str::from_utf8(key).is_ok_and(|text| text.chars().nth(MAX_KEY_CHARS).is_none());
    if is_valid { md5(key) } else { md5(format!("{:032x}", md5(key)).as_bytes()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The digests of `a` and `abc` are from RFC 1321.
    #[test]
    fn a_stream_uses_only_its_open_shards() {
        let of_abc = 0x9001_5098_3cd2_4fb0_d696_3f7d_28e1_7f72;
        let stream = Partitioner::new(4, vec![(of_abc, 0), (0, 3), (of_abc + 1, 2)]);

        assert_eq!(stream.partition(Some(b"a"), 1), 3);
        assert_eq!(stream.partition(Some(b"abc"), 0), 0);
        assert_eq!([0, 1, 2, 3].map(|turn| stream.partition(None, turn)), [3, 0, 2, 3]);
    }
}
