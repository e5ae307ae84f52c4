//! `millrace rebalance`.

mod apply;
mod plan;
mod status;

pub use apply::{ApplyOptions, execute, run_from_client};
pub use plan::{ClusterSnapshot, Plan, ThrottleOptions};

use crate::command::command_group;

command_group! {
    /// Balance replicas and leaders across brokers, disks and racks.
    Rebalance {
        Plan(plan::ShowPlan),
        Apply(apply::Apply),
        Status(status::Status),
        Cancel(status::Cancel),
    }
}
