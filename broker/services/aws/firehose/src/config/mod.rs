//! The configuration of a delivery stream: as the API has it, and as deliveries use it.

pub mod description;
pub mod destination;
pub mod pipeline;
pub mod request;
pub mod stored;
