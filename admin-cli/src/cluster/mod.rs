//! `millrace cluster`.

mod controllers;
mod describe;
mod features;
mod status;

use crate::broker;
use crate::command::command_group;

command_group! {
    /// Inspect the cluster and change its controller quorum.
    Cluster {
        Status(status::Status),
        Describe(describe::Describe),
        Brokers(broker::List),
        Controllers(controllers::Controllers),
        Features(features::Features),
        AddController(controllers::AddController),
        RemoveController(controllers::RemoveController),
    }
}
