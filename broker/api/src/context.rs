//! The input and the result of a handler.

use std::sync::Arc;
use std::time::Duration;

use millrace_core::Broker;
use millrace_core::quotas::Charge;
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_net::Conn;
use millrace_security::Subject;
use millrace_wire::RequestHeader;

/// What becomes of a request.
#[derive(Debug)]
pub enum Answer<T> {
    /// Answer with this.
    Send(T),
    /// Answer with this and close the connection; the reason goes to the log.
    Last(T, String),
    /// No answer is expected (Produce with acks=0).
    Silent,
    /// Close the connection; the reason goes to the log.
    Close(String),
}

/// What a handler may touch.
#[derive(Debug, Clone)]
pub struct Cx {
    /// The broker's parts.
    pub broker: Arc<Broker>,
    /// The connection that asked.
    pub conn: Arc<Conn>,
    /// Name of the API, for the audit log.
    pub api: &'static str,
    /// The request's header.
    pub header: RequestHeader,
    /// Quotas that the request is counted against.
    pub charge: Option<Arc<Charge>>,
}

impl Cx {
    /// Version of the request, and so of its answer.
    pub fn version(&self) -> i16 {
        self.header.api_version
    }

    /// Who asks, for the authorizer.
    pub fn subject(&self) -> Subject<'_> {
        Subject { principal: self.conn.principal(), host: self.conn.peer_addr.ip(), api: self.api }
    }

    /// Kafka lets a request name the cluster that it is meant for.
    pub(crate) fn check_cluster_id(&self, wanted: Option<&str>) -> Result<(), ApiError> {
        let own = &self.broker.cluster_id;
        match wanted.filter(|wanted| wanted != own) {
            None => Ok(()),
            Some(wanted) => {
                let text = format!("The given id \"{wanted}\" doesn't match the cluster id \"{own}\"");
                Err(ApiError::new(ErrorCode::InconsistentClusterId, text))
            }
        }
    }

    /// How long a client waits; `request.timeout.ms` if it does not say.
    pub(crate) fn limit(&self, timeout_ms: i32) -> Duration {
        let ms = if timeout_ms > 0 { timeout_ms } else { self.broker.config.current().request_timeout_ms };
        Duration::from_millis(u64::try_from(ms).unwrap_or_default())
    }
}
