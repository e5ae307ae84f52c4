//! Tiered storage, through librdkafka, Kafka's tools and raw requests.

mod copies;
mod damage;
mod deletion;
mod faults;
pub mod fixture;
mod lost_index;
mod progress;
mod reads;
mod replicas;
mod servers;
mod settings;
mod turning_off;
