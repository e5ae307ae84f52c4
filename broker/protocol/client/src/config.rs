//! Client settings.

use std::io;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use futures::TryFutureExt;
use futures::future::BoxFuture;
use millrace_security::sasl::{AwsCredentials, Credentials, Mechanism, Secret};
use tokio_rustls::rustls;

use crate::error::{Error, HandshakeError, UnreachableCause};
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

/// Why a [`TokenSource`] has no token. The text must contain no secret.
#[derive(Debug, Clone, thiserror::Error)]
pub enum TokenError {
    /// The identity provider rejects the client. A retry does not help.
    #[error("{0}")]
    Denied(String),
    /// The identity provider sent no valid response. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
}

/// A source of OAUTHBEARER tokens.
pub trait TokenSource: Send + Sync {
    /// Implement it. The default serves only implementations for release 0.3.0.
    fn access_token(&self) -> BoxFuture<'_, Result<Secret, TokenError>> {
        Box::pin(self.token().map_err(TokenError::Denied))
    }

    former_token_source_methods!();
}

impl Security {
    /// What to authenticate with at `address` now.
    pub(crate) async fn credentials(&self, address: &str) -> Result<Option<(Mechanism, Credentials)>, Error> {
        if let (Some(tokens), Some((mechanism, _))) = (&self.tokens, &self.sasl) {
            let password = tokens.access_token().await.map_err(|error| self.token_failure(address, error))?;
            return Ok(Some((*mechanism, Credentials { user: String::new(), password })));
        }

        let (Some(aws), Some((mechanism, _))) = (&self.aws, &self.sasl) else { return Ok(self.sasl.clone()) };
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let token = aws.token(*mechanism, host, UNIX_EPOCH.elapsed().unwrap_or_default());
        let password = token.map_err(|why| self.mismatch(address, HandshakeError::Protocol(why.to_owned())))?;
        Ok(Some((*mechanism, Credentials { user: String::new(), password })))
    }

    fn token_failure(&self, address: &str, error: TokenError) -> Error {
        match error {
            TokenError::Denied(message) => self.mismatch(address, HandshakeError::Sasl { code: 0, message }),
            // No request was sent, because even a re-authentication runs with nothing in flight.
            TokenError::Unavailable(_) => {
                let cause = UnreachableCause::Transport(Arc::new(io::Error::other(error).into()));
                Error::Unreachable { servers: address.to_owned(), broker_id: None, cause }
            }
        }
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
    /// The fetch offset `from` was out of range or truncated. The reader continues at `to`.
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

#[cfg(test)]
mod tests {
    use super::*;

    struct Failing(TokenError);

    impl TokenSource for Failing {
        fn access_token(&self) -> BoxFuture<'_, Result<Secret, TokenError>> {
            Box::pin(async { Err(self.0.clone()) })
        }
    }

    struct Former;

    impl TokenSource for Former {
        fn token(&self) -> BoxFuture<'_, Result<Secret, String>> {
            Box::pin(async { Err("no token".to_owned()) })
        }
    }

    async fn failure(source: impl TokenSource + 'static) -> Error {
        let sasl = (Mechanism::OauthBearer, Credentials { user: String::new(), password: Secret::new("") });
        let security = Security { sasl: Some(sasl), tokens: Some(Arc::new(source)), ..Security::default() };
        security.credentials("a:1").await.unwrap_err()
    }

    #[tokio::test]
    async fn an_outage_of_the_token_source_is_a_connection_failure() {
        let error = failure(Failing(TokenError::Unavailable("no token".to_owned()))).await;

        assert!(matches!(error, Error::Unreachable { .. }), "{error:?}");
        assert_eq!(error.to_string(), "cannot connect to a:1: no token");
    }

    #[tokio::test]
    async fn a_denial_and_an_untyped_error_are_sasl_failures() {
        for error in [failure(Failing(TokenError::Denied("no token".to_owned()))).await, failure(Former).await] {
            assert!(matches!(error, Error::Handshake { .. }), "{error:?}");
            assert_eq!(error.to_string(), "a:1: SASL authentication failed: no token");
        }
    }
}
