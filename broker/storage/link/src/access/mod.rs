//! Decides which ACLs a link has, without I/O.

pub(crate) mod patterns;
pub(crate) mod plan;
pub(crate) mod scope;
pub(crate) mod text;
pub(crate) mod unprotected;
