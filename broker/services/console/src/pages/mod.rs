//! The handlers, one file per subject. Each gathers values for a template, or makes a change and redirects.

pub mod acls;
pub mod broker;
pub mod delivery;
pub mod groups;
pub mod links;
pub mod operations;
pub mod overview;
pub mod plots;
pub mod produce;
pub mod quotas;
pub mod records;
pub mod schemas;
pub mod settings;
pub mod streams;
pub mod topic;
pub mod topics;
pub mod transactions;
pub mod trim;
pub mod users;
pub mod video;
