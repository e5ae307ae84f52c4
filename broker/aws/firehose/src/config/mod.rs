//! The configuration of a delivery stream: as the API has it, and as deliveries use it.

pub mod destination;
pub mod model;
pub mod pipeline;
pub mod stored;
