//! Takes an HTTP request to its handler: selects the operation, reads the body and checks the signature.

use std::net::IpAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::request::Parts;
use http::{HeaderValue, Request};
use http_body::Body;
use http_body_util::BodyExt;
use millrace_security::LogRateLimit;
use millrace_security::sigv4::Authorization;
use tokio::time::timeout;

use crate::access::Access;
use crate::api::{Selected, Service};
use crate::call::{Call, Memory, Response, error_response};
use crate::encoding::Encoding;
use crate::error::Error;

/// A smaller body reserves no memory, so that large ones never delay it.
const SMALL_BODY_BYTES: usize = 64 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// A refused request's body is read and discarded for this long. A client that is still sending would otherwise see a
/// connection reset instead of the error.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);

/// The services behind one or more ports.
pub struct Endpoint {
    services: Vec<Service>,
    access: Access,
    memory: Memory,
    log_limit: LogRateLimit,
}

impl Endpoint {
    /// Large requests and responses wait once they take `memory_bytes` in total.
    pub fn new(services: Vec<Service>, access: Access, memory_bytes: usize) -> Endpoint {
        Endpoint { services, access, memory: Memory::new(memory_bytes), log_limit: LogRateLimit::new() }
    }

    pub async fn handle<B: Body<Data = Bytes> + Unpin>(&self, request: Request<B>, peer: IpAddr) -> Response {
        let (request, mut body) = request.into_parts();
        let encoding = Encoding::of(&request.headers);
        let mut response = match self.dispatch(request, &mut body, peer).await {
            Ok(response) => response,
            Err(error) => {
                if error.status == 403 && self.log_limit.allows() {
                    tracing::info!(target: "millrace::audit", host = %peer, reason = %error, "authentication failed");
                }
                let _ = timeout(DISCARD_TIMEOUT, async { while let Some(Ok(_)) = body.frame().await {} }).await;
                error_response(&error, encoding)
            }
        };
        if let Ok(id) = HeaderValue::try_from(uuid::Uuid::new_v4().to_string()) {
            response.headers_mut().insert("x-amzn-requestid", id);
        }
        response
    }

    async fn dispatch<B: Body<Data = Bytes> + Unpin>(
        &self,
        request: Parts,
        body: &mut B,
        peer: IpAddr,
    ) -> Result<Response, Error> {
        self.access.precheck(&request, peer)?;
        let scope = Authorization::parse(&request.headers).ok();
        let location = self.access.location(scope.map(|scope| scope.region));
        let Selected { service, row, handler, labels } = self.select(&request, scope.map(|scope| scope.service))?;
        let declared = body.size_hint().exact().map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        let size = declared.unwrap_or(row.max_body);
        let too_large = || Error::validation(format!("A {} request must not exceed {} bytes.", row.name, row.max_body));
        if size > row.max_body {
            return Err(too_large());
        }
        let reserved = if size > SMALL_BODY_BYTES { self.memory.reserve(size).await } else { None };
        let read = timeout(BODY_TIMEOUT, read(body, declared.unwrap_or(0), row.max_body)).await;
        let incomplete = || Error::new("RequestTimeoutException", "The request body is incomplete.").with_status(408);
        let body = read.ok().flatten().ok_or_else(incomplete)?;
        if body.len() > row.max_body {
            return Err(too_large());
        }
        let principal = self.access.authenticate(&request, &body)?;
        let Some(handler) = handler else {
            let message = format!("{} is not implemented by Millrace. {}", row.name, row.note);
            return Err(Error::new("UnsupportedOperationException", message.trim_end()));
        };
        let (encoding, authorizer) = (Encoding::of(&request.headers), self.access.authorizer.clone());
        let (operation, memory) = (row.name, self.memory.clone());
        handler(Call {
            operation,
            principal,
            location,
            request,
            service,
            peer,
            labels,
            encoding,
            body,
            authorizer,
            memory,
            reserved,
        })
        .await
    }

    /// Only the signing name distinguishes some REST routes.
    fn select(&self, request: &Parts, signing_name: Option<&str>) -> Result<Selected<'_>, Error> {
        let mut services =
            self.services.iter().filter(|service| signing_name.is_none_or(|name| name == service.signing_name));
        services.find_map(|service| service.select(request)).ok_or_else(|| {
            let target = request.headers.get("x-amz-target").map(|target| String::from_utf8_lossy(target.as_bytes()));
            let status = if target.is_some() { 400 } else { 404 };
            let target = target.unwrap_or_else(|| format!("{} {}", request.method, request.uri.path()).into());
            let signed = signing_name.map(|name| format!(", signed for {name:.40},")).unwrap_or_default();
            let served = Vec::from_iter(self.services.iter().map(|service| service.signing_name)).join(", ");
            let message = format!("{target:.200}{signed} is not implemented here. This endpoint serves: {served}.");
            Error::new("UnknownOperationException", message).with_status(status)
        })
    }
}

/// Stops after the first frame that exceeds `limit`. `None` if the client disconnects.
async fn read<B: Body<Data = Bytes> + Unpin>(body: &mut B, capacity: usize, limit: usize) -> Option<Bytes> {
    let mut bytes = BytesMut::with_capacity(capacity);
    while bytes.len() <= limit
        && let Some(frame) = body.frame().await
    {
        bytes.extend_from_slice(&frame.ok()?.into_data().unwrap_or_default());
    }
    Some(bytes.freeze())
}
