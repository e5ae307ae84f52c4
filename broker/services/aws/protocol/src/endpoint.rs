//! Takes an HTTP request to its handler: selects the operation, admits the request, and charges and audits the call.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::TryStreamExt;
use http::request::Parts;
use http::{HeaderValue, Request, Version};
use http_body::{Body, Frame};
use http_body_util::{BodyExt, StreamBody};
use millrace_frontend::quotas::{ClientQuotas, Quota};
use millrace_http::{Budget, Peer};
use millrace_security::audit::{self, Entry, Event, Outcome};
use millrace_security::sigv4::Authorization;
use millrace_security::{LogRateLimit, Principal};
use parking_lot::Mutex;

use crate::access::Access;
use crate::admission::{Admission, Arrival};
use crate::api::{BoundHandler, Selected, Service};
use crate::call::Call;
use crate::caller::Caller;
use crate::change::Change;
use crate::encoding::{Encoding, SMITHY_PROTOCOL};
use crate::error::Error;
use crate::query_protocol;
use crate::quotas::Charge;
use crate::response::{Response, error_response};
use crate::row::{Kind, Traffic};
use crate::sts;
use crate::upload::Upload;

/// The services behind one or more ports.
pub struct Endpoint {
    services: Vec<Service>,
    sts: Service,
    access: Access,
    admission: Admission,
    /// Apart from the requests' budgets, so that slow readers delay no producer.
    responses: Budget,
    quotas: Option<ClientQuotas>,
    log_limit: LogRateLimit,
}

/// A request whose user is known, unless its operation is unsigned.
struct Authenticated<'a> {
    selected: Selected<'a>,
    principal: Principal,
    body: Bytes,
}

impl Endpoint {
    /// The budgets for requests and responses are fractions of `memory_limit`, in bytes.
    pub fn new(services: Vec<Service>, access: Access, memory_limit: usize) -> Endpoint {
        let admission = Admission::new(memory_limit);
        let responses = Budget::new(memory_limit / 8 * 3);
        Endpoint {
            services,
            sts: sts::service(),
            access,
            admission,
            responses,
            quotas: None,
            log_limit: LogRateLimit::new(),
        }
    }

    #[must_use]
    pub fn with_quotas(self, quotas: impl Into<ClientQuotas>) -> Endpoint {
        Endpoint { quotas: Some(quotas.into()), ..self }
    }

    pub async fn handle(&self, request: Request<impl Body<Data = Bytes> + Send + 'static>, peer: Peer) -> Response {
        let (request, body) = request.into_parts();
        let encoding = Encoding::of(&request.headers);
        let signed_for = Authorization::parse(&request.headers).ok().map(|scope| scope.service);
        let query_service = signed_for.and_then(query_protocol::Service::named);
        let query_service = query_service.filter(|_| query_protocol::is_form(&request.headers));

        let mut response = self.dispatch(request, Upload::new(body), &peer).await.unwrap_or_else(|error| {
            if error.status == 403 && self.log_limit.allows() {
                tracing::info!(target: "millrace::audit", host = %peer.address.ip(), reason = %error, "authentication failed");
            }
            peer.close_unless_authenticated();
            query_service.map_or_else(|| error_response(&error, encoding), |service| service.error_response(&error))
        });

        if encoding == Encoding::RpcCbor {
            response.headers_mut().insert(SMITHY_PROTOCOL, HeaderValue::from_static("rpc-v2-cbor"));
        }
        if let Ok(id) = HeaderValue::try_from(uuid::Uuid::new_v4().to_string()) {
            response.headers_mut().insert("x-amzn-requestid", id);
        }
        response
    }

    async fn dispatch(&self, request: Parts, mut upload: Upload, peer: &Peer) -> Result<Response, Error> {
        let Some(mut arrival) = self.admission.arrive(&request, upload.declared_bytes, peer).await else {
            // HTTP/2 resets only the stream, and has too many of them to wait for their ends.
            if request.version == Version::HTTP_2 {
                upload.abandon()
            } else {
                upload.discard().await
            }
            return Err(Error::out_of_memory(Authorization::parse(&request.headers).map_or("", |scope| scope.service)));
        };

        let key = self.access.key(&request);
        let Authenticated { selected, principal, body } =
            match self.authenticate(&request, &mut upload, &mut arrival, peer).await {
                Ok(authenticated) => authenticated,
                Err(error) => {
                    // Discarding buffers nothing, and a caller without a key could make it last.
                    drop(arrival);
                    upload.discard().await;
                    return Err(error);
                }
            };
        let row = selected.row;
        let Some(handler) = selected.handler else {
            let message = format!("{} is not implemented by Millrace. {}", row.name, row.note);
            return Err(Error::new("UnsupportedOperationException", message.trim_end()));
        };

        let charge = Charge::new(self.quotas.clone(), selected.service, &principal);
        if row.kind != Kind::Unsigned {
            charge.admit(Quota::RequestTime, 0)?;
            charge.admit(Quota::Bytes(row.traffic), if row.traffic == Traffic::Produce { body.len() } else { 0 })?;
        }

        let caller = Caller::new(&principal, peer.pace.clone(), charge.clone());
        let _memory = self.admission.reserve(&selected, &request, &body, &caller.holder).await?;
        drop(arrival);

        let is_audited = audit::is_enabled() && row.traffic == Traffic::None && !row.is_routine && !row.is_read_only();
        let entry = || Entry::new(Event::Change, row.name, peer.address.ip(), Outcome::Unknown).by(&principal);
        let call = Call {
            operation: row.name,
            change: is_audited.then(|| Change::begin(entry())),
            principal,
            location: self.access.location(Authorization::parse(&request.headers).ok().map(|scope| scope.region)),
            encoding: Encoding::of(&request.headers),
            request,
            key,
            row,
            service: selected.service,
            peer: peer.clone(),
            caller: Arc::new(Mutex::new(caller)),
            labels: selected.labels,
            body,
            upload: Mutex::new((row.kind == Kind::Upload).then(|| upload.throttled(charge))),
            authorizer: self.access.authorizer.clone(),
            responses: self.responses.clone(),
            reserved: None,
        };
        run(handler, call).await
    }

