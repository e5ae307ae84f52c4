//! Managed connectors: MSK Connect's API, and the Kafka Connect workers behind it. Each connector has its own workers.

pub mod api;
mod connect_client;
mod converge;
mod owned;
mod plugin;
mod reconcile;
mod record;
mod service;
mod spec;
mod worker;
mod worker_configuration;

pub use service::Connectors;
pub use worker::JARS;

#[cfg(test)]
mod tests {
    use crate::record_file::tests::assert_compatible;

    #[test]
    fn records_open_across_releases() {
        assert_compatible::<super::record::Connector>("connectors/sink");
        assert_compatible::<super::plugin::Plugin>("custom-plugins/plugin");
        assert_compatible::<super::worker_configuration::WorkerConfiguration>("worker-configurations/worker");
    }
}
