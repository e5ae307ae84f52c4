//! Managed connectors: MSK Connect's API, and the Kafka Connect workers behind it. Each connector has its own workers.

pub mod api;
mod connect_client;
mod converge;
mod deployment;
mod jars;
mod owned;
mod plugin;
mod progress;
mod reconcile;
mod record;
mod service;
mod spec;
mod staging;
mod worker;
mod worker_configuration;

pub use jars::JARS;
pub(crate) use jars::fill_cache;
pub use service::Connectors;
pub use staging::{FETCH_ARGUMENT, fetch_plugins};

#[cfg(test)]
mod tests {
    use crate::record_file::tests::assert_compatible;

    #[test]
    fn records_open_across_releases() {
        assert_compatible::<super::record::Connector>("connectors");
        assert_compatible::<super::plugin::Plugin>("custom-plugins");
        assert_compatible::<super::worker_configuration::WorkerConfiguration>("worker-configurations");
    }
}
