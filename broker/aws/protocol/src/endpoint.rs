//! Takes an HTTP request to its handler: selects the operation, reads the body and checks the signature.

use std::net::IpAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::header::EXPECT;
use http::request::Parts;
use http::{HeaderValue, Request};
use http_body::Body;
use millrace_security::sigv4::Authorization;
use millrace_security::{LogRateLimit, Principal};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout_at};

use crate::access::Access;
use crate::api::{Kind, Row, Selected, Service};
use crate::call::{Call, Memory, Response, error_response};
use crate::encoding::Encoding;
use crate::error::Error;
use crate::upload::{Upload, incomplete};

/// A smaller body reserves no memory, so that large ones never delay it.
const SMALL_BODY_BYTES: usize = 64 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// An authenticated request.
struct Admitted {
    principal: Principal,
    /// Empty for an upload.
    body: Bytes,
    reserved: Option<OwnedSemaphorePermit>,
}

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

    pub async fn handle(&self, request: Request<impl Body<Data = Bytes> + Send + 'static>, peer: IpAddr) -> Response {
        let (request, body) = request.into_parts();
        let encoding = Encoding::of(&request.headers);
        let mut response = self.dispatch(request, Upload::new(body), peer).await.unwrap_or_else(|error| {
            if error.status == 403 && self.log_limit.allows() {
                tracing::info!(target: "millrace::audit", host = %peer, reason = %error, "authentication failed");
            }
            error_response(&error, encoding)
        });
        if let Ok(id) = HeaderValue::try_from(uuid::Uuid::new_v4().to_string()) {
            response.headers_mut().insert("x-amzn-requestid", id);
        }
        response
    }

    async fn dispatch(&self, request: Parts, mut upload: Upload, peer: IpAddr) -> Result<Response, Error> {
        let (selected, Admitted { principal, body, reserved }) = match self.admit(&request, &mut upload, peer).await {
            Ok(admitted) => admitted,
            Err(error) => {
                upload.discard().await;
                return Err(error);
            }
        };
        let Selected { service, row, handler, labels } = selected;
        let Some(handler) = handler else {
            let message = format!("{} is not implemented by Millrace. {}", row.name, row.note);
            return Err(Error::new("UnsupportedOperationException", message.trim_end()));
        };
        let location = self.access.location(Authorization::parse(&request.headers).ok().map(|scope| scope.region));
        let (encoding, authorizer) = (Encoding::of(&request.headers), self.access.authorizer.clone());
        let (operation, memory) = (row.name, self.memory.clone());
        let upload = Mutex::new((row.kind == Kind::Upload).then_some(upload));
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
            upload,
            authorizer,
            memory,
            reserved,
        })
        .await
    }

    /// Selects the operation and authenticates the request.
    async fn admit(
        &self,
        request: &Parts,
        upload: &mut Upload,
        peer: IpAddr,
    ) -> Result<(Selected<'_>, Admitted), Error> {
        let selected = self.select(request, Authorization::parse(&request.headers).ok().map(|scope| scope.service));
        if !selected.as_ref().is_ok_and(|selected| selected.row.kind == Kind::Unsigned) {
            self.access.precheck(request, peer)?;
        }
        let selected = selected?;
        if selected.row.kind == Kind::Upload {
            let principal = self.access.authenticate_upload(request)?;
            if request.headers.contains_key(EXPECT) {
                upload.send_continue().await;
            }
            return Ok((selected, Admitted { principal, body: Bytes::new(), reserved: None }));
        }
        let (body, reserved) = self.read(upload, selected.row).await?;
        let principal = match selected.row.kind {
            Kind::Unsigned => Principal::anonymous(),
            Kind::Buffered | Kind::Upload => self.access.authenticate(request, &body)?,
        };
        Ok((selected, Admitted { principal, body, reserved }))
    }

    /// Reads a whole body within the operation's limit.
    async fn read(&self, upload: &mut Upload, row: Row) -> Result<(Bytes, Option<OwnedSemaphorePermit>), Error> {
        let size = upload.declared_bytes.unwrap_or(row.max_body);
        let too_large = || Error::validation(format!("A {} request must not exceed {} bytes.", row.name, row.max_body));
        if size > row.max_body {
            return Err(too_large());
        }
        let reserved = if size > SMALL_BODY_BYTES { self.memory.reserve(size).await } else { None };
        let (mut body, deadline) =
            (BytesMut::with_capacity(upload.declared_bytes.unwrap_or(0)), Instant::now() + BODY_TIMEOUT);
        while let Some(bytes) = timeout_at(deadline, upload.next()).await.map_err(|_| incomplete())?? {
            if body.len() + bytes.len() > row.max_body {
                return Err(too_large());
            }
            body.extend_from_slice(&bytes);
        }
        Ok((body.freeze(), reserved))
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
