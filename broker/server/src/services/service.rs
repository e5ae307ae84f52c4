//! The entry of a service in the broker's list.

use futures::future::BoxFuture;
use millrace_config::BrokerConfig;

use super::context::Context;
use crate::error::StartError;
use crate::metrics::Page;

/// A service serves another protocol than Kafka's, and reaches the data as a Kafka client.
pub trait Service: Send + Sync {
    fn describe(&self) -> Description;

    /// Runs before the broker writes anything, so that a busy port changes no directory.
    fn bind<'a>(&'a mut self, _config: &'a BrokerConfig) -> BoxFuture<'a, Result<(), StartError>> {
        Box::pin(async { Ok(()) })
    }

    /// Runs once the broker serves Kafka clients.
    /// It also defines the stop: the set of [`Context::tasks`] that a task joins decides when and how that task ends.
    fn start(&mut self, cx: &mut Context<'_>) -> Result<(), StartError>;

    fn health(&self) -> Health;

    fn collect(&self, _page: &mut Page<'_>) {}

    /// Adds the series that `metrics.max.series` cuts first.
    fn collect_details(&self, _page: &mut Page<'_>) {}
}

/// A name that ends with a period is a prefix.
pub struct Description {
    pub name: &'static str,
    pub settings: &'static [&'static str],
    pub reserved_topics: &'static [&'static str],
}

#[derive(Debug, Clone, Copy)]
pub enum Health {
    Off,
    /// It has not read its state yet.
    Loading,
    Running,
}

impl Health {
    pub fn running_if(is_started: bool) -> Health {
        if is_started { Health::Running } else { Health::Off }
    }
}
