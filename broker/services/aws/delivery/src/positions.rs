//! The stored positions of a delivery.

use std::collections::BTreeMap;

use millrace_client::position::Position;
use millrace_kinesis::Shards;
use millrace_metadata::{Image, TopicImage};
use serde::{Deserialize, Serialize};

use crate::failure::{Code, Failure};

/// By partition, from `millrace.version` 22 on. Each is the [`Position::epoch`] of an offset in the same document.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Epochs(BTreeMap<i32, i32>);

impl Epochs {
    /// For the offsets from before that level. A stream has stored its epochs, in case a delivery's owner has failed
    /// before it could.
    pub fn at_upgrade(image: &Image, topic: &TopicImage) -> Epochs {
        let current = (0..).map_while(|partition| Some((partition, topic.partition(partition)?.leader_epoch)));
        let mut epochs: BTreeMap<_, _> = current.collect();

        if let Some(shards) = Shards::of(image, topic) {
            epochs.extend(shards.upgrade_epochs());
        }
        Epochs(epochs)
    }

    /// Returns whether the epoch was missing.
    pub fn fill(&self, partition: i32, epoch: &mut Option<i32>) -> bool {
        let was_missing = epoch.is_none();
        *epoch = epoch.or(self.0.get(&partition).copied());
        was_missing
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn position(&self, partition: i32, offset: i64) -> Position {
        Position { offset, epoch: self.0.get(&partition).copied() }
    }

    pub fn set(&mut self, partition: i32, epoch: Option<i32>) {
        match epoch {
            Some(epoch) => self.0.insert(partition, epoch),
            None => self.0.remove(&partition),
        };
    }
}

pub fn truncated(partition: i32, offset: i64) -> Failure {
    let message = format!(
        "an unclean election or a restore removed the records from offset {offset} of partition {partition}; the delivery \
         continues with the records that replace them"
    );
    Failure::new(Code::Truncated, message)
}
