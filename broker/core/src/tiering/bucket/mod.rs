//! A broker's connection to the bucket, and the threads that use it.

mod background;
mod metered;
mod state;

pub use metered::Traffic;
pub use state::Tiering;
