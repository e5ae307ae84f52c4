//! The list of services. Startup, shutdown, metrics and `/debug/services` go through it.

pub mod aws;
mod aws_context;
mod console;
mod context;
mod ports;
pub mod registry;
mod service;
mod user_listener;

use std::fmt;
use std::sync::Arc;

use millrace_api::dispatch::Dispatcher;
use millrace_config::BrokerConfig;
use millrace_core::Broker;
use millrace_net::Server;
use millrace_security::iam::AccessKeys;

use self::aws_context::AwsContext;
use self::context::{Context, ServiceTasks, Started};
use self::service::{Description, Service};
use crate::error::StartError;
use crate::host::BrokerHost;
use crate::http::HttpServer;
use crate::metrics::{Collector, Page};

/// A service starts after those that it uses.
fn list() -> Vec<Box<dyn Service>> {
    vec![
        Box::new(registry::Entry::default()),
        Box::new(aws::kinesis::Entry::default()),
        Box::new(aws::firehose::Entry::default()),
        Box::new(aws::video::Entry::default()),
        Box::new(aws::dynamodb::Entry::default()),
        Box::new(aws::lambda::Entry::default()),
        Box::new(aws::cloudwatch::Entry::default()),
        Box::new(aws::port::Entry::default()),
        Box::new(console::Entry::default()),
    ]
}

pub struct Services(Vec<Box<dyn Service>>);

/// Dropping it aborts the services.
pub struct RunningServices {
    services: Arc<Services>,
    tasks: ServiceTasks,
}

impl Services {
    pub async fn bind(config: &BrokerConfig) -> Result<Services, StartError> {
        let mut services = list();
        for service in &mut services {
            service.bind(config).await?;
        }
        Ok(Services(services))
    }

    pub fn start(
        mut self,
        broker: &Arc<Broker>,
        server: &Arc<Server<Dispatcher>>,
        http: &HttpServer,
        access_keys: Option<Arc<AccessKeys>>,
    ) -> Result<RunningServices, StartError> {
        let host = Arc::new(BrokerHost::new(broker.clone(), server.clone()));
        let aws = AwsContext::open(broker, host.clone(), access_keys);
        let config = broker.config.current();
        let mut cx = Context {
            broker,
            server,
            http,
            host,
            config,
            aws,
            started: Started::default(),
            tasks: ServiceTasks::default(),
        };
        for service in &mut self.0 {
            service.start(&mut cx)?;
        }

        let services = Arc::new(self);
        http.describe_services(Arc::<Services>::downgrade(&services));
        Ok(RunningServices { services, tasks: cx.tasks })
    }
}

impl RunningServices {
    pub fn metrics(&self) -> Arc<dyn Collector> {
        self.services.clone()
    }

    /// Completes the requests in flight on the services' own ports, and ends their background work.
    pub async fn close_ports(&mut self) {
        self.tasks.handover.cancel();
        while self.tasks.deliveries.join_next().await.is_some() {}

        self.tasks.stop.cancel();
        while self.tasks.listeners.join_next().await.is_some() {}
        self.tasks.background.shutdown().await;
    }

    /// Call it once the Kafka and HTTP ports have closed.
    pub async fn stop(mut self) {
        self.tasks.for_broker_ports.shutdown().await;
    }
}

impl Collector for Services {
    fn collect(&self, page: &mut Page<'_>) {
        for service in &self.0 {
            service.collect(page);
        }
    }

    fn collect_details(&self, page: &mut Page<'_>) {
        for service in &self.0 {
            service.collect_details(page);
        }
    }
}

impl fmt::Display for Services {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for service in &self.0 {
            let Description { name, settings, reserved_topics } = service.describe();
            writeln!(f, "{name}: {:?}, settings {settings:?}, reserved topics {reserved_topics:?}", service.health())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use millrace_metadata::names::{SCHEMAS, SUBJECT_PREFIX};

    use super::*;

    fn descriptions() -> impl Iterator<Item = Description> {
        list().into_iter().map(|service| service.describe())
    }

    #[test]
    fn every_listed_setting_exists() {
        let defined = millrace_metadata::config::broker::all();
        for &name in descriptions().flat_map(|service| service.settings) {
            let is_prefix = name.ends_with('.');
            assert!(defined.iter().any(|def| def.name == name || (is_prefix && def.name.starts_with(name))), "{name}");
        }
    }

    #[test]
    fn reserved_topics_are_protected() {
        for &topic in descriptions().flat_map(|service| service.reserved_topics) {
            assert!(millrace_metadata::names::is_reserved(topic), "a stream may be named {topic}");

            // Copied records need their schemas.
            assert!(topic == SCHEMAS || millrace_link::is_never_copied(topic), "links copy {topic}");

            // The authorizer has its own rule for the registry's topic, and a subject is only a name in ACLs.
            let is_registry = matches!(topic, SCHEMAS | SUBJECT_PREFIX);
            assert!(is_registry || millrace_security::is_protected_topic(topic), "cluster ACLs cover {topic}");
        }
    }

    #[test]
    fn only_the_console_follows_the_aws_port() {
        let names = Vec::from_iter(descriptions().map(|service| service.name));
        assert!(names.ends_with(&["AWS APIs", "console"]), "an AWS API after aws::port would be off: {names:?}");
    }
}
