//! Client settings.

use std::sync::Arc;
use std::time::Duration;

use millrace_security::sasl::{Credentials, Mechanism};
use tokio_rustls::rustls;

use crate::error::{Error, HandshakeError};
use crate::protocol::TopicPartition;
use crate::transport::{Connector, TcpConnector};

/// Kafka's `security.protocol` with its parameters. The default is `PLAINTEXT`.
#[derive(Clone, Default)]
pub struct Security {
    pub tls: Option<Arc<rustls::ClientConfig>>,
    pub sasl: Option<(Mechanism, Credentials)>,
}

impl Security {
    pub(crate) fn mismatch(&self, server: &str, cause: HandshakeError) -> Error {
        let mechanism = self.sasl.as_ref().map(|(mechanism, _)| *mechanism);
        Error::Handshake { server: server.to_owned(), cause, tls: self.tls.is_some(), mechanism }
    }
}

/// A problem that the client handles itself, but that the application may want to report.
#[derive(Debug)]
pub enum Event {
    /// A batch has been failing for 5 s. Raised once per batch.
    ProduceDelayed { cause: Error, delivery_timeout: Duration },
    /// The fetch offset `from` was out of range, so the reader continues at the log start offset `to`.
    OffsetReset { partition: TopicPartition, from: i64, to: i64 },
}

/// The settings of a [`crate::Client`] and all its connections.
#[derive(Clone)]
pub struct ClientConfig {
    /// Kafka's `bootstrap.servers`.
    pub bootstrap_servers: String,
    pub client_id: String,
    pub security: Security,
    /// Limit for each step of connecting, and for each response.
    pub request_timeout: Duration,
    /// How long a producer retries a batch.
    pub delivery_timeout: Duration,
    pub connector: Arc<dyn Connector>,
    pub on_event: Arc<dyn Fn(Event) + Send + Sync>,
}

impl ClientConfig {
    /// Plaintext TCP with Kafka's default timeouts.
    pub fn new(bootstrap_servers: impl Into<String>) -> ClientConfig {
        ClientConfig {
            bootstrap_servers: bootstrap_servers.into(),
            client_id: "millrace".to_owned(),
            security: Security::default(),
            request_timeout: Duration::from_secs(30),
            delivery_timeout: Duration::from_secs(120),
            connector: Arc::new(TcpConnector),
            on_event: Arc::new(|_| {}),
        }
    }
}
