//! Lists and alters topics.

mod alteration;
mod extents;
mod listed;

pub use alteration::Alteration;
pub use extents::{Extent, Extents, recent};
pub use listed::Listed;
