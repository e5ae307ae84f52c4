//! From a frame to a running handler: header, row, gates, decode, handle.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use millrace_core::Broker;
use millrace_core::quotas::Charge;
use millrace_metadata::error::ErrorCode;
use millrace_net::{AnswerMemory, Conn, Dispatched, FrameRule, Outcome, Service, Spent};
use millrace_security::ResourceKind;
use millrace_security::sasl::Admission;
use millrace_wire::RequestHeader;

use crate::table::{self, Access, Load, Quota, Row, Rule, api_versions};
use crate::{Cx, authentication};

/// Serves the API table to the network layer.
#[derive(Debug)]
pub struct Dispatcher(pub Arc<Broker>);

impl Service for Dispatcher {
    #[inline]
    fn answer_memory(&self) -> &AnswerMemory {
        &self.0.answers
    }

    #[inline]
    fn frame_rule(&self, api_key: i16) -> FrameRule {
        match table::row(api_key) {
            Some(row) => FrameRule { max_frame: row.load.max_frame, overlaps: row.load.overlaps },
            // Refused by dispatch, which names the API: nothing large is read.
            None => FrameRule { max_frame: Load::LIGHT.max_frame, overlaps: false },
        }
    }

    fn admit(&self, ip: IpAddr) -> Result<(), Duration> {
        self.0.count_connection(ip)
    }

    #[inline]
    fn served(&self, conn: &Conn, spent: &Spent) {
        self.0.metrics.requests.served(spent, conn.follows());
        self.0.tracer.served(conn, spent);
    }

    fn dispatch(self: &Arc<Self>, conn: &Arc<Conn>, frame: BytesMut) -> Dispatched {
        let dispatched = dispatch(&self.0, conn, frame);
        if matches!(dispatched, Dispatched::Done(Outcome::Close(_))) {
            self.0.metrics.count_malformed();
        }
        dispatched
    }
}

/// Takes one frame (without its size field) to its handler.
pub fn dispatch(broker: &Arc<Broker>, conn: &Arc<Conn>, mut frame: BytesMut) -> Dispatched {
    if conn.login().is_some_and(|session| session.lock().takes_raw_token()) {
        let (broker, conn) = (broker.clone(), conn.clone());
        return Dispatched::Running(Box::pin(async move { authentication::raw_token(&broker, &conn, &frame).await }));
    }
    let (header, body_at) = match RequestHeader::parse(&frame) {
        Ok(parsed) => parsed,
        Err(error) => return close(format!("malformed request header: {error}")),
    };
    let Some(row) = table::row(header.api_key) else {
        return close(format!("API {} is not served", header.api_key));
    };
    if !row.serves(header.api_version) {
        if header.api_key == api_versions::KEY {
            return Dispatched::Done(api_versions::unsupported_version(header.correlation_id));
        }
        return close(format!("{} version {} is not served", row.name, header.api_version));
    }
    let admission = authentication::admission(conn, header.api_key);
    if let Admission::Closed(why) = admission {
        return close(format!("{}: {why}", row.name));
    }
    let refused = admission == Admission::Refused;
    if row.access == Access::Authenticated && !conn.is_authenticated() && !refused {
        return close(format!("{} before authentication", row.name));
    }
    // Nobody pays for what is not done.
    let charge = if refused { None } else { charge(broker, conn, &header, (row.load.quota, frame.len())) };
    // The header is cut off, so that the body's owner can mutate what it holds.
    let body = frame.split_off(body_at);
    let cx = Cx { broker: broker.clone(), conn: conn.clone(), api: row.name, header, charge };
    if refused {
        return match (row.refuse)(&cx, body, ErrorCode::IllegalSaslState) {
            Ok(frame) => Dispatched::Done(Outcome::Last(frame, format!("{} during authentication", row.name))),
            Err(error) => close(format!("{}: {error}", row.name)),
        };
    }
    if let Some(error) = forbidden(row, &cx) {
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

/// What the request is counted against. Its bytes are counted at once.
fn charge(
    broker: &Arc<Broker>,
    conn: &Arc<Conn>,
    header: &RequestHeader,
    (quota, bytes): (Quota, usize),
) -> Option<Arc<Charge>> {
    if quota == Quota::Exempt {
        return None;
    }
    let charge = Charge::of(broker, conn, header.client_id.as_deref())?;
    if quota == Quota::Produce {
        charge.produced(bytes);
    }
    Some(charge)
}

fn close(reason: String) -> Dispatched {
    Dispatched::Done(Outcome::Close(reason))
}

fn forbidden(row: &Row, cx: &Cx) -> Option<ErrorCode> {
    let Rule::Cluster(operation) = row.rule else {
        return None;
    };
    let allowed =
        cx.broker.authorizer.allows(cx.subject(), operation, ResourceKind::Cluster, millrace_security::CLUSTER_NAME);
    (!allowed).then_some(ErrorCode::ClusterAuthorizationFailed)
}
