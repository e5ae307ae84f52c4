//! Managed clusters: Amazon MSK's API, and the brokers behind it.

mod admin;
pub mod api;
mod aws_secrets;
mod bucket;
mod certificates;
mod configuration;
mod connectivity;
mod driver;
mod helm;
mod java_clients;
mod nodes;
mod operation;
mod pods;
mod processes;
mod properties;
mod reconcile;
mod record;
pub(crate) mod replicator;
mod scram_users;
mod service;
mod site;
mod spec;
mod steps;
mod supervisor;
mod topics;
mod vpc_connection;

pub use driver::Driver;
pub(crate) use scram_users::ScramUsers;
pub use service::{Clusters, Placement};

#[cfg(test)]
mod tests {
    use crate::record_file::tests::assert_compatible;

    #[test]
    fn records_open_across_releases() {
        assert_compatible::<super::record::Cluster>("clusters/shop");
        assert_compatible::<super::configuration::Configuration>("configurations/base");
    }
}
