//! What a service starts with.

use std::sync::Arc;

use millrace_api::dispatch::Dispatcher;
use millrace_config::BrokerConfig;
use millrace_core::Broker;
use millrace_delivery::scheduler::{self, supervise_until};
use millrace_net::Server;
use millrace_registry::Registry;
use millrace_registry::client::Client as RegistryClient;
use millrace_tasks::restarting;
use millrace_video::Video;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::aws_context::AwsContext;
use crate::host::BrokerHost;
use crate::http::HttpServer;

pub struct Context<'a> {
    pub broker: &'a Arc<Broker>,
    pub server: &'a Arc<Server<Dispatcher>>,
    pub http: &'a HttpServer,
    pub host: Arc<BrokerHost>,
    pub config: Arc<BrokerConfig>,
    /// `None` without `aws.listeners`.
    pub aws: Option<AwsContext>,
    pub started: Started,
    pub tasks: ServiceTasks,
}

/// What a service leaves for those after it in the list.
#[derive(Default)]
pub struct Started {
    pub registry: Option<Arc<Registry>>,
    /// For `schema.registry.url`.
    pub external_registry: Option<RegistryClient>,
    pub video: Option<Arc<Video>>,
}

/// In the order of a shutdown. Dropping it aborts all tasks.
#[derive(Default)]
pub struct ServiceTasks {
    pub handover: CancellationToken,
    /// After `handover`, these complete their requests in flight and end. A function may still call this broker's ports.
    pub deliveries: JoinSet<()>,
    pub stop: CancellationToken,
    /// After `stop`, these complete their requests in flight and end.
    pub listeners: JoinSet<()>,
    /// Aborted while the broker still leads its partitions.
    pub background: JoinSet<()>,
    /// Aborted once the Kafka and HTTP ports have closed.
    pub for_broker_ports: JoinSet<()>,
}

impl ServiceTasks {
    pub fn supervise(&mut self, name: &'static str, service: Arc<impl scheduler::Service>) {
        let handover = self.handover.clone();
        self.deliveries.spawn(restarting(name, service, move |service| supervise_until(service, handover.clone())));
    }
}
