//! Compares end offsets with the source's: records when each copy was last caught up, and finds records that the
//! source has received after a promotion.

use std::collections::BTreeMap;

use millrace_client::Offsets;
use millrace_metadata::link::{CopyState, LinkCommand, TopicCopy};
use millrace_metadata::{Image, TopicId, TopicImage};

use super::snapshot::Snapshot;
use crate::context::{Context, copy_ref};
use crate::error::LinkError;
use crate::findings::Findings;
use crate::local::LocalEnds;

/// A copy's time is recorded this often within the source's `delete.retention.ms`.
const CHECKPOINTS_PER_RETENTION: i64 = 8;
const MIN_INTERVAL_MS: i64 = 5_000;

/// For each copy that is due, a time and the source's last stable offsets at that time.
#[derive(Default)]
pub(super) struct Checkpoints(BTreeMap<TopicId, (i64, Vec<i64>)>);

impl Checkpoints {
    pub async fn advance(
        &mut self,
        cx: &Context,
        image: &Image,
        snapshot: &Snapshot,
        ends: &LocalEnds,
    ) -> Result<(), LinkError> {
        let mut reached: BTreeMap<i64, Vec<_>> = BTreeMap::new();
        self.0.retain(|id, (at_ms, offsets)| {
            let Some((topic, copy)) = image.topic_by_id(id).and_then(|it| Some((it, it.copy.as_ref()?))) else {
                return false;
            };

            let is_reached = (0..)
                .zip(offsets.iter())
                .all(|(index, end)| ends.partition(topic, index).is_some_and(|it| it.high_watermark >= *end));
            if is_reached {
                reached.entry(*at_ms).or_default().push(copy_ref(topic, copy));
            }
            !is_reached
        });

        for (at_ms, copies) in reached {
            cx.submit(LinkCommand::CaughtUp { copies, at_ms }).await?;
        }
        self.begin(cx, snapshot).await
    }

    async fn begin(&mut self, cx: &Context, snapshot: &Snapshot) -> Result<(), LinkError> {
        let image = cx.host.image();
        let now_ms = cx.host.now_ms();
        let due: Vec<&TopicImage> = image
            .copies(cx.link.id)
            .filter(|(topic, copy)| self.is_due(topic, copy, now_ms))
            .map(|(topic, _)| &**topic)
            .collect();

        let metadata = snapshot.narrowed(due.iter().copied());
        let stable = snapshot.client.last_stable_offsets(&metadata).await?;
        for topic in due {
            self.0.extend(offsets_of(&stable, topic).map(|offsets| (topic.id, (now_ms, offsets))));
        }
        Ok(())
    }

    fn is_due(&self, topic: &TopicImage, copy: &TopicCopy, now_ms: i64) -> bool {
        let interval_ms = MIN_INTERVAL_MS.max(copy.tombstone_retention_ms / CHECKPOINTS_PER_RETENTION);
        copy.state == CopyState::Copying && now_ms - copy.caught_up_ms > interval_ms && !self.0.contains_key(&topic.id)
    }
}

/// `None` unless `offsets` has all partitions of the topic.
pub(super) fn offsets_of(offsets: &Offsets, topic: &TopicImage) -> Option<Vec<i64>> {
    (0..).take(topic.partitions.len()).map(|index| offsets.get(&(topic.name.to_string(), index)).copied()).collect()
}

pub(super) async fn find_later_writes(
    cx: &Context,
    snapshot: &Snapshot,
    findings: &mut Findings,
) -> Result<(), LinkError> {
    let image = cx.host.image();

    for topic in promoted(&image, cx.link.id)
        .filter(|topic| snapshot.named(&topic.name).is_some() && snapshot.source_of(topic).is_none())
    {
        let what = "the source has created the topic again, and its records are not copied";
        findings.problem(&topic.name, what, "Move its producers to this cluster, and delete it at the source.");
    }

    let metadata = snapshot.narrowed(promoted(&image, cx.link.id));
    for ((topic, index), end) in snapshot.high_watermarks(&metadata).await? {
        let copy = image.topic(&topic).and_then(|topic| topic.copy.as_ref());
        let copied_end = copy.and_then(|copy| copy.promoted_ends.get(index as usize)).copied().unwrap_or(0);

        if end > copied_end {
            findings.problem(
                &topic,
                "the source has records that were not copied before the promotion",
                "Move its remaining producers to this cluster, and copy those records yourself. `millrace link verify` shows their offsets.",
            );
        }
    }
    Ok(())
}

fn promoted(image: &Image, link: u64) -> impl Iterator<Item = &TopicImage> {
    image.copies(link).filter(|(_, copy)| !copy.is_read_only()).map(|(topic, _)| &**topic)
}
