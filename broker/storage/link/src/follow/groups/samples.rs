//! The offsets of an earlier round whose records have been copied.

use std::collections::{BTreeMap, BTreeSet};

use millrace_client::name_of;
use millrace_metadata::link::{CopyState, LinkState};
use millrace_metadata::{TopicId, TopicImage};

use crate::barrier::{OffsetBarrier, PartitionProgress};
use crate::follow::pass::{Pass, has_state};
use crate::group_offsets::Position;
use crate::source::leaders::{self, Unconfirmed};

/// A partition that fails delays the offsets for this long, unless it has transactions.
const PATIENCE_MS: i64 = 10_000;

type Progress = BTreeMap<(String, i32), PartitionProgress>;

pub(super) struct Sample {
    pub at_ms: i64,
    /// By group and partition of a copy.
    positions: BTreeMap<String, BTreeMap<(TopicId, i32), Position>>,
}

impl Sample {
    fn take(pass: Pass<'_>) -> Sample {
        let mut positions = BTreeMap::new();
        for (id, group) in &pass.groups.groups {
            let copied =
                group.offsets.iter().filter_map(|(topic, index, it)| Some(((pass.copy(topic)?.id, index), it.clone())));
            positions.insert(id.clone(), copied.collect());
        }
        Sample { at_ms: pass.began_ms, positions }
    }

    pub fn get(&self, group: &str, partition: (TopicId, i32)) -> Option<&Position> {
        self.positions.get(group)?.get(&partition)
    }
}

#[derive(Default)]
pub(super) struct Samples {
    barrier: OffsetBarrier<(String, i32), Sample>,
    pub released: Option<Sample>,
    /// The one that `released` has replaced in this round.
    pub replaced: Option<Sample>,
    /// The time of the last sample that has waited for all topics.
    pub complete_ms: Option<i64>,
}

impl Samples {
    pub async fn advance(&mut self, pass: Pass<'_>) {
        self.replaced = None;
        // A former leader reports an end before the results.
        if !pass.groups.groups.is_empty()
            && matches!(
                leaders::confirm(&pass.snapshot.client, &pass.snapshot.metadata).await,
                Err(Unconfirmed::Replaced)
            )
        {
            return;
        }

        let mut progress = Progress::new();
        let mut is_complete =
            pass.groups.failures.is_empty() && !pass.snapshot.has_lost_all(pass.image, pass.cx.link.id);
        for topic in pass.image.copies(pass.cx.link.id).map(|(topic, _)| topic).collect::<Vec<_>>() {
            let source = pass.snapshot.source_of(topic);
            if !topic.is_read_only() || (source.is_none() && !is_hidden(pass, topic).await) {
                continue;
            }

            if self.is_overdue(pass) && is_failing(pass, topic) && !may_have_transactions(pass, topic).await {
                is_complete = false;
            } else {
                add_topic(
                    pass,
                    &topic.name,
                    source.map_or(topic.partitions.len(), |it| it.partitions.len()),
                    &mut progress,
                );
            }
        }

        for topic in pass.snapshot.metadata.topics.iter().filter(|topic| pass.lacks_copy(name_of(topic))) {
            is_complete = false;
            if pass.snapshot.has_transactions && pass.cx.link.state == LinkState::Active {
                add_topic(pass, name_of(topic), topic.partitions.len(), &mut progress);
            }
        }

        if let Some(sample) = self.barrier.advance(Sample::take(pass), &progress) {
            self.complete_ms = is_complete.then_some(sample.at_ms).or(self.complete_ms);
            self.replaced = self.released.replace(sample);
        }
    }

    pub fn is_overdue(&self, pass: Pass<'_>) -> bool {
        self.barrier.pending().is_some_and(|(sample, _)| pass.began_ms - sample.at_ms >= PATIENCE_MS)
    }

    /// The topics whose records the next offsets wait for.
    pub fn awaited(&self) -> BTreeSet<&str> {
        let partitions = self.barrier.pending().into_iter().flat_map(|(_, partitions)| partitions);
        partitions.map(|(topic, _)| topic.as_str()).collect()
    }
}

fn add_topic(pass: Pass<'_>, name: &str, partitions: usize, progress: &mut Progress) {
    let copy = pass.copy(name);

    for index in (0..).take(partitions) {
        let source_end = pass.snapshot.ends.get(name, index).map(|ends| ends.high_watermark);
        let copied_stable = copy.and_then(|copy| pass.ends.partition(copy, index)).map(|it| it.last_stable_offset);
        progress.insert((name.to_owned(), index), PartitionProgress { source_end, copied_stable });
    }
}

/// Whether the source may still have the topic, although it does not list it.
async fn is_hidden(pass: Pass<'_>, topic: &TopicImage) -> bool {
    pass.snapshot.named(&topic.name).is_none() && !pass.snapshot.is_deleted(&topic.name).await
}

async fn may_have_transactions(pass: Pass<'_>, topic: &TopicImage) -> bool {
    let is_empty = pass.ends.committed(topic).is_some_and(|all| all.iter().all(|it| it.log_end_offset == 0));
    if is_empty { pass.snapshot.has_transactions } else { pass.cx.local.has_transactions(topic).await }
}

fn is_failing(pass: Pass<'_>, topic: &TopicImage) -> bool {
    let mut partitions = (0..).take(topic.partitions.len()).filter_map(|index| pass.ends.partition(topic, index));
    has_state(topic, CopyState::Failed) || partitions.any(|partition| partition.error.is_some())
}
