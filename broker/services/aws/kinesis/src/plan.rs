//! Plans splits and merges. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use crate::stream::{Shard, State, Stream};

/// An existing boundary this close to a uniform one is kept. They then differ only by rounding.
const ROUNDING: u128 = 1 << 32;

/// The lowest hash key of each of `count` equal ranges.
fn uniform(count: usize) -> impl Iterator<Item = u128> {
    let count = count as u128;
    let width = if count > 1 { u128::MAX / count + u128::from(count.is_power_of_two()) } else { 0 };
    (0..count).map(move |index| index * width)
}

/// Gives a new stream `count` equal shards. Shard *n* is partition *n*.
pub fn create(stream: &mut Stream, count: usize) {
    let highs = uniform(count).skip(1).map(|low| low - 1).chain([u128::MAX]);
    let shard = |(id, (low, high))| Shard {
        id,
        low,
        high,
        partition: i32::try_from(id).ok(),
        opened_ms: stream.created_ms,
        ..Shard::default()
    };
    stream.shards = (0..).zip(uniform(count).zip(highs)).map(shard).collect();
    stream.partition_ends = vec![0; count];
}

/// The lowest hash keys of the open shards.
pub fn boundaries(stream: &Stream) -> BTreeSet<u128> {
    stream.open_shards().iter().map(|shard| shard.low).collect()
}

pub fn uniform_boundaries(stream: &Stream, count: usize) -> BTreeSet<u128> {
    let current = boundaries(stream);
    let nearby = |key: u128| current.range(key.saturating_sub(ROUNDING)..=key.saturating_add(ROUNDING)).next().copied();
    uniform(count).map(|key| nearby(key).unwrap_or(key)).collect()
}

/// Begins the splits and merges after which the open shards start at `target`, which contains 0. Returns the partitions of
/// the shards that close.
pub fn begin(stream: &mut Stream, target: &BTreeSet<u128>) -> Vec<i32> {
    let first_id = stream.shards.last().map_or(0, |shard| shard.id + 1);
    let mut new: Vec<Shard> = Vec::new();
    let mut add = |parents: Vec<u32>, low, high| {
        new.push(Shard { id: first_id + new.len() as u32, parents, low, high, ..Shard::default() });
        (first_id + new.len() as u32 - 1, low, high)
    };
    let mut pieces = Vec::new();

    for shard in stream.open_shards() {
        let mut rest = (shard.id, shard.low, shard.high);
        for &key in target.range(shard.low..=shard.high).filter(|key| **key > shard.low) {
            pieces.push(add(vec![rest.0], rest.1, key - 1));
            rest = add(vec![rest.0], key, rest.2);
        }
        pieces.push(rest);
    }

    let mut remaining = BTreeSet::new();
    for range in pieces.chunk_by(|_, next| !target.contains(&next.1)) {
        let merged = range.iter().copied().reduce(|left, right| add(vec![left.0, right.0], left.1, right.2));
        remaining.extend(merged.map(|(id, ..)| id));
    }

    let closes = |shard: &&mut Shard| shard.state == State::Open && !remaining.contains(&shard.id);
    for shard in stream.shards.iter_mut().filter(closes) {
        shard.state = State::Closing;
    }
    for shard in new.iter_mut().filter(|shard| !remaining.contains(&shard.id)) {
        shard.state = State::Closing;
    }
    stream.pending = new;
    assign_partitions(stream);
    closing_partitions(stream)
}

pub fn closing_partitions(stream: &Stream) -> Vec<i32> {
    stream.shards.iter().filter(|shard| shard.state == State::Closing).filter_map(|shard| shard.partition).collect()
}

/// Takes the partitions of the closing shards first, then closed partitions, then new ones.
fn assign_partitions(stream: &mut Stream) {
    let used: BTreeSet<_> = stream.open_shards().iter().filter_map(|shard| shard.partition).collect();
    let remaining = continue_ancestors(stream);

    let mut free = remaining.into_iter().chain((0..).filter(|partition| !used.contains(partition)));
    for shard in stream.pending.iter_mut().filter(|shard| shard.state == State::Open && shard.partition.is_none()) {
        shard.partition = free.next();
        let count = shard.partition.map_or(0, |partition| partition as usize + 1);
        stream.partition_ends.resize(count.max(stream.partition_ends.len()), 0);
    }
}

