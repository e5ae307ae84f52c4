//! A handle to one broker that connects on demand.

use std::sync::Arc;

use millrace_wire::kp::protocol::Request;
use tokio::sync::Mutex;

use crate::config::ClientConfig;
use crate::connection::Connection;
use crate::error::Error;
use crate::metadata::Broker;

/// Sends requests to one broker. Clones share one connection, which is reopened by the first request after a failure.
#[derive(Clone)]
pub struct BrokerClient(Arc<Inner>);

struct Inner {
    broker: Broker,
    config: Arc<ClientConfig>,
    /// Locked while connecting, so that concurrent callers open only one connection.
    connection: Mutex<Option<Arc<Connection>>>,
}

impl BrokerClient {
    pub(crate) fn new(broker: &Broker, config: Arc<ClientConfig>) -> BrokerClient {
        BrokerClient(Arc::new(Inner { broker: broker.clone(), config, connection: Mutex::new(None) }))
    }

    pub fn broker(&self) -> &Broker {
        &self.0.broker
    }

    /// The current connection, or a new one.
    pub async fn connection(&self) -> Result<Arc<Connection>, Error> {
        let Inner { broker, config, connection } = &*self.0;
        let mut slot = connection.lock().await;
        let connection = match slot.take().filter(|connection| connection.is_usable()) {
            Some(connection) => connection,
            None => match Connection::open(&broker.address(), config).await {
                Err(Error::Unreachable { servers, cause, .. }) => {
                    return Err(Error::Unreachable { servers, broker_id: Some(broker.id), cause });
                }
                opened => Arc::new(opened?),
            },
        };

        Ok(slot.insert(connection).clone())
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
