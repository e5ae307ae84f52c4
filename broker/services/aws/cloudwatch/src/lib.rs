//! CloudWatch's PutMetricData, as a bounded set of series for `/metrics`. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod api;
pub mod form;
mod series;

pub use api::{API, ROUTES};
pub use series::{CloudWatch, Key, Statistics};
