//! The broker as its links see it.

use std::sync::Arc;

use futures::future::BoxFuture;
use millrace_api::dispatch::Dispatcher;
use millrace_aws::cluster::Node;
use millrace_client::Connection;
use millrace_core::Broker;
use millrace_link::{Host, HostSettings, Links};
use millrace_metadata::{ApiError, Command, Image, NodeId, Reply};
use millrace_net::Server;
use millrace_replica::ReplicaManager;
use tokio::sync::watch;

use crate::aws::LocalNode;

struct LinkHost {
    broker: Arc<Broker>,
    node: LocalNode,
}

/// The broker serves the APIs of links for as long as the result lives.
pub fn open(broker: &Arc<Broker>, server: &Arc<Server<Dispatcher>>) -> Arc<Links> {
    let host = LinkHost { broker: broker.clone(), node: LocalNode::new(broker.clone(), server.clone()) };
    let links = Links::new(Arc::new(host));

    broker.links.get_or_init(|| Arc::downgrade(&links));
    links
}

impl Host for LinkHost {
    fn replicas(&self) -> &ReplicaManager {
        &self.broker.replicas
    }

    fn images(&self) -> watch::Receiver<Arc<Image>> {
        self.node.images()
    }

    fn submit(&self, command: Command) -> BoxFuture<'_, Result<Reply, ApiError>> {
        self.node.submit(command)
    }

    fn connect(&self, broker: NodeId) -> BoxFuture<'_, Result<Connection, String>> {
        self.node.connect(broker)
    }

    fn settings(&self) -> HostSettings {
        let config = self.broker.config.current();
        HostSettings {
            topic_defaults: config.topic_defaults.clone(),
            replication_factor: config.topics.default_replication_factor,
            memory_limit: config.memory_limit,
            key_file: config.aws.secret_keys.clone(),
            has_authorizer: self.broker.authorizer.has_acls(),
        }
    }

    fn now_ms(&self) -> i64 {
        self.broker.clock.now_ms()
    }
}
