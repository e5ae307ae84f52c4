//! Sockets of the listeners, and the addresses that are registered with the controller.

use std::net::SocketAddr;
use std::sync::Arc;

use millrace_config::BrokerConfig;
use millrace_config::listeners::{Listener, Protocol, is_this_machine};
use millrace_controller::{NodeAuthorizer, NodeSasl, NodeTls};
use millrace_core::security::controller_auth::{ControllerAuthorizer, ControllerLogin};
use millrace_core::security::controller_tls::NodeCertificates;
use millrace_metadata::record::Endpoint;
use millrace_net::tls::TlsListeners;
use millrace_net::{BindError, BoundListener, ListenerSpec, NetOptions};
use millrace_security::tls::{Proof, TlsError};

use super::StartError;

/// Name of this machine as others may know it; `localhost` if it cannot be found out.
fn host_name() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    match name.trim() {
        "" => "localhost".to_owned(),
        name => name.to_owned(),
    }
}

/// Binds all listeners; nothing is accepted yet.
pub async fn bind(
    config: &BrokerConfig,
    options: &NetOptions,
    tls: &TlsListeners,
) -> Result<Vec<BoundListener>, StartError> {
    let mut bound = Vec::with_capacity(config.listeners.len());
    for listener in &config.listeners {
        let spec = ListenerSpec { name: listener.name.clone(), host: listener.host.clone(), port: listener.port };
        let one = BoundListener::bind(&spec, options).await.map_err(|error| refused(listener, &error))?;
        bound.push(one.with_tls(tls.get(&listener.name).cloned()));
    }
    Ok(bound)
}

/// Reads the certificates of the listeners with TLS.
pub fn load_tls(config: &BrokerConfig) -> Result<TlsListeners, StartError> {
    let others = [
        (&config.inter_broker_listener, "brokers", ", or choose another listener with inter.broker.listener.name"),
        (&config.controllers_listener, "controllers", ""),
    ];
    let blind = |name: &String| config.tls.get(name).is_some_and(|tls| !tls.has_truststore());
    let blind = others.into_iter().find(|(name, ..)| !config.is_alone() && blind(name));
    if let Some((listener, whom, otherwise)) = blind {
        let why = format!(
            "the other {whom} of the cluster are reached here, and there is nothing to check their certificates against; set ssl.truststore.location{otherwise}"
        );
        return Err(StartError::Listener { listener: listener.clone(), why });
    }
    let refused = |(listener, why): (String, TlsError)| StartError::Listener { listener, why: why.to_string() };
    TlsListeners::load(&config.tls).map_err(refused)
}

fn refused(listener: &Listener, error: &BindError) -> StartError {
    let remedy = match error {
        BindError::InUse { .. } => "stop that process, or set another port in listeners",
        BindError::Resolve { .. } => "correct the host in listeners",
        BindError::Refused { .. } => "set another address in listeners",
    };
    let text = error.to_string();
    let prefix = format!("listener {}: ", listener.name);
    let why = text.strip_prefix(&prefix).unwrap_or(&text);
    StartError::Listener { listener: listener.name.clone(), why: format!("{why}; {remedy}") }
}

/// The way to the controllers, and from them to the one of this node.
#[derive(Debug)]
pub struct ToControllers {
    /// Where this node's own controller listens, if it has one.
    pub socket: Option<std::net::TcpListener>,
    /// `None`: plain text.
    pub tls: Option<Arc<dyn NodeTls>>,
    pub sasl: Option<Arc<dyn NodeSasl>>,
    pub authorizer: Option<Arc<dyn NodeAuthorizer>>,
}

impl ToControllers {
    /// Binds the listener, and says who can come in there besides nodes.
    pub fn open(config: &BrokerConfig, tls: &TlsListeners) -> Result<Self, StartError> {
        let socket = bind_controller(config)?;
        if let Some((listener, address)) =
            config.controller_listener().zip(socket.as_ref().and_then(|s| s.local_addr().ok()))
        {
            check_unencrypted(config, listener, &[address])?;
        }
        warn_of_strangers(config, tls);
        let tls = tls.get(&config.controllers_listener).cloned();
        let authorizer =
            config.access.clone().map(|policy| Arc::new(ControllerAuthorizer::new(policy, tls.clone())) as _);
        let sasl = config.sasl.controller.clone().map(|sasl| ControllerLogin::new(sasl, config.first_users.clone()));
        let tls = tls.map(|tls| Arc::new(NodeCertificates::new(tls)) as _);
        Ok(Self { socket, tls, sasl: sasl.map(|sasl| Arc::new(sasl) as _), authorizer })
    }
}

fn bind_controller(config: &BrokerConfig) -> Result<Option<std::net::TcpListener>, StartError> {
    let Some(listener) = config.controller_listener() else { return Ok(None) };
    let host = if listener.host.is_empty() { "0.0.0.0" } else { listener.host.as_str() };
    std::net::TcpListener::bind((host, listener.port)).map(Some).map_err(|error| {
        let address = format!("{host}:{}", listener.port);
        let why = format!("cannot listen on {address}: {error}; set another address in listeners");
        StartError::Listener { listener: listener.name.clone(), why }
    })
}

