//! Options and logic shared by subcommands that submit an operation.

use clap::Args;
use millrace_wire::extensions::AlterOperationsRequest;

use crate::admin::operation_progress::follow;
use crate::admin::operations::{Operation, alter, operations};
use crate::command::Cx;
use crate::error::Error;
use crate::terminal::DryRun;

/// Options for submitting an operation.
#[derive(Debug, Clone, Copy, Args)]
pub struct SubmitOptions {
    /// Return once the operation is submitted
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
    /// Submit the operation paused; start it with `millrace operation resume`
    #[arg(long, conflicts_with_all = ["dry_run", "no_wait"])]
    pub paused: bool,
    #[command(flatten)]
    pub only: DryRun,
}

impl SubmitOptions {
    /// Whether the command returns before the operation ends.
    pub fn leaves(self) -> bool {
        self.no_wait || self.paused
    }
}

/// Submits the operation and, if requested, waits for it. `None` with `--dry-run`.
///
/// # Errors
/// [`Error::is_unsupported`] is true if the cluster has no operations.
pub async fn ask(
    cx: &mut Cx,
    request: AlterOperationsRequest,
    submit: SubmitOptions,
) -> Result<Option<Operation>, Error> {
    let request = AlterOperationsRequest { validate_only: submit.only.dry_run, paused: submit.paused, ..request };
    let id = alter(cx.cluster().await?, &request).await?;
    if submit.only.dry_run {
        return Ok(None);
    }
    if submit.leaves() {
        return Ok(operations(cx.cluster().await?, Some(id)).await?.into_iter().next());
    }
    follow(cx, id).await.map(Some)
}
