//! What all HTTP ports share: the server, checks of a request's origin, and budgets. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod budget;
mod connections;
pub mod origin;
mod paced_body;
mod peer;
mod server;
mod slots;
mod workers;

pub use budget::{Budget, Exhausted, Holder, Reservation};
pub use paced_body::{ResponseBody, response_body};
pub use peer::{Pace, Peer};
pub use server::{AddressLimit, Handler, Options, STREAM_WINDOW_BYTES, TlsSource, bind, serve};
pub use slots::{Slot, Slots};
pub use workers::{Worker, Workers};
