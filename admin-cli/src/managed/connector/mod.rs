//! `millrace connector`.

mod control;
mod create;
mod input;
mod show;

use crate::command::command_group;

command_group! {
    /// Run Kafka Connect connectors on this machine.
    Connector {
        Create(create::Create),
        List(show::List),
        Describe(show::Describe),
        Logs(show::Logs),
        Update(create::Update),
        Pause(control::Pause),
        Resume(control::Resume),
        Restart(control::Restart),
        Delete(control::Delete),
    }
}
