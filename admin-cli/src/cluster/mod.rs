//! `millrace cluster`.

mod controllers;
mod describe;
mod features;
mod status;

use crate::broker;
use crate::command::noun;

noun! {
    /// Look at the cluster, and change its controllers.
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
