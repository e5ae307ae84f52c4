//! The control plane behind `millrace manager`. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod analytics;
pub mod archive;
pub mod data_dir;
pub mod error;
pub mod files;
pub mod http;
pub mod java;
pub mod name;
pub mod ports;
pub mod process;
pub mod reconciler;
pub mod settings;
pub mod source;
pub mod store;

pub use error::{Error, Result};
