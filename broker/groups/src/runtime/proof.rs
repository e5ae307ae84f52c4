//! Shows that a partition is still led from here: a record is committed only by all replicas in sync, and whoever else
//! could lead is one of them. One that leads by now, or did in between, does not follow this broker any more, so that the
//! record is never committed. Until then nobody else can have committed anything.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::ErrorCode;

use super::Shared;
use super::append::{append_all, bytes_of};
use super::cell::Cell;
use crate::batch::BatchBuilder;
use crate::records::put_offset_key;

/// Resolves when it is certain that this broker led the partition after the call. Nobody depends on the record: if it
/// fails, only the one who asked is told.
///
/// # Errors
/// `NOT_COORDINATOR` if it could not be shown within `limit`.
pub fn prove(
    shared: &Shared,
    cell: Arc<Cell>,
    limit: Duration,
) -> impl Future<Output = Result<(), ErrorCode>> + Send + use<> {
    // It deletes an offset that there cannot be.
    let mut key = Vec::new();
    put_offset_key(&mut key, "", "", -1);
    let mut batch = BatchBuilder::new();
    batch.add(shared.now().wall_ms, &key, None);
    let batches = Vec::from_iter(batch.finish());
    let bytes = bytes_of(&batches);
    let committed = append_all(shared, &cell, batches);
    async move {
        match tokio::time::timeout(limit, committed).await {
            Ok(Ok(_)) => {
                cell.grew(bytes);
                Ok(())
            }
            Ok(Err(_)) | Err(_) => Err(ErrorCode::NotCoordinator),
        }
    }
}
