//! `millrace operation`.

mod change;
mod describe;
mod submit;

use clap::Args;

use crate::admin::operations::{Operation as Known, operations};
use crate::command::{Cx, Example, Subcommand, command_group, example};
use crate::error::Error;

pub use submit::{SubmitOptions, ask};

command_group! {
    /// Monitor, pause and cancel long-running cluster operations.
    ///
    /// `configuration apply`, `broker drain`, `broker undrain`, `rebalance apply` and `reassign start` create
    /// operations. The cluster runs them one at a time, in steps, and starts no step while it is unhealthy.
    Operation {
        List(List),
        Describe(describe::Describe),
        Pause(change::Pause),
        Resume(change::Resume),
        Cancel(change::Cancel),
    }
}

/// Example set-up: an operation that has not started.
const PLANNED: &[&str] =
    &["millrace configuration create small -c num.partitions=3", "millrace configuration apply small --paused"];

/// List operations, oldest first.
#[derive(Debug, Args)]
pub struct List {}

impl Subcommand for List {
    type Output = Vec<Known>;

    const EXAMPLES: &'static [Example] = &[example("millrace operation list")];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Known>, Error> {
        operations(cx.cluster().await?, None).await
    }
}
