//! Batches of a shard on their way into its partition.

use std::future::Future;

use bytes::BytesMut;
use futures::future::try_join_all;

use super::Shared;
use super::cell::{Batches, Cell};
use crate::storage::LogError;

/// Appends batches and lets those go who wait for them.
pub async fn append(shared: &Shared, cell: &Cell, batches: Batches) -> Result<(), LogError> {
    let bytes = bytes_of(&batches.batches);
    append_all(shared, cell, batches.batches).await?;
    cell.committed(batches.upto, bytes);
    Ok(())
}

/// The base offsets of the batches, in order, once all are committed. Their place in the log is taken at once.
pub fn append_all(
    shared: &Shared,
    cell: &Cell,
    batches: Vec<BytesMut>,
) -> impl Future<Output = Result<Vec<i64>, LogError>> + Send + use<> {
    try_join_all(batches.into_iter().map(|batch| shared.log.append(cell.partition, cell.epoch, batch)))
}

pub fn bytes_of(batches: &[BytesMut]) -> u64 {
    batches.iter().map(|batch| batch.len() as u64).sum()
}
