//! Links: copies topics and group offsets from another cluster, with the same offsets. See `README.md`.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod alter;
mod check;
mod compat;
mod context;
mod copy;
mod describe;
mod error;
mod findings;
mod follow;
mod forced;
mod host;
mod links;
mod local;
mod settings;
mod source;
mod topic_plan;

pub use error::LinkError;
pub use host::{HostSettings, LinkHost};
pub use links::Links;
pub use settings::is_never_copied;

#[doc(hidden)]
pub use crate::compat::*;
