//! `millrace manager`, and the commands that use it: `millrace cluster create` and `millrace connector`.

pub mod cluster;
pub mod connector;
pub mod download;
mod serve;
mod session;

pub use serve::Serve;
