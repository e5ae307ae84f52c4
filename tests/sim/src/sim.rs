//! Deterministic simulation of a cluster: see `README.md`.
#![allow(clippy::unwrap_used)]

mod bucket;
mod checker;
mod controller;
mod coordinator;
mod disk;
mod fetch_session;
mod group_member;
mod invariants;
mod isolation;
mod lease_counter;
mod link;
mod link_ledger;
mod mirror;
mod mistakes;
mod mutation;
mod net;
mod node;
mod ownership;
mod participant;
mod payload;
mod plan;
mod position;
mod promises;
mod regressions;
mod restored;
mod rpc;
mod run;
mod schema_ledger;
mod seeds;
mod stats;
mod table;
mod tiering;
mod trace;
mod txn_producer;
mod world;
