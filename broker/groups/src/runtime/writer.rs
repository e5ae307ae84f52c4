//! The task of one shard: loads it, then appends what is queued, one append at a time.

use std::sync::{Arc, Weak};
use std::time::Duration;

use super::append::append;
use super::cell::Cell;
use super::{Shared, load, rewrite};
use crate::storage::LogError;

/// Wait before a failed load is tried again, and what it grows to.
const FIRST_RETRY: Duration = Duration::from_millis(50);
const LAST_RETRY: Duration = Duration::from_secs(5);

/// Runs until the cell is closed or the coordinator is gone.
pub async fn run(shared: Weak<Shared>, cell: Arc<Cell>) {
    let mut retry = FIRST_RETRY;
    loop {
        let Some(strong) = shared.upgrade() else {
            return;
        };
        if cell.is_closed() {
            return;
        }
        let error = match load::load(&strong, &cell).await {
            Ok(()) => {
                retry = FIRST_RETRY;
                drop(strong);
                match write(&shared, &cell).await {
                    Ok(()) => return,
                    Err(error) => error,
                }
            }
            Err(error) => error,
        };
        let partition = cell.partition;
        match &error {
            // Nothing is wrong: leaders move, also when a node stops.
            LogError::NotLeader => tracing::info!(partition, "the groups of a partition are no longer written here"),
            error => tracing::warn!(partition, %error, "the groups of a partition are read again"),
        }
        cell.fail(error.error_code());
        tokio::time::sleep(retry).await;
        retry = (retry * 2).min(LAST_RETRY);
    }
}

/// Returns when the cell is closed, or with the error of an append.
async fn write(shared: &Weak<Shared>, cell: &Arc<Cell>) -> Result<(), LogError> {
    loop {
        cell.work.notified().await;
        let Some(shared) = shared.upgrade() else {
            return Ok(());
        };
        while let Some(batches) = cell.take_batches() {
            append(&shared, cell, batches).await?;
            rewrite::rewrite_if_worth(&shared, cell).await?;
        }
        if cell.is_closed() {
            return Ok(());
        }
    }
}
