//! Clients that log in: librdkafka through kcat, and Java through Kafka's own tools, which also make the users. The
//! tests about one broker can be tried against Apache Kafka with `PEER=kafka`.

mod audit;
mod broker;
mod cluster;
mod controllers;
mod delegation;
mod environment;
mod jwks;
mod jwks_server;
mod msk;
mod oauthbearer;
mod requests;
mod secrets;
