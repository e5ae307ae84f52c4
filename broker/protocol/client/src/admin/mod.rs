//! Admin calls: methods of [`crate::Client`], one file per group of APIs. Other APIs go through [`crate::Client::send`]
//! and [`crate::Client::mutate`].

pub mod acls;
mod configs;
pub mod groups;
pub mod lag;
pub mod log_dirs;
pub mod offsets;
mod peer_check;
pub mod quotas;
pub mod scram;
pub mod share_groups;
pub mod status_text;
mod tiering;
pub mod topics;
pub mod transactions;
