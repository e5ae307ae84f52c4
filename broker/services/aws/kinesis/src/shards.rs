//! For readers of a stream's topic: the shard and sequence number of an offset, and the order of the shards.

use std::collections::{BTreeMap, BTreeSet};

use millrace_aws::Timestamp;
use millrace_client::position::Position;
use millrace_frontend::cluster::{Cluster, ClusterError, Route, parse};
use millrace_metadata::{Image, TopicImage};

use crate::boundaries::Boundaries;
use crate::sequence::SequenceNumber;
use crate::stream::{KEY_PREFIX, Shard, ShardId, State, Stream, document_key, retention_ms};

pub struct Shards {
    stream: Stream,
    /// The ids of each partition's shards, in order.
    by_partition: BTreeMap<i32, Vec<u32>>,
    boundaries: Boundaries,
}

/// The offsets of one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Run {
    /// `None` for the records of expired shards that retention has not deleted yet.
    pub shard: Option<ShardId>,
    pub partition: i32,
    pub first_offset: i64,
    /// `None` until the shard is closed.
    pub end_offset: Option<i64>,
}

impl Run {
    /// `None` for an intermediate shard.
    fn of(shard: &Shard) -> Option<Run> {
        let Shard { id, partition, first_offset, .. } = *shard;
        Some(Run { shard: Some(ShardId(id)), partition: partition?, first_offset, end_offset: shard.end_offset() })
    }
}

impl Shards {
    /// `None` unless the topic stores a stream.
    pub fn of(image: &Image, topic: &TopicImage) -> Option<Shards> {
        let document = image.documents().get(&document_key(&topic.name))?;
        let stream = parse(document).ok().filter(|_| document.topic == Some(topic.id))?;
        Some(Shards { boundaries: Boundaries::of(document), ..Shards::new(stream) })
    }

    /// Of every stream, with its name.
    pub fn all(image: &Image) -> impl Iterator<Item = (&str, Shards)> {
        let documents = image.documents().under(KEY_PREFIX);
        documents.filter_map(|document| Some((&document.key[KEY_PREFIX.len()..], Shards::new(parse(document).ok()?))))
    }

    fn new(stream: Stream) -> Shards {
        let mut by_partition: BTreeMap<i32, Vec<u32>> = BTreeMap::new();
        for shard in &stream.shards {
            if let Some(partition) = shard.partition {
                by_partition.entry(partition).or_default().push(shard.id);
            }
        }
        Shards { stream, by_partition, boundaries: Boundaries::default() }
    }

    fn in_partition(&self, partition: i32) -> impl DoubleEndedIterator<Item = &Shard> {
        self.by_partition.get(&partition).into_iter().flatten().filter_map(|id| self.stream.shard(*id))
    }

    /// The shard id and the sequence number of a record.
    pub fn locate_record(&self, partition: i32, record: Position) -> Option<(String, String)> {
        let id = ShardId(self.in_partition(partition).rfind(|shard| shard.first_offset <= record.offset)?.id);
        Some((id.to_string(), self.sequence_at(id, record).to_string()))
    }

    /// `record` has the epoch of the record's batch.
    pub fn sequence_at(&self, shard: ShardId, record: Position) -> SequenceNumber {
        self.stream.sequence_of(shard.0, record)
    }

    /// For the result of [`Shards::of`]. It must succeed before the partition's runs are used with `route`.
    pub async fn confirm(&self, cluster: &Cluster, partition: i32, route: &Route) -> Result<(), ClusterError> {
        self.boundaries.confirm(cluster, &self.stream, partition, route).await
    }

    /// Older records of the stream `name` have expired.
    pub fn horizon_ms(&self, image: &Image, name: &str) -> i64 {
        self.stream.horizon_at(Timestamp::now().0, retention_ms(image, name))
    }

    /// The horizon, unless the stream is younger. A search by time may need the bucket.
    pub fn expired_before_ms(&self, image: &Image, name: &str) -> Option<i64> {
        Some(self.horizon_ms(image, name)).filter(|horizon_ms| *horizon_ms >= self.stream.created_ms)
    }

    /// `None` unless the text is a sequence number of this shard.
    pub fn parse_sequence(&self, shard: ShardId, text: &str) -> Option<SequenceNumber> {
        self.stream.parse_sequence(shard.0, text)
    }

    pub fn run(&self, shard: ShardId) -> Option<Run> {
        Run::of(self.stream.shard(shard.0)?)
    }

    /// Sorted by shard id.
    pub fn runs(&self) -> impl Iterator<Item = Run> {
        self.stream.shards.iter().filter_map(Run::of)
    }

