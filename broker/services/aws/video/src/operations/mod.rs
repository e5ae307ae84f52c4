//! The handlers, one file for each group of operations.

pub mod archive;
pub mod get_media;
pub mod hls;
pub mod images;
mod lookup;
pub mod put_media;
pub mod retention;
mod shapes;
pub mod streams;
pub mod tags;
