//! The handlers.

mod definition;
pub mod reads;
pub mod settings;
pub mod tables;
pub mod writes;
