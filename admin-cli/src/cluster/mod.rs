//! `millrace cluster`.

mod can_stop;
mod controllers;
mod describe;
mod features;
mod status;
mod support_bundle;
mod upgrade;

use crate::broker;
use crate::command::command_group;
use crate::managed::cluster as managed;

command_group! {
    /// Inspect the cluster, change its feature levels and controller quorum, and run clusters on this machine.
    Cluster {
        Status(status::Status),
        CanStop(can_stop::CanStop),
        Describe(describe::Describe),
        Brokers(broker::List),
        Controllers(controllers::Controllers),
        Features(features::Features),
        Upgrade(upgrade::Upgrade),
        Downgrade(upgrade::Downgrade),
        SupportBundle(support_bundle::SupportBundle),
        AddController(controllers::AddController),
        RemoveController(controllers::RemoveController),
        Create(managed::Create),
        List(managed::List),
        Scale(managed::Scale),
        Delete(managed::Delete),
        Logs(managed::Logs),
        Export(managed::Export),
    }
}
