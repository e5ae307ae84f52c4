//! `millrace rebalance`.

mod apply;
mod plan;
mod status;

pub use apply::{How, by_hand, carry_out, place};
pub use plan::{Pace, Plan, Survey, in_operations};

use crate::command::noun;

noun! {
    /// Balance replicas and leaders across brokers, disks and racks.
    Rebalance {
        Plan(plan::Show),
        Apply(apply::Apply),
        Status(status::Status),
        Cancel(status::Cancel),
    }
}
