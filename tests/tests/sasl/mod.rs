//! SASL authentication of librdkafka (through kcat) and of Java clients (through Kafka's tools, which also create the
//! users). `PEER=kafka` runs the single-broker tests against Apache Kafka.

mod audit;
pub mod broker;
mod cluster;
mod controllers;
mod delegation;
mod environment;
mod jwks;
pub mod jwks_server;
mod msk;
mod oauthbearer;
mod requests;
mod secrets;
