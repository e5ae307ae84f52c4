//! The broker as its links and services see it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use millrace_api::dispatch::Dispatcher;
use millrace_client::pool::LocalBroker;
use millrace_client::transport::{Connector, Stream};
use millrace_client::{CallError, ClientConfig, Connection};
use millrace_core::{Broker, peers};
use millrace_frontend::Host;
use millrace_link::{HostSettings, LinkHost};
use millrace_metadata::config::BrokerDefaults;
use millrace_metadata::names::FRONT_END_CLIENT_ID;
use millrace_metadata::{ApiError, Command, Image, NodeId, Reply};
use millrace_net::Server;
use millrace_replica::ReplicaManager;
use millrace_tasks::Backoff;
use tokio::sync::watch;

const FIRST_LEASE_POLL: Duration = Duration::from_millis(1);
const MAX_LEASE_POLL: Duration = Duration::from_millis(100);

pub struct BrokerHost {
    broker: Arc<Broker>,
    in_process: Arc<ClientConfig>,
}

struct InProcess(Arc<Server<Dispatcher>>);

impl Connector for InProcess {
    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async { Ok(Box::new(Dispatcher::connect_in_process(&self.0)) as Box<dyn Stream>) })
    }
}

impl BrokerHost {
    pub fn new(broker: Arc<Broker>, server: Arc<Server<Dispatcher>>) -> BrokerHost {
        let client_id = FRONT_END_CLIENT_ID.to_owned();
        let connector = Arc::new(InProcess(server));
        BrokerHost { broker, in_process: Arc::new(ClientConfig { client_id, connector, ..ClientConfig::new("") }) }
    }
}

impl LocalBroker for BrokerHost {
    fn id(&self) -> NodeId {
        self.broker.node_id
    }

    fn images(&self) -> watch::Receiver<Arc<Image>> {
        self.broker.images.clone()
    }

    fn submit(&self, command: Command) -> BoxFuture<'_, Result<Reply, ApiError>> {
        Box::pin(self.broker.submit_and_apply(command))
    }

    fn connect(&self, id: NodeId) -> BoxFuture<'_, Result<Connection, CallError>> {
        if id == self.id() {
            return Box::pin(async {
                Connection::open("this broker", &self.in_process).await.map_err(CallError::of_connect)
            });
        }

        let broker = &self.broker;
        peers::open(&broker.image(), id, FRONT_END_CLIENT_ID.to_owned(), &broker.config.current(), &broker.security.tls)
    }
}

impl Host for BrokerHost {
    fn confirm_current(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            // The lease lapses briefly whenever this broker applies an image.
            let regained = async {
                let mut backoff = Backoff::new(FIRST_LEASE_POLL, MAX_LEASE_POLL);
                while !self.broker.has_lease() {
                    tokio::time::sleep(backoff.next_delay()).await;
                }
            };
            // Heartbeats can be too rare to keep a lease.
            let confirmed = async {
                while !self.broker.confirm_metadata_current().await {
                    tokio::time::sleep(MAX_LEASE_POLL).await
                }
            };

            tokio::select! {
                biased;
                () = regained => {}
                () = confirmed => {}
            }
        })
    }

    fn tiers_streams(&self) -> bool {
        self.broker.config.current().aws.tiers_streams
    }

    fn topic_defaults(&self) -> BrokerDefaults {
        self.broker.config.current().topic_defaults.clone()
    }
}

impl LinkHost for BrokerHost {
    fn replicas(&self) -> &ReplicaManager {
        &self.broker.replicas
    }

    fn allows_everyone(&self) -> bool {
        self.broker.security.authorizer.is_open_by_default()
    }

    fn offset_metadata_limit(&self) -> usize {
        self.broker.config.current().groups.offset_metadata_max_bytes.try_into().unwrap_or(0)
    }

    fn settings(&self) -> HostSettings {
        let config = self.broker.config.current();
        HostSettings {
            topic_defaults: config.topic_defaults.clone(),
            replication_factor: config.topics.default_replication_factor,
            memory_limit: config.memory_limit,
            key_file: config.aws.secret_keys.clone(),
            has_authorizer: self.broker.security.authorizer.has_acls(),
        }
    }

    fn now_ms(&self) -> i64 {
        self.broker.clock.now_ms()
    }
}
