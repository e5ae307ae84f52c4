//! A broker's connections to the brokers of its own cluster.
//!
//! A broker serves a connection in order, so each request leases one for itself. A request ends as soon as the metadata
//! shows its broker as fenced or restarted.

mod local_broker;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use millrace_metadata::{Image, NodeId};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;

pub use self::local_broker::LocalBroker;
use crate::call_error::CallError;
use crate::connection::Connection;

const MAX_REQUESTS_PER_BROKER: usize = 64;
const MAX_IDLE_PER_BROKER: usize = 256;
/// A front end does not repeat a write whose outcome is unknown, so it drops a connection well before the broker closes it.
const FRONT_END_IDLE_TIME: Duration = Duration::from_secs(30);

type Connect<'a> = dyn Fn() -> BoxFuture<'a, Result<Connection, CallError>> + Sync + 'a;

/// Requests that can wait for each other need separate pools.
pub struct Pool {
    max_requests_per_broker: usize,
    max_idle_time: Duration,
    brokers: Mutex<BTreeMap<NodeId, Arc<Incarnation>>>,
}

/// One registration of a broker.
struct Incarnation {
    id: NodeId,
    epoch: i64,
    permits: Arc<Semaphore>,
    /// Oldest first.
    idle: Mutex<Vec<Idle>>,
}

struct Idle {
    connection: Arc<Connection>,
    since: Instant,
}

/// A connection for one request. Dropping it closes the connection.
pub struct Lease {
    connection: Arc<Connection>,
    broker: Arc<Incarnation>,
    images: watch::Receiver<Arc<Image>>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Default for Pool {
    fn default() -> Pool {
        Pool {
            max_requests_per_broker: MAX_REQUESTS_PER_BROKER,
            max_idle_time: Duration::MAX,
            brokers: Mutex::default(),
        }
    }
}

impl Pool {
    /// A front end limits its requests itself. With a limit here, fetches that wait for records would delay its writes.
    pub fn for_front_end() -> Pool {
        Pool {
            max_requests_per_broker: Semaphore::MAX_PERMITS,
            max_idle_time: FRONT_END_IDLE_TIME,
            brokers: Mutex::default(),
        }
    }

    /// Takes an idle connection to broker `id`, or opens one with `connect`.
    ///
    /// # Errors
    /// No request was sent.
    pub fn lease<'a>(
        &'a self,
        id: NodeId,
        mut images: watch::Receiver<Arc<Image>>,
        connect: &'a Connect<'_>,
    ) -> BoxFuture<'a, Result<Lease, CallError>> {
        Box::pin(async move {
            let broker = self.incarnation(id, &images.borrow())?;
            let acquire = async {
                let permit = broker.permits.clone().acquire_owned().await.ok();
                let connection = match broker.take_idle(self.max_idle_time) {
                    Some(connection) => connection,
                    None => Arc::new(connect().await?),
                };
                Ok((connection, permit))
            };

            let (connection, permit) = tokio::select! {
                biased;
                why = broker.ended(&mut images) => return Err(CallError::Unavailable(why)),
                acquired = acquire => acquired?,
            };
            Ok(Lease { connection, broker, images, _permit: permit })
        })
    }

    /// Call it after a timeout, because the broker's other connections may be dead too.
    pub fn close_idle(&self, id: NodeId) {
        if let Some(broker) = self.brokers.lock().get(&id) {
            broker.idle.lock().clear();
        }
    }

    fn incarnation(&self, id: NodeId, image: &Image) -> Result<Arc<Incarnation>, CallError> {
        let Some(registered) = image.broker(id) else {
            return Err(CallError::Unavailable(format!("broker {id} is not registered")));
        };

        let mut brokers = self.brokers.lock();
        if let Some(known) = brokers.get(&id)
            && known.epoch == registered.epoch
        {
            return Ok(known.clone());
        }

        let permits = Arc::new(Semaphore::new(self.max_requests_per_broker));
        let new = Arc::new(Incarnation { id, epoch: registered.epoch, permits, idle: Mutex::default() });
        brokers.insert(id, new.clone());
        Ok(new)
    }
}

impl Lease {
    /// Runs `request`, and returns the connection to the pool.
    ///
    /// # Errors
    /// [`CallError::Indeterminate`] if the broker is fenced or restarts first.
    pub async fn run<F: Future>(mut self, request: impl FnOnce(Arc<Connection>) -> F) -> Result<F::Output, CallError> {
        let response = tokio::select! {
            biased;
            response = request(self.connection.clone()) => response,
            why = self.broker.ended(&mut self.images) => return Err(CallError::Indeterminate(why)),
        };

        self.broker.give_back(self.connection);
        Ok(response)
    }
}

impl Incarnation {
    fn is_running(&self, image: &Image) -> bool {
        image.broker(self.id).is_some_and(|now| now.epoch == self.epoch && !now.fenced)
    }

    /// Also resolves when the local broker stops.
    async fn ended(&self, images: &mut watch::Receiver<Arc<Image>>) -> String {
        drop(images.wait_for(|image| !self.is_running(image)).await);
        format!("broker {} is fenced", self.id)
    }

    fn take_idle(&self, max_idle_time: Duration) -> Option<Arc<Connection>> {
        let mut idle = self.idle.lock();
        let expired = idle.partition_point(|idle| idle.since.elapsed() > max_idle_time);
        idle.drain(..expired);

        while let Some(Idle { connection, .. }) = idle.pop() {
            if connection.is_usable() {
                return Some(connection);
            }
        }
        None
    }

    /// A failed connection suggests that the broker is down, so its others are dropped too.
    fn give_back(&self, connection: Arc<Connection>) {
        let mut idle = self.idle.lock();
        if !connection.is_usable() {
            idle.clear();
        } else if idle.len() < MAX_IDLE_PER_BROKER {
            idle.push(Idle { connection, since: Instant::now() });
        }
    }
}
