//! Applies revisions of the cluster's configuration to this node.
//!
//! ```text
//! new revision in the image ─▶ stored as "next" ─▶ clean stop, re-exec ─▶ start with it
//!         ▲ (follower.rs)                                 │ joins the cluster: confirmed
//!         └─ reported to the controllers ◀────────────────┴ fails: rejected, re-exec with the previous revision
//! ```
//!
//! A node reads its local copy before it contacts any other node, like its properties file. The copy therefore survives
//! a restart by a supervisor. Re-executing keeps the process id, so it needs no help from systemd or Docker.

mod follower;
mod local_copy;
mod startup;

pub use follower::RevisionFollower;
pub use local_copy::LocalRevision;
pub(crate) use startup::require_revision;
