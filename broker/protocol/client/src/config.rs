//! Client settings.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use futures::future::BoxFuture;
use millrace_security::sasl::{AwsCredentials, Credentials, Mechanism, Secret};
use tokio_rustls::rustls;

use crate::error::{Error, HandshakeError};
use crate::protocol::TopicPartition;
use crate::transport::{Connector, TcpConnector};

/// Kafka's `security.protocol` with its parameters. The default is `PLAINTEXT`.
#[derive(Clone, Default)]
pub struct Security {
    pub tls: Option<Arc<rustls::ClientConfig>>,
    pub sasl: Option<(Mechanism, Credentials)>,
    /// Signs a new token for each authentication, in place of the password in `sasl`.
    pub aws: Option<AwsCredentials>,
    /// Supplies the token for each authentication, in place of the password in `sasl`.
    pub tokens: Option<Arc<dyn TokenSource>>,
}

/// A source of OAUTHBEARER tokens.
pub trait TokenSource: Send + Sync {
    /// The error is the cause in words, without a secret.
    fn token(&self) -> BoxFuture<'_, Result<Secret, String>>;
}

impl Security {
    /// What to authenticate with at `address` now.
    pub(crate) async fn credentials(&self, address: &str) -> Result<Option<(Mechanism, Credentials)>, Error> {
        if let (Some(tokens), Some((mechanism, _))) = (&self.tokens, &self.sasl) {
            let failed = |message| self.mismatch(address, HandshakeError::Sasl { code: 0, message });
            let password = tokens.token().await.map_err(failed)?;
            return Ok(Some((*mechanism, Credentials { user: String::new(), password })));
        }

        let (Some(aws), Some((mechanism, _))) = (&self.aws, &self.sasl) else { return Ok(self.sasl.clone()) };
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let token = aws.token(*mechanism, host, UNIX_EPOCH.elapsed().unwrap_or_default());
        let password = token.map_err(|why| self.mismatch(address, HandshakeError::Protocol(why.to_owned())))?;
        Ok(Some((*mechanism, Credentials { user: String::new(), password })))
    }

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
