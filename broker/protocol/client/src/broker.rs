//! A handle to one broker that connects on demand.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use millrace_wire::client::within;
use millrace_wire::kp::protocol::Request;
use millrace_wire::messages::MetadataRequest;
use tokio::sync::Mutex;

use crate::config::ClientConfig;
use crate::connection::Connection;
use crate::error::{Error, UnreachableCause};
use crate::metadata::Broker;

/// Sends requests to one broker. Clones share one connection, which is reopened by the first request after a failure.
#[derive(Clone)]
pub struct BrokerClient(Arc<Inner>);

struct Inner {
    broker: Broker,
    config: Arc<ClientConfig>,
    /// Locked while connecting, so that concurrent callers open only one connection.
    connection: Mutex<Option<Arc<Connection>>>,
    connected_at: parking_lot::Mutex<Option<Instant>>,
    /// When a probe last timed out, and its error.
    timed_out: parking_lot::Mutex<Option<(Instant, Error)>>,
}

impl BrokerClient {
    pub(crate) fn new(broker: &Broker, config: Arc<ClientConfig>) -> BrokerClient {
        BrokerClient(Arc::new(Inner {
            broker: broker.clone(),
            config,
            connection: Mutex::new(None),
            connected_at: parking_lot::Mutex::default(),
            timed_out: parking_lot::Mutex::default(),
        }))
    }

    pub fn broker(&self) -> &Broker {
        &self.0.broker
    }

    /// The current connection, or a new one.
    pub async fn connection(&self) -> Result<Arc<Connection>, Error> {
        match self.recent_timeout() {
            Some(error) => Err(error),
            None => self.connect().await,
        }
    }

    pub(crate) fn connected_at(&self) -> Option<Instant> {
        *self.0.connected_at.lock()
    }

    pub(crate) fn recent_timeout(&self) -> Option<Error> {
        let (at, error) = self.0.timed_out.lock().clone()?;
        (at.elapsed() < self.0.config.request_timeout).then_some(error)
    }

    /// Checks that the broker responds within `limit`. If it hangs, other requests fail at once, for the request timeout
    /// or until the next probe succeeds. A report of many requests thus waits for it only once.
    pub async fn probe(&self, limit: Duration) -> Result<(), Error> {
        let request = MetadataRequest::default().with_topics(Some(Vec::new())).with_allow_auto_topic_creation(false);
        let exchange = async {
            match self.connect().await?.send(&request).await {
                // The broker may have closed an idle connection.
                Err(error) if error.is_connection_failure() => self.connect().await?.send(&request).await,
                result => result,
            }
        };

        let responded = within(limit, exchange).await.map_err(|timeout| Error::Unreachable {
            servers: self.0.broker.address(),
            broker_id: Some(self.0.broker.id),
            cause: UnreachableCause::Transport(Arc::new(timeout)),
        });
        *self.0.timed_out.lock() = responded.as_ref().err().map(|error| (Instant::now(), error.clone()));
        responded?.map(drop)
    }

    fn connect(&self) -> BoxFuture<'_, Result<Arc<Connection>, Error>> {
        Box::pin(async move {
            let Inner { broker, config, connection, .. } = &*self.0;
            let mut slot = connection.lock().await;
            let connection = match slot.take().filter(|connection| connection.is_usable()) {
                Some(connection) => connection,
                None => match Connection::open(&broker.address(), config).await {
                    Err(Error::Unreachable { servers, cause, .. }) => {
                        return Err(Error::Unreachable { servers, broker_id: Some(broker.id), cause });
                    }
                    Err(error) => return Err(error),
                    Ok(opened) => {
                        *self.0.connected_at.lock() = Some(Instant::now());
                        Arc::new(opened)
                    }
                },
            };

            Ok(slot.insert(connection).clone())
        })
    }

    /// Sends a request once, in the highest common version.
    pub async fn send<R: Request>(&self, request: &R) -> Result<R::Response, Error> {
        self.send_up_to(i16::MAX, request).await
    }

    /// As [`BrokerClient::send`], in `max_version` at most.
    pub async fn send_up_to<R: Request>(&self, max_version: i16, request: &R) -> Result<R::Response, Error> {
        let connection = self.connection().await?;
        connection.send_version(connection.version::<R>()?.min(max_version), request).await
    }
}
