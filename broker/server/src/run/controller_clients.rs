//! Serves Kafka's admin clients on the controller listener (KIP-919).
//!
//! The controller owns the socket, and queues the connections that speak the Kafka protocol. Nothing else is built until
//! the first one arrives.

use std::sync::Arc;

use millrace_api::controller_dispatch::ControllerDispatcher;
use millrace_config::{BrokerConfig, LiveConfig};
use millrace_controller::{ClientConnection, ControllerLink};
use millrace_core::node::ControllerState;
use millrace_core::security::controller_auth::ControllerLogin;
use millrace_logging::Loggers;
use millrace_net::tls::ListenerTls;
use millrace_net::{Adopted, NetOptions, Server};
use millrace_tasks::critical;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

/// Connections that wait for the controller to join the quorum, or for a connection slot.
const QUEUED_MAX: usize = 32;
/// Open client connections. They share the file descriptors that the broker's listeners leave free.
const CONNECTIONS_MAX: usize = 128;

/// The Kafka clients that the controller listener has accepted, and its security settings.
#[derive(Debug)]
pub struct ClientQueue {
    connections: mpsc::Receiver<ClientConnection>,
    tls: Option<Arc<ListenerTls>>,
    login: Option<Arc<ControllerLogin>>,
}

/// Serves a [`ClientQueue`] until it is stopped or dropped.
pub struct ControllerClients {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl ClientQueue {
    pub fn new(
        tls: Option<Arc<ListenerTls>>,
        login: Option<Arc<ControllerLogin>>,
    ) -> (mpsc::Sender<ClientConnection>, ClientQueue) {
        let (sender, connections) = mpsc::channel(QUEUED_MAX);
        (sender, ClientQueue { connections, tls, login })
    }

    /// `net` holds the node's network settings.
    pub fn serve(
        mut self,
        live: Arc<LiveConfig>,
        net: NetOptions,
        controller: Arc<ControllerLink>,
        loggers: Arc<Loggers>,
    ) -> ControllerClients {
        let (stop, mut stopped) = oneshot::channel();
        let serve = async move {
            let first = tokio::select! {
                Some(first) = self.connections.recv() => first,
                _ = &mut stopped => return,
            };

            // A copy, because the broker applies images to its own only while it is registered.
            let state = ControllerState::new(live.fork(), controller, self.login.take(), loggers);
            let config = live.current();
            let options = net_options(&config, net, &state);
            let server = Server::start(Vec::new(), options, Arc::new(ControllerDispatcher::new(state)));
            tokio::select! {
                () = self.forward(first, &server, config.controller_listener_name.as_str().into()) => {}
                _ = stopped => {}
            }
            server.shutdown().await;
        };

        ControllerClients { stop, task: tokio::spawn(critical("controller-clients", serve)) }
    }

    async fn forward(&mut self, first: ClientConnection, server: &Server<ControllerDispatcher>, listener: Arc<str>) {
        let mut next = Some(first);
        while let Some(ClientConnection { stream, local_addr, peer_addr, certificate }) = next {
            let listener = listener.clone();
            let tls = self.tls.clone();
            server.adopt(stream, Adopted { listener, local_addr, peer_addr, tls, certificate }).await;
            next = self.connections.recv().await;
        }
    }
}

fn net_options(config: &BrokerConfig, mut net: NetOptions, state: &ControllerState) -> NetOptions {
    let name = &config.controller_listener_name;
    if let Some(own) = net.listener_limits.get(name) {
        net.limits.total = net.limits.total.min(own.total);
        net.limits.per_second = net.limits.per_second.min(own.per_second);
    }
    net.limits.total = net.limits.total.min(CONNECTIONS_MAX);
    net.sasl_listeners = state.sasl().map(|sasl| (name.clone(), Arc::new(sasl))).into_iter().collect();
    net
}

impl ControllerClients {
    /// Finishes the requests in flight, closes the connections and releases the controller.
    pub async fn stop(self) {
        drop(self.stop);
        if let Err(error) = self.task.await {
            tracing::error!(%error, "serving the controller's Kafka clients failed");
        }
    }
}
