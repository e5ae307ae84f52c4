//! What all verbs have in common that have the cluster do something that takes long.

use clap::Args;
use millrace_wire::own::AlterOperationsRequest;

use crate::admin::operation_progress::follow;
use crate::admin::operations::{Operation, alter, operations};
use crate::command::Cx;
use crate::error::Error;
use crate::terminal::DryRun;

/// How a change is made.
#[derive(Debug, Clone, Copy, Args)]
pub struct Way {
    /// Return when the operation is planned, without waiting for its end
    #[arg(long, conflicts_with = "dry_run")]
    no_wait: bool,
    /// Only plan it: it begins with `millrace operation resume`
    #[arg(long, conflicts_with_all = ["dry_run", "no_wait"])]
    pub paused: bool,
    #[command(flatten)]
    pub only: DryRun,
}

impl Way {
    /// Whether nobody waits for the end.
    pub fn leaves(self) -> bool {
        self.no_wait || self.paused
    }
}

/// Asks for the operation and, if that is wanted, waits for its end. None with `--dry-run`.
///
/// # Errors
/// One that [`Error::is_unsupported`] where the cluster has no operations.
pub async fn ask(cx: &mut Cx, request: AlterOperationsRequest, way: Way) -> Result<Option<Operation>, Error> {
    let request = AlterOperationsRequest { validate_only: way.only.dry_run, paused: way.paused, ..request };
    let id = alter(cx.cluster().await?, &request).await?;
    if way.only.dry_run {
        return Ok(None);
    }
    if way.leaves() {
        return Ok(operations(cx.cluster().await?, Some(id)).await?.into_iter().next());
    }
    follow(cx, id).await.map(Some)
}
