//! Loads the producer state at the end of a partition's uploaded batches.

use millrace_log::RemoteState;
use millrace_metadata::tiering::Location;

use crate::error::TieringError;
use crate::format::{Page, object_name};
use crate::objects::Objects;

/// The state of a replica that has replayed all batches of the manifest `root`.
pub async fn load_state(objects: &Objects, root: Option<Location>) -> Result<RemoteState, TieringError> {
    let page = objects.root(root).await?;
    with_older_states(objects, &page.older_states, inline_state(root, &page)?).await
}

/// The part of the state that is in the root page itself.
pub(crate) fn inline_state(root: Option<Location>, page: &Page) -> Result<RemoteState, TieringError> {
    match root {
        Some(root) => RemoteState::decode(&page.state).ok_or_else(|| TieringError::Damaged(object_name(root.object))),
        None => Ok(RemoteState::default()),
    }
}

pub(crate) async fn with_older_states(
    objects: &Objects,
    older: &[Location],
    newest: RemoteState,
) -> Result<RemoteState, TieringError> {
    let mut state = RemoteState::default();
    for location in older {
        state.extend(objects.read(*location, |bytes| RemoteState::decode(&bytes)).await?);
    }
    state.extend(newest);
    Ok(state)
}
