//! Startup: checks that no synced data is lost, then rebuilds the in-memory state.

pub(crate) mod inspect;
pub(crate) mod restore;
