//! Records when each copy was last caught up. Only then does a higher `delete.retention.ms` of the source count.

use std::collections::BTreeMap;

use millrace_metadata::link::{CopyState, LinkCommand, TopicCopy};
use millrace_metadata::{TopicId, TopicImage};

use super::pass::Pass;
use crate::context::copy_ref;
use crate::error::LinkError;

/// A copy's time is recorded this often within the source's `delete.retention.ms`.
const CHECKPOINTS_PER_RETENTION: i64 = 8;
const MIN_INTERVAL_MS: i64 = 5_000;

/// Those that their copies have not reached yet.
#[derive(Default)]
pub(super) struct Checkpoints(BTreeMap<TopicId, Checkpoint>);

struct Checkpoint {
    at_ms: i64,
    /// The source's last stable offsets after that time.
    offsets: Vec<i64>,
    /// Its lowest `delete.retention.ms` since then.
    retention_ms: i64,
}

impl Checkpoints {
    pub async fn advance(&mut self, pass: Pass<'_>) -> Result<(), LinkError> {
        let mut former = std::mem::take(&mut self.0);
        let mut reached: BTreeMap<i64, Vec<_>> = BTreeMap::new();
        let mut raises = Vec::new();

        for topic in pass.copies() {
            let Some(copy) = topic.copy.as_ref().filter(|copy| copy.state == CopyState::Copying) else { continue };
            let config = pass.snapshot.configs.get(&*topic.name).and_then(|config| config.as_ref().ok());
            let retention_ms = config.map_or(copy.tombstone_retention_ms, |it| it.resolve().delete_retention_ms);
            let Some(mut checkpoint) = former.remove(&topic.id).or_else(|| begin(pass, topic, copy, retention_ms))
            else {
                continue;
            };

            checkpoint.retention_ms = checkpoint.retention_ms.min(retention_ms);
            if !is_reached(pass, topic, &checkpoint) {
                self.0.insert(topic.id, checkpoint);
                continue;
            }

            reached.entry(checkpoint.at_ms).or_default().push(copy_ref(topic, copy));
            if checkpoint.retention_ms > copy.tombstone_retention_ms {
                raises.push((copy_ref(topic, copy), checkpoint.retention_ms));
            }
        }

        for (at_ms, copies) in reached {
            pass.cx.submit(LinkCommand::CaughtUp { copies, at_ms }).await?;
        }
        for (copy, tombstone_retention_ms) in raises {
            pass.cx
                .submit(LinkCommand::UpdateCopy { copy, partitions: 0, configs: Vec::new(), tombstone_retention_ms })
                .await?;
        }
        Ok(())
    }
}

/// `None` unless one is due, and the offsets of all partitions are known.
fn begin(pass: Pass<'_>, topic: &TopicImage, copy: &TopicCopy, retention_ms: i64) -> Option<Checkpoint> {
    let interval_ms = MIN_INTERVAL_MS.max(copy.tombstone_retention_ms / CHECKPOINTS_PER_RETENTION);
    if pass.began_ms - copy.caught_up_ms <= interval_ms && retention_ms <= copy.tombstone_retention_ms {
        return None;
    }

    let offsets =
        (0..).take(topic.partitions.len()).map(|index| Some(pass.snapshot.ends.get(&topic.name, index)?.last_stable));
    Some(Checkpoint { at_ms: pass.began_ms, offsets: offsets.collect::<Option<_>>()?, retention_ms })
}

fn is_reached(pass: Pass<'_>, topic: &TopicImage, checkpoint: &Checkpoint) -> bool {
    let mut offsets = (0..).zip(&checkpoint.offsets);
    offsets.all(|(index, end)| pass.ends.partition(topic, index).is_some_and(|it| it.high_watermark >= *end))
}
