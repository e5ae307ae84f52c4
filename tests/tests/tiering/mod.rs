//! Tiered storage, through librdkafka, Kafka's tools and raw requests.

mod copies;
mod damage;
mod progress;
mod deletion;
mod faults;
pub mod fixture;
mod lost_index;
mod reads;
mod replicas;
mod settings;
mod turning_off;
