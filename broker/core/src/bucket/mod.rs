//! A broker's connection to the bucket, and the threads that use it. `tiering` has the work.

mod background;
mod metered;
mod state;

pub use metered::Traffic;
pub use state::Tiering;
