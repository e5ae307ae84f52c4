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
    use super::bucket::Bucket;
    use super::record::Cluster;
    use crate::files;
    use crate::record_file::tests::{KUBERNETES, assert_compatible, unpack};

    #[test]
    fn a_released_cluster_keeps_its_bucket() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = unpack(KUBERNETES, temporary.path()).join("clusters/orders");
        let cluster: Cluster = files::read_json(&dir.join("record.json")).unwrap().unwrap();
        let released: serde_json::Value = files::read_json(&dir.join("tiered-storage.json")).unwrap().unwrap();

        let bucket = Bucket::load(&dir, &cluster.meta).unwrap().unwrap();
        assert_eq!(serde_json::to_value(bucket).unwrap(), released);
    }

    #[test]
    fn records_open_across_releases() {
        assert_compatible::<Cluster>("clusters");
        assert_compatible::<super::configuration::Configuration>("configurations");
    }
}