    /// Selects the operation, reads the body and checks the signature.
    async fn authenticate(
        &self,
        request: &Parts,
        upload: &mut Upload,
        arrival: &mut Arrival,
        peer: &Peer,
    ) -> Result<Authenticated<'_>, Error> {
        let address = peer.address.ip();
        let selected = self.select(request, Authorization::parse(&request.headers).ok().map(|scope| scope.service));
        let is_signed = !selected.as_ref().is_ok_and(|selected| selected.row.kind == Kind::Unsigned);

        let (service, action) =
            selected.as_ref().map_or(("Unknown", "Unknown"), |selected| (selected.service, selected.row.name));
        let entry =
            |outcome| Entry::new(Event::Authentication, action, address, outcome).on(format!("Service:{service}"));
        let audit_failure = |error: &Error| {
            if error.status == 403 {
                let claimed = || self.access.claimed_principal(request).map(|user| user.to_string());
                audit::record(|| Entry { principal: claimed(), ..entry(Outcome::Failure).because(&error.message) });
            }
        };

        if is_signed {
            self.access.precheck(request, address).inspect_err(audit_failure)?;
        }
        let selected = selected?;
        let verified = self.admission.authenticate(&self.access, &selected, request, upload, arrival).await;
        let (principal, body) = verified.inspect_err(audit_failure)?;

        if is_signed && peer.authenticate(&principal) && principal.as_iam().is_some() {
            audit::record(|| entry(Outcome::Success).by(&principal));
        }
        Ok(Authenticated { selected, principal, body })
    }

    /// Only the signing name distinguishes some REST routes.
    fn select(&self, request: &Parts, signing_name: Option<&str>) -> Result<Selected<'_>, Error> {
        let is_named = |service: &&Service| signing_name.is_none_or(|name| name == service.signing_name);
        // An unsigned request for `/` is not meant for the query protocol.
        let is_meant = |service: &&Service| {
            signing_name.is_some() || query_protocol::Service::named(service.signing_name).is_none()
        };
        let mut services = self.services.iter().chain([&self.sts]).filter(is_named).filter(is_meant);
        services.find_map(|service| service.select(request)).ok_or_else(|| {
            let target = request.headers.get("x-amz-target").map(|target| String::from_utf8_lossy(target.as_bytes()));
            let status = if target.is_some() { 400 } else { 404 };
            let target = target.unwrap_or_else(|| format!("{} {}", request.method, request.uri.path()).into());
            let signed = signing_name.map(|name| format!(", signed for {name:.40},")).unwrap_or_default();
            let mut served: Vec<_> = self.services.iter().map(|service| service.signing_name).collect();
            served.dedup();
            let served = served.join(", ");
            let message = format!("{target:.200}{signed} is not implemented here. This endpoint serves: {served}.");
            Error::new("UnknownOperationException", message).with_status(status)
        })
    }
}

/// Runs the handler, and charges its time and its response.
async fn run(handler: &BoundHandler, call: Call) -> Result<Response, Error> {
    let traffic = call.row.traffic;
    let pace = call.peer.pace.clone();
    let caller = call.caller.clone();
    let change = call.change.clone();

    let mut handling = handler(call);
    let mut busy = Duration::ZERO;
    let timed = poll_fn(|cx| {
        let began = Instant::now();
        let polled = handling.as_mut().poll(cx);
        busy += began.elapsed();
        polled
    });
    let result = timed.await;

    let charge = caller.lock().charge.clone();
    charge.add(Quota::RequestTime, busy.as_secs_f64() * 100.0);
    if let Some(change) = change {
        change.finish(result.as_ref().err());
    }

    let response = result?;
    if traffic != Traffic::Consume {
        return Ok(response);
    }
    if let Some(bytes) = response.size_hint().exact() {
        charge.add(Quota::Bytes(traffic), bytes as f64);
        return Ok(response);
    }
    Ok(response.map(|body| {
        StreamBody::new(charge.throttle(traffic, pace, body.into_data_stream()).map_ok(Frame::data)).boxed_unsync()
    }))
}
