//! Finds the coordinators of groups and transactions.

use std::time::Duration;

use millrace_metadata::ErrorCode;
use millrace_wire::kp::messages::FindCoordinatorRequest;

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

/// A key type of FindCoordinator.
struct KeyType {
    code: i8,
    name: &'static str,
}

impl Client {
    /// Finds a group's coordinator. The first lookup in a cluster waits while `__consumer_offsets` is created.
    pub async fn coordinator(&self, group: &str) -> Result<Broker, Error> {
        retry_while_loading(|| self.find_coordinator(GROUP, group)).await
    }

    pub async fn transaction_coordinator(&self, id: &str) -> Result<Broker, Error> {
        retry_while_loading(|| self.find_coordinator(TRANSACTION, id)).await
    }

    async fn find_coordinator(&self, key_type: KeyType, key: &str) -> Result<Broker, Error> {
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
    }
}

/// Repeats a call for about 10 s while the coordinator is unavailable or loading.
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
