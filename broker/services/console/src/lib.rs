//! The web console: HTML pages, rendered from what a Kafka client sees as the signed-in user. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod access;
#[macro_use]
mod compat;
mod console;
mod context;
mod encoding;
mod export;
mod files;
mod form;
mod history;
mod host;
mod labels;
mod lockout;
mod need;
mod pages;
mod params;
mod plot;
mod records;
mod reply;
mod rights;
mod routes;
mod samples;
mod sessions;
mod table;
mod templates;
mod user_client;
mod visible;

pub use console::Console;
pub use encoding::run_encoding_worker;
pub use host::{
    Authentication, Clip, ClipError, Counters, DataStream, DeliveryError, DeliveryStream, Host, Options, Privileges,
    Shard, VideoStream,
};
pub use millrace_http::Peer;
pub use user_client::{SignedIn, UserClient};
