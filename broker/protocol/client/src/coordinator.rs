//! Finds the coordinators of groups and transactions.

use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use millrace_metadata::ErrorCode;
use millrace_wire::messages::FindCoordinatorRequest;

use crate::client::Client;
use crate::error::{Error, check};
use crate::metadata::Broker;
use crate::protocol::str_bytes;

/// First version of FindCoordinator that takes several keys (KIP-699).
const FIRST_BATCHED_VERSION: i16 = 4;
const GROUP: KeyType = KeyType { code: 0, name: "group" };
const TRANSACTION: KeyType = KeyType { code: 1, name: "transaction" };
const MAX_ATTEMPTS: usize = 20;
const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// The first pause after a coordinator change. It doubles up to [`RETRY_BACKOFF`].
const MIN_BACKOFF: Duration = Duration::from_millis(25);

/// A key type of FindCoordinator.
#[derive(Clone, Copy)]
struct KeyType {
    code: i8,
    name: &'static str,
}

impl Client {
    /// Finds a group's coordinator. The first lookup in a cluster waits while `__consumer_offsets` is created.
    pub async fn coordinator(&self, group: &str) -> Result<Broker, Error> {
        self.retry_during_failover(|_| self.find_coordinator(GROUP, group)).await
    }

    pub async fn transaction_coordinator(&self, id: &str) -> Result<Broker, Error> {
        self.retry_during_failover(|_| self.find_coordinator(TRANSACTION, id)).await
    }

    /// Runs `call` on the group's coordinator. While that is loading, moving or unreachable, repeats the lookup and the
    /// call for the request timeout. A mutation whose response was lost is not repeated.
    pub async fn at_coordinator<T, F: Future<Output = Result<T, Error>>>(
        &self,
        coordinator: &Broker,
        group: &str,
        call: impl Fn(Broker) -> F,
    ) -> Result<T, Error> {
        self.follow(coordinator, GROUP, group, call).await
    }

    /// As [`Client::at_coordinator`], for a transactional id.
    pub(crate) async fn at_transaction_coordinator<T, F: Future<Output = Result<T, Error>>>(
        &self,
        coordinator: &Broker,
        id: &str,
        call: impl Fn(Broker) -> F,
    ) -> Result<T, Error> {
        self.follow(coordinator, TRANSACTION, id, call).await
    }

    async fn follow<T, F: Future<Output = Result<T, Error>>>(
        &self,
        first: &Broker,
        key_type: KeyType,
        key: &str,
        call: impl Fn(Broker) -> F,
    ) -> Result<T, Error> {
        let call = &call;
        self.retry_during_failover(|is_retry| async move {
            let coordinator = if is_retry { self.find_coordinator(key_type, key).await? } else { first.clone() };
            call(coordinator).await
        })
        .await
    }

    /// `attempt` is told whether it is a retry.
    async fn retry_during_failover<T, F: Future<Output = Result<T, Error>>>(
        &self,
        attempt: impl Fn(bool) -> F,
    ) -> Result<T, Error> {
        let deadline = Instant::now() + self.config().request_timeout;
        let mut backoff = MIN_BACKOFF;
        let mut result = attempt(false).await;

        while result.as_ref().is_err_and(is_failover) && Instant::now() + backoff < deadline {
            tokio::time::sleep(backoff).await;
            backoff = RETRY_BACKOFF.min(backoff * 2);
            result = attempt(true).await;
        }
        result
    }

    fn find_coordinator<'a>(&'a self, key_type: KeyType, key: &'a str) -> BoxFuture<'a, Result<Broker, Error>> {
        Box::pin(async move {
            let connection = self.any_broker().await?;
            let request = if connection.version::<FindCoordinatorRequest>()? >= FIRST_BATCHED_VERSION {
                FindCoordinatorRequest::default().with_coordinator_keys(vec![str_bytes(key)])
            } else {
                FindCoordinatorRequest::default().with_key(str_bytes(key))
            };
            let response = connection.send(&request.with_key_type(key_type.code)).await?;
            let (code, message, id, host, port) = match response.coordinators.into_iter().next() {
                Some(one) => (one.error_code, one.error_message, one.node_id, one.host, one.port),
                None => (response.error_code, response.error_message, response.node_id, response.host, response.port),
            };
            check(&format!("coordinator of {} {key}", key_type.name), code, message.as_deref())?;
            Ok(Broker { id: id.0, host: host.to_string(), port })
        })
    }
}

/// A broker that has not yet applied its own election also responds with `NOT_COORDINATOR`.
fn is_failover(error: &Error) -> bool {
    use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    error.is_connection_failure()
        || matches!(error.code(), Some(NotCoordinator | CoordinatorNotAvailable | CoordinatorLoadInProgress))
}

/// Repeats a call to one broker, such as a listing, for about 10 s while its coordinator is unavailable or loading.
pub async fn retry_while_loading<T, F>(mut call: impl FnMut() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    for _ in 1..MAX_ATTEMPTS {
        match call().await {
            Err(Error::Api {
                code: ErrorCode::CoordinatorNotAvailable | ErrorCode::CoordinatorLoadInProgress, ..
            }) => {}
            result => return result,
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
    call().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_loading_coordinator_is_retried() {
        let codes = [ErrorCode::CoordinatorLoadInProgress, ErrorCode::GroupIdNotFound, ErrorCode::None];
        let mut calls = 0;
        let result = retry_while_loading(|| {
            calls += 1;
            std::future::ready(check("group g", codes[calls - 1].code(), None))
        });
        assert_eq!(result.await.unwrap_err().code(), Some(ErrorCode::GroupIdNotFound));
        assert_eq!(calls, 2);
    }
}