/// What other nodes are told of this node's controller, where nothing else says it.
pub fn advertised_controller(config: &BrokerConfig) -> Option<(String, u16)> {
    let listener = config.controller_listener()?;
    let pinned = config.controllers_advertised.iter().find(|pinned| pinned.name == listener.name);
    let listener = pinned.unwrap_or(listener);
    Some((reachable(&listener.host), listener.port))
}

/// What other nodes are told: the pinned address, or else where the listener listens.
pub fn registered(config: &BrokerConfig, bound: &[BoundListener]) -> Vec<Endpoint> {
    let one = |(listener, bound): (&Listener, &BoundListener)| {
        let pinned = config.advertised.iter().find(|pinned| pinned.name == listener.name);
        let (host, port) = match pinned {
            Some(pinned) => (pinned.host.clone(), if pinned.port == 0 { bound.port() } else { pinned.port }),
            None => (reachable(&listener.host), bound.port()),
        };
        Endpoint { listener: listener.name.clone(), host, port, security_protocol: listener.protocol.code() }
    };
    config.listeners.iter().zip(bound).map(one).collect()
}

/// Where other brokers reach this one.
pub fn between_brokers(config: &BrokerConfig) -> String {
    let name = &config.inter_broker_listener;
    let listener = config.advertised.iter().chain(&config.listeners).find(|listener| listener.name == *name);
    listener.map(|listener| reachable(&listener.host)).unwrap_or_default()
}

fn reachable(host: &str) -> String {
    match host {
        "" | "0.0.0.0" | "::" => host_name(),
        host => host.to_owned(),
    }
}

/// The addresses for the line that says that the broker is ready.
pub fn shown(config: &BrokerConfig, bound: &[BoundListener]) -> String {
    let one = |(listener, bound): (&Listener, &BoundListener)| match listener.host.as_str() {
        "" => format!("*:{}", bound.port()),
        host if host.contains(':') => format!("[{host}]:{}", bound.port()),
        host => format!("{host}:{}", bound.port()),
    };
    config.listeners.iter().zip(bound).map(one).collect::<Vec<_>>().join(", ")
}

/// Warns if the controller listener authenticates nobody although the node has other security settings.
fn warn_of_strangers(config: &BrokerConfig, tls: &TlsListeners) {
    let Some(listener) = config.controller_listener().filter(|listener| !listener.protocol.has_sasl()) else { return };
    let name = listener.name.as_str();
    let is_secured = tls.iter().next().is_some() || !config.sasl.listeners.is_empty() || config.access.is_some();
    match tls.get(name).map(|tls| tls.context().proof()) {
        None if is_secured && !is_this_machine(&listener.host) => tracing::warn!(
            listener = name,
            "the controllers speak plain text and authenticate nobody; map their listener to SSL or SASL_SSL in listener.security.protocol.map, or keep it in a network that you trust"
        ),
        Some(Proof::NotAsked) => tracing::warn!(
            listener = name,
            "nobody is asked for a certificate, and whoever reaches the controllers is taken for a node; set listener.name.{}.ssl.client.auth=required",
            name.to_ascii_lowercase()
        ),
        Some(Proof::AnyCertificate) if config.access.is_none() => tracing::warn!(
            listener = name,
            "whoever has a certificate of the authority is taken for a node; do not leave ssl.endpoint.identification.algorithm empty, or set authorizer.class.name and name the nodes in super.users"
        ),
        None | Some(_) => {}
    }
}

/// Refuses SASL without TLS where others than this machine can connect, unless somebody wants it so.
///
/// # Errors
/// There is such a listener.
pub fn refuse_readers(config: &BrokerConfig, bound: &[BoundListener]) -> Result<(), StartError> {
    let mut listeners = config.listeners.iter().zip(bound);
    listeners.try_for_each(|(listener, bound)| check_unencrypted(config, listener, &bound.local_addrs()))
}

fn check_unencrypted(config: &BrokerConfig, listener: &Listener, addresses: &[SocketAddr]) -> Result<(), StartError> {
    let open = addresses.iter().find(|address| !address.ip().to_canonical().is_loopback());
    let Some(address) = open.filter(|_| listener.protocol == Protocol::SaslPlaintext) else { return Ok(()) };
    if !config.sasl.readable {
        let why = format!(
            "other machines can connect to {address}, and SASL_PLAINTEXT encrypts nothing: who is on the way reads all data, and with PLAIN the passwords; use SASL_SSL, or set allow.sasl.without.tls=true for a network that you trust"
        );
        return Err(StartError::Listener { listener: listener.name.clone(), why });
    }
    tracing::warn!(
        listener = listener.name,
        "SASL_PLAINTEXT encrypts nothing: who is between {address} and its clients reads all data, and with PLAIN the passwords"
    );
    Ok(())
}
