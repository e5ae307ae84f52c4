//! `millrace operation`.

mod change;
mod describe;
mod submit;

use clap::Args;

use crate::admin::operations::{Operation as Known, operations};
use crate::command::{Cx, Example, Verb, example, noun};
use crate::error::Error;

pub use submit::{Way, ask};

noun! {
    /// Watch what takes long and the cluster does by itself; hold or end it.
    ///
    /// `configuration apply`, `broker drain`, `broker undrain`, `rebalance apply` and `reassign start` begin operations. They are
    /// done one after the other and step by step, and no step begins while the cluster is not well.
    Operation {
        List(List),
        Describe(describe::Describe),
        Pause(change::Pause),
        Resume(change::Resume),
        Cancel(change::Cancel),
    }
}

/// What examples begin with: an operation that has not begun.
const PLANNED: &[&str] =
    &["millrace configuration create small -c num.partitions=3", "millrace configuration apply small --paused"];

/// List operations, the latest one last.
#[derive(Debug, Args)]
pub struct List {}

impl Verb for List {
    type Answer = Vec<Known>;

    const EXAMPLES: &'static [Example] = &[example("millrace operation list")];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Known>, Error> {
        operations(cx.cluster().await?, None).await
    }
}
