//! Detects late requests of producers that keep their epoch between transactions. Nothing in such a request names its
//! transaction. But a connection delivers in order, so a request is late only if the client has replaced its connection.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_metadata::ErrorCode;
use tokio::time::Instant;

use crate::transaction::ProducerEpoch;

/// The request came on a connection that its producer may have abandoned, and had no effect. The caller must close the
/// connection, so that a live client retries on a new one.
pub const STALE_CONNECTION: ErrorCode = ErrorCode::NetworkException;

/// The earliest accept time of the connections that each transactional id's producer may use.
#[derive(Default)]
pub struct Connections(BTreeMap<Arc<str>, (ProducerEpoch, Instant)>);

impl Connections {
    pub fn check(&self, id: &str, producer: ProducerEpoch, accepted: Instant) -> Result<(), ErrorCode> {
        let is_stale = self.0.get(id).is_some_and(|(known, earliest)| *known == producer && accepted < *earliest);
        if is_stale { Err(STALE_CONNECTION) } else { Ok(()) }
    }

    pub fn refuse_before(&mut self, id: &str, producer: ProducerEpoch, earliest: Instant) {
        self.0.insert(id.into(), (producer, earliest));
    }

    pub fn remove(&mut self, id: &str) {
        self.0.remove(id);
    }
}