/// Gives new shards the partitions of their ancestors, because a mapping reads a partition's shards in turn. Returns the
/// other closing partitions.
fn continue_ancestors(stream: &mut Stream) -> BTreeSet<i32> {
    let closing = stream.shards.iter().filter(|shard| shard.state == State::Closing);
    let mut by_high: BTreeMap<_, _> = closing.filter_map(|it| Some((it.high, (it.low, it.partition?)))).collect();

    for shard in stream.pending.iter_mut().filter(|shard| shard.state == State::Open) {
        let ancestors = by_high.range(shard.low..).take_while(|(_, (low, _))| *low <= shard.high);
        if let Some((partition, high)) = ancestors.map(|(high, (_, partition))| (*partition, *high)).min() {
            shard.partition = Some(partition);
            by_high.remove(&high);
        }
    }
    by_high.into_values().map(|(_, partition)| partition).collect()
}

/// Closes the closing shards at the end offsets of their partitions, and opens the pending ones. Forgets the shards that
/// closed before `horizon_ms`.
pub fn finish(stream: &mut Stream, ends: &[(i32, i64)], now_ms: i64, horizon_ms: i64) {
    // Times must increase despite the clocks, so that the shards that were open at any time cover each key once.
    let at_ms = stream.shards.iter().map(|shard| shard.opened_ms + 1).fold(now_ms, i64::max);
    for &(partition, end) in ends {
        if let Some(slot) = stream.partition_ends.get_mut(partition as usize) {
            *slot = end.max(*slot);
        }
    }

    let ends = &stream.partition_ends;
    let end_of =
        |shard: &Shard| shard.partition.and_then(|partition| ends.get(partition as usize)).copied().unwrap_or(0);
    let opened = |shard: Shard| Shard { first_offset: end_of(&shard), opened_ms: at_ms, ..shard };
    stream.shards.extend(stream.pending.drain(..).map(opened));
    for shard in stream.shards.iter_mut().filter(|shard| shard.state == State::Closing) {
        shard.state = State::Closed { end_offset: end_of(shard), at_ms };
    }
    stream.shards.retain(|shard| shard.closed_ms() > horizon_ms);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn resize(stream: &mut Stream, count: usize) {
        let closing = begin(stream, &uniform_boundaries(stream, count));
        let ends = Vec::from_iter(closing.iter().map(|&p| (p, stream.partition_ends[p as usize] + 10)));
        finish(stream, &ends, 0, -1);
    }

    #[test]
    fn doubling_only_splits() {
        let mut stream = Stream::default();
        create(&mut stream, 3);
        resize(&mut stream, 6);
        assert_eq!(stream.shards.len(), 9);
    }

    #[test]
    fn a_partition_continues_with_keys_of_its_shard() {
        for (before, after) in [(2, 4), (3, 6), (2, 3), (4, 2), (5, 3)] {
            let mut stream = Stream::default();
            create(&mut stream, before);
            resize(&mut stream, after);

            for shard in stream.open_shards() {
                let earlier = stream.shards[..before].iter().find(|it| it.partition == shard.partition);
                assert!(earlier.is_none_or(|it| it.low <= shard.high && shard.low <= it.high), "{before} {after}");
            }
        }
    }

    proptest! {
        #[test]
        fn resharding_keeps_the_invariants(first in 1..12_usize, counts in prop::collection::vec(1..12_usize, 0..6)) {
            let mut stream = Stream::default();
            create(&mut stream, first);
            for &count in &counts {
                resize(&mut stream, count);
                prop_assert_eq!(stream.open_shards().len(), count);
            }
            let open = stream.open_shards();
            prop_assert_eq!((open[0].low, open[open.len() - 1].high), (0, u128::MAX));
            prop_assert!(open.windows(2).all(|pair| pair[0].high + 1 == pair[1].low));
            prop_assert_eq!(stream.partition_ends.len(), counts.iter().copied().fold(first, usize::max));
            for shard in &stream.shards {
                let children = Vec::from_iter(stream.shards.iter().filter(|child| child.parents.contains(&shard.id)));
                // The KCL requires this shape.
                match children[..] {
                    [] => prop_assert!(shard.state == State::Open && shard.partition.is_some()),
                    [merged] => prop_assert_eq!(merged.parents.len(), 2),
                    [a, b] => prop_assert_eq!((a.low, a.high + 1, b.high), (shard.low, b.low, shard.high)),
                    _ => prop_assert!(false),
                }
                prop_assert!(children.iter().all(|child| child.id > shard.id));
            }
            for partition in 0..stream.partition_ends.len() as i32 {
                let runs = Vec::from_iter(stream.shards.iter().filter(|shard| shard.partition == Some(partition)));
                prop_assert!(runs.windows(2).all(|pair| pair[0].end_offset() == Some(pair[1].first_offset)));
            }
        }
    }
}