    /// The runs of the shards that descend from any of `ancestors`.
    pub fn descendants(&self, ancestors: impl IntoIterator<Item = ShardId>) -> Vec<Run> {
        let mut family: BTreeSet<u32> = ancestors.into_iter().map(|id| id.0).collect();
        let mut runs = Vec::new();
        for shard in &self.stream.shards {
            if shard.parents.iter().any(|parent| family.contains(parent)) {
                family.insert(shard.id);
                runs.extend(Run::of(shard));
            }
        }
        runs
    }

    pub fn has_consumer(&self, name: &str) -> bool {
        self.stream.consumers.contains_key(name)
    }

    /// The run that holds `offset`, if reading it keeps the order of each key: `is_finished` must hold for its ancestors.
    pub fn next_run(&self, partition: i32, offset: i64, is_finished: impl Fn(&Run) -> bool) -> Option<Run> {
        let Some(shard) = self.in_partition(partition).find(|shard| shard.end_offset().is_none_or(|end| offset < end))
        else {
            return expired_run(partition, offset, *self.stream.partition_ends.get(partition as usize)?);
        };
        if offset < shard.first_offset {
            return expired_run(partition, offset, shard.first_offset);
        }

        // The end of a closing shard is not known yet.
        Run::of(shard).filter(|_| shard.state != State::Closing && self.are_ancestors_finished(shard, is_finished))
    }

    fn are_ancestors_finished(&self, shard: &Shard, is_finished: impl Fn(&Run) -> bool) -> bool {
        let mut unchecked: BTreeSet<u32> = shard.parents.iter().copied().collect();
        // Parents have lower ids, so each ancestor is checked once.
        while let Some(id) = unchecked.pop_last() {
            let Some(ancestor) = self.stream.shard(id) else { continue };
            if Run::of(ancestor).is_some_and(|run| run.end_offset != Some(run.first_offset) && !is_finished(&run)) {
                return false;
            }
            // A reader passes an empty or trimmed shard before it has finished that shard's parents.
            unchecked.extend(&ancestor.parents);
        }
        true
    }
}

fn expired_run(partition: i32, offset: i64, end: i64) -> Option<Run> {
    if offset < end { Some(Run { shard: None, partition, first_offset: offset, end_offset: Some(end) }) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shard(id: u32, parents: &[u32], partition: i32, first_offset: i64, end: Option<i64>) -> Shard {
        let state = end.map_or(State::Open, |end_offset| State::Closed { end_offset, at_ms: 0 });
        Shard { id, parents: parents.into(), partition: Some(partition), first_offset, state, ..Shard::default() }
    }

    fn next(shards: &Shards, partition: i32, positions: [i64; 3]) -> Option<(Option<u32>, Option<i64>)> {
        let is_finished = |run: &Run| run.end_offset.is_some_and(|end| positions[run.partition as usize] >= end);
        let run = shards.next_run(partition, positions[partition as usize], is_finished)?;
        Some((run.shard.map(|id| id.0), run.end_offset))
    }

    #[test]
    fn a_shard_waits_for_the_parents_of_an_empty_parent() {
        let merged = [shard(0, &[], 0, 0, Some(5)), shard(1, &[], 1, 0, Some(7)), shard(2, &[0, 1], 0, 5, Some(5))];
        let split = [shard(3, &[2], 0, 5, None), shard(4, &[2], 2, 0, None)];
        let shards = Shards::new(Stream {
            shards: merged.into_iter().chain(split).collect(),
            partition_ends: vec![5, 7, 0],
            ..Stream::default()
        });

        assert_eq!(next(&shards, 0, [0, 0, 0]), Some((Some(0), Some(5))));
        assert_eq!([0, 2].map(|partition| next(&shards, partition, [5, 6, 0])), [None, None]);
        assert_eq!(
            [0, 1, 2].map(|it| next(&shards, it, [5, 7, 0])),
            [Some((Some(3), None)), None, Some((Some(4), None))]
        );
    }

    #[test]
    fn a_shard_waits_for_the_parents_of_a_trimmed_parent() {
        let merged = [shard(0, &[], 0, 0, Some(5)), shard(1, &[], 1, 0, Some(7)), shard(2, &[0, 1], 0, 5, Some(9))];
        let shards = merged.into_iter().chain([shard(3, &[2], 0, 9, None)]).collect();
        let shards = Shards::new(Stream { shards, partition_ends: vec![9, 7], ..Stream::default() });

        assert_eq!(next(&shards, 0, [10, 6, 0]), None);
        assert_eq!(next(&shards, 0, [10, 7, 0]), Some((Some(3), None)));
    }

    #[test]
    fn the_records_of_expired_shards_stay_readable() {
        let stream =
            Stream { shards: vec![shard(2, &[0, 1], 0, 5, None)], partition_ends: vec![5, 7], ..Stream::default() };
        let shards = Shards::new(stream);
        assert_eq!([0, 1].map(|it| next(&shards, it, [1, 1, 0])), [Some((None, Some(5))), Some((None, Some(7)))]);
    }
}
