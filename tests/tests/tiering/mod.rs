//! Tiered storage, through librdkafka, Kafka's tools and raw requests.

mod deletion;
mod faults;
mod fixture;
mod reads;
mod replicas;
mod settings;
