//! What a service needs from the broker that runs it.

use futures::future::BoxFuture;
use millrace_client::pool::LocalBroker;
use millrace_metadata::config::BrokerDefaults;

pub trait Host: LocalBroker {
    /// Resolves once [`LocalBroker::images`] is known to be current, and so not while the controllers are unreachable.
    fn confirm_current(&self) -> BoxFuture<'_, ()>;

    /// The current `aws.remote.storage.enable`.
    fn tiers_streams(&self) -> bool;

    /// The settings of a topic without overrides.
    fn topic_defaults(&self) -> BrokerDefaults;
}
