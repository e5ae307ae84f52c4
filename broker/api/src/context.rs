//! The input and the result of a handler.

use std::sync::Arc;
use std::time::Duration;

use millrace_core::node::quotas::Charge;
use millrace_core::{Broker, Node};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_net::Conn;
use millrace_security::Subject;
use millrace_wire::RequestHeader;

/// What the connection does when a handler finishes.
#[derive(Debug)]
pub enum Response<T> {
    Send(T),
    /// Sends the response, then closes the connection and logs the reason.
    SendAndClose(T, String),
    /// The client expects no response (Produce with acks=0).
    NoResponse,
    /// Closes the connection and logs the reason.
    Close(String),
}

/// The context of a handler that needs no broker. The controller listener serves its API too (KIP-919).
pub type NodeCx = Cx<dyn Node>;

/// The request context passed to every handler.
#[derive(Debug)]
pub struct Cx<N: ?Sized = Broker> {
    /// The node that serves the request. A [`NodeCx`] may hold a controller, and is read through [`Cx::node`].
    pub broker: Arc<N>,
    pub conn: Arc<Conn>,
    /// The API name, for the audit log.
    pub api: &'static str,
    pub header: RequestHeader,
    /// The quotas that the request counts against.
    pub charge: Option<Arc<Charge>>,
}

impl<N: ?Sized> Clone for Cx<N> {
    fn clone(&self) -> Self {
        let Cx { broker, conn, api, header, charge } = self;
        Cx { broker: broker.clone(), conn: conn.clone(), api, header: header.clone(), charge: charge.clone() }
    }
}

/// The kind of node that a handler's context names.
pub trait ServingNode {
    /// Whether a controller will do.
    const MAY_BE_CONTROLLER: bool;

    /// `None` if the request arrived at another kind of node.
    fn narrow(cx: NodeCx) -> Option<Cx<Self>>;
}

impl ServingNode for dyn Node {
    const MAY_BE_CONTROLLER: bool = true;

    fn narrow(cx: NodeCx) -> Option<NodeCx> {
        Some(cx)
    }
}

impl ServingNode for Broker {
    const MAY_BE_CONTROLLER: bool = false;

    #[inline]
    fn narrow(cx: NodeCx) -> Option<Cx> {
        let Cx { broker, conn, api, header, charge } = cx;
        Some(Cx { broker: broker.into_broker()?, conn, api, header, charge })
    }
}

impl<N: ?Sized> Cx<N> {
    /// The node that serves the request.
    #[inline]
    pub fn node(&self) -> &N {
        &self.broker
    }

    /// The API version of the request and its response.
    pub fn version(&self) -> i16 {
        self.header.api_version
    }

    /// The client's address as Kafka shows it for group members.
    pub fn client_host(&self) -> String {
        format!("/{}", self.conn.peer_addr.ip().to_canonical())
    }

    /// The caller's identity, for the authorizer.
    pub fn subject(&self) -> Subject<'_> {
        Subject { principal: self.conn.principal(), host: self.conn.peer_addr.ip(), api: self.api }
    }
}

impl<N: Node + ?Sized> Cx<N> {
    /// Validates the optional cluster id of a request.
    pub(crate) fn check_cluster_id(&self, given: Option<&str>) -> Result<(), ApiError> {
        let actual = self.node().controller().cluster_id();
        match given.filter(|given| *given != actual) {
            None => Ok(()),
            Some(given) => {
                let text = format!("The given id \"{given}\" doesn't match the cluster id \"{actual}\"");
                Err(ApiError::new(ErrorCode::InconsistentClusterId, text))
            }
        }
    }

    /// The request's timeout, or `request.timeout.ms` if it is not positive.
    pub(crate) fn timeout(&self, timeout_ms: i32) -> Duration {
        let ms = if timeout_ms > 0 { timeout_ms } else { self.node().config().current().request_timeout_ms };
        Duration::from_millis(u64::try_from(ms).unwrap_or_default())
    }
}
