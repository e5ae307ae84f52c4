//! Runs drains and rebalances.

use millrace_metadata::document::THROTTLE_KEY_PREFIX;
use millrace_metadata::operation::{OperationAction, OperationCommand};
use millrace_metadata::{Command, NodeId, PartitionImage, Record};

use crate::invariants::Violation;
use crate::mutation::Mutation;
use crate::world::World;

impl World {
    pub fn submit_operation(&mut self, action: OperationAction) -> Result<(), Violation> {
        let command = OperationCommand { requester: "User:admin".to_owned(), action, paused: false };
        self.submit_admin(Command::Operation { command, validate_only: false })
    }

    pub fn set_throttle(&mut self, node: NodeId, rate: i64) -> Result<(), Violation> {
        let before = self.controller.index();
        self.controller.commit(vec![self.throttles.set(node, rate)]);
        self.publish(before)
    }

    pub fn advance_operation(&mut self) -> Result<(), Violation> {
        if self.controller.image().operations().iter().next().is_none() {
            return Ok(());
        }

        self.controller.advance_operation(self.now_ms());
        if self.mutation == Some(Mutation::ForgetsThrottles) {
            let saved = self.controller.image().documents().under(THROTTLE_KEY_PREFIX);
            let removals = saved.map(|document| Record::RemoveDocument { key: document.key.clone() }).collect();
            self.controller.commit(removals);
        }
        self.throttles.check(self.controller.image())
    }

    /// An operation may wait for an offline partition, which needs an operator.
    pub fn operations_ended(&self) -> Result<(), Violation> {
        let image = self.controller.image();
        let is_online = image.topics().flat_map(|topic| &topic.partitions).all(PartitionImage::has_leader);

        match image.operations().open() {
            Some(open) if is_online => Err(Violation::new("every operation ends", format!("{open:?}"))),
            _ => Ok(()),
        }
    }
}
