//! The stored positions of a delivery.

use std::collections::BTreeMap;

use millrace_client::position::Position;
use serde::{Deserialize, Serialize};

use crate::failure::{Code, Failure};

/// By partition, from `millrace.version` 22 on. Each is the [`Position::epoch`] of an offset in the same document.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Epochs(BTreeMap<i32, i32>);

impl Epochs {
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
