//! The revision of the cluster's configuration that this node runs.
//!
//! ```text
//! the image says another one ─▶ written as "next" ─▶ clean stop, same program again ─▶ it starts with it
//!         ▲ (follower.rs)                                     │ takes part: that is what it runs
//!         └─ reported to the controllers ◀────────────────────┴ does not: refused, and the same program with the former one
//! ```
//!
//! A node reads its copy before it knows anybody, as it reads its file. So the copy survives a restart by whoever
//! supervises the node, and needs nothing of systemd or Docker: the process stays the same one.

mod follower;
mod local_copy;

pub use follower::Follower;
pub use local_copy::OwnCopy;
