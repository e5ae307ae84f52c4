//! Takes a frame to its handler: parses the header, finds the API's row, checks authentication and ACLs, decodes the
//! body.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use millrace_core::node::quotas::Charge;
use millrace_core::{Broker, Node};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_net::{
    BoundListener, Conn, Dispatched, FrameRule, NetOptions, Outcome, RequestTiming, ResponseMemory, Server, Service,
};
use millrace_security::audit::{self, Entry, Event};
use millrace_security::sasl::Admission;
use millrace_wire::messages::ApiKey;
use millrace_wire::{RequestHeader, WireResponse};
use tokio::io::DuplexStream;

use crate::handlers::describe_cluster;
use crate::table::{self, Access, Load, Quota, Row, Rule, api_versions};
use crate::{Cx, NodeCx, authentication, controller_access};

/// Exposes the API table to the network layer.
#[derive(Debug)]
pub struct Dispatcher(pub Arc<Broker>);

impl Dispatcher {
    /// Starts accepting on all listeners. The generic server is thus compiled in this crate, which is always optimized.
    pub fn serve(self, listeners: Vec<BoundListener>, options: NetOptions) -> Server<Dispatcher> {
        Server::start(listeners, options, Arc::new(self))
    }

    /// [`Server::connect_in_process`], compiled in this crate like [`Dispatcher::serve`].
    #[inline(never)]
    pub fn connect_in_process(server: &Server<Dispatcher>) -> DuplexStream {
        server.connect_in_process()
    }
}

impl Service for Dispatcher {
    #[inline]
    fn answer_memory(&self) -> &ResponseMemory {
        &self.0.fetch.response_memory
    }

    #[inline]
    fn frame_rule(&self, api_key: i16) -> FrameRule {
        frame_rule(table::row(api_key))
    }

    fn admit(&self, ip: IpAddr) -> Result<(), Duration> {
        self.0.count_connection(ip)
    }

    #[inline]
    fn served(&self, conn: &Conn, timing: &RequestTiming) {
        self.0.metrics.requests.record(timing, conn.is_follower());
        self.0.tracer.sample(conn, timing);
    }

    fn dispatch(self: &Arc<Self>, conn: &Arc<Conn>, frame: BytesMut) -> Dispatched {
        let dispatched = dispatch(&self.0, conn, frame);
        if matches!(dispatched, Dispatched::Done(Outcome::Close(_))) {
            self.0.metrics.count_malformed();
        }
        dispatched
    }
}

#[inline]
pub(crate) fn frame_rule(row: Option<&Row>) -> FrameRule {
    match row {
        Some(row) => FrameRule { max_frame: row.load.max_frame, overlaps: row.load.overlaps },
        // Dispatch rejects the request and logs its API key. Until then, only a small frame is read.
        None => FrameRule { max_frame: Load::LIGHT.max_frame, overlaps: false },
    }
}

/// Dispatches one frame, given without its size prefix.
pub fn dispatch(node: &Arc<impl Node>, conn: &Arc<Conn>, mut frame: BytesMut) -> Dispatched {
    if conn.sasl_session().is_some_and(|session| session.lock().takes_raw_token()) {
        let node = node.clone();
        let conn = conn.clone();
        return Dispatched::Running(Box::pin(async move { authentication::raw_token(&*node, &conn, &frame).await }));
    }

    let (header, body_offset) = match RequestHeader::parse(&frame) {
        Ok(parsed) => parsed,
        Err(error) => return close(format!("malformed request header: {error}")),
    };
    let Some(row) = table::row(header.api_key) else {
        return close(format!("API {} is not served", header.api_key));
    };
    if node.is_controller() && !row.on_controller {
        return close(format!("{} is not served on the controller listener; connect to a broker", row.name));
    }

    let allows_unstable = || header.api_version == row.unstable_max() && node.config().current().unstable_api_versions;
    if !row.serves(header.api_version) && !allows_unstable() {
        if header.api_key == api_versions::KEY {
            return Dispatched::Done(api_versions::unsupported_version(header.correlation_id));
        }
        return close(format!("{} version {} is not served", row.name, header.api_version));
    }

    let admission = authentication::admission(conn, header.api_key);
    if let Admission::Closed(reason) = admission {
        return close(format!("{}: {reason}", row.name));
    }

    let rejected = admission == Admission::Refused;
    if row.access == Access::Authenticated && !conn.is_authenticated() && !rejected {
        return close(format!("{} before authentication", row.name));
    }

    let frame_bytes = frame.len();
    // Split off the header so that the handler owns the body and can mutate it.
    let body = frame.split_off(body_offset);
    let mut cx: NodeCx = Cx { broker: node.clone(), conn: conn.clone(), api: row.name, header, charge: None };
    if rejected {
        return match (row.refuse)(&cx, body, ErrorCode::IllegalSaslState) {
            Ok(frame) => Dispatched::Done(Outcome::Last(frame, format!("{} during authentication", row.name))),
            Err(error) => close(format!("{}: {error}", row.name)),
        };
    }

    cx.charge = charge(node, &cx, row.load.quota, frame_bytes);
    if node.is_controller()
        && row.access == Access::Authenticated
        && let Err(error) = controller_access::check(&cx)
    {
        let denial =
            || Entry::new(Event::Denial, row.name, conn.peer_addr.ip(), audit::Outcome::Denied).by(conn.principal());
        audit::record(|| denial().on(format!("Listener:{}", conn.listener)).because(&*error.message));
        return refuse_client(row, &cx, body, &error);
    }

    if let Some(error) = check_cluster_acl(row, &cx) {
        return match (row.refuse)(&cx, body, error) {
            Ok(frame) => Dispatched::Done(Outcome::Send(frame)),
            Err(error) => close(format!("{}: {error}", row.name)),
        };
    }

    match (row.start)(cx, body) {
        Ok(pending) => Dispatched::Running(pending),
        Err(error) => close(format!("{}: {error}", row.name)),
    }
}

/// Finds the quotas that apply to the request. Produce bytes are recorded immediately.
fn charge(node: &Arc<impl Node>, cx: &NodeCx, quota: Quota, bytes: usize) -> Option<Arc<Charge>> {
    // A front end has charged its caller.
    if quota == Quota::Exempt || (cx.claims_front_end() && cx.is_authenticated_node()) {
        return None;
    }
    let charge = Charge::of(node, &cx.conn, cx.header.client_id.as_deref())?;
    if quota == Quota::Produce {
        charge.produced(bytes);
    }
    Some(charge)
}

/// Sends the error and closes the connection. An admin client starts with DescribeCluster, so that response carries the
/// reason.
fn refuse_client(row: &Row, cx: &NodeCx, body: BytesMut, error: &ApiError) -> Dispatched {
    let frame = if row.key == ApiKey::DescribeCluster as i16 {
        describe_cluster::failure(error).encode_frame(row.key, cx.version(), cx.header.correlation_id)
    } else {
        (row.refuse)(cx, body, error.code)
    };
    match frame {
        Ok(frame) => Dispatched::Done(Outcome::Last(frame, error.message.to_string())),
        Err(error) => close(format!("{}: {error}", row.name)),
    }
}

fn close(reason: String) -> Dispatched {
    Dispatched::Done(Outcome::Close(reason))
}

fn check_cluster_acl(row: &Row, cx: &NodeCx) -> Option<ErrorCode> {
    let Rule::Cluster(operation) = row.acls else {
        return None;
    };
    (!cx.allows_cluster(operation)).then_some(ErrorCode::ClusterAuthorizationFailed)
}
