//! The deferred responses of the group state machine.

use crate::types::{JoinResponse, SyncResponse};

/// The handles of the two requests that a group parks. A waiter moves into its response, so it gets at most one.
pub trait Waiters {
    type Join;
    type Sync;
}

pub enum Response<W: Waiters> {
    Join(W::Join, JoinResponse),
    Sync(W::Sync, SyncResponse),
}

pub type Effects<W> = millrace_coordinator::Effects<Response<W>>;
