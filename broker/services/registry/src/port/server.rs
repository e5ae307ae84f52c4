//! Reads a request within its limits, and writes the response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{CONTENT_TYPE, ORIGIN, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body::Body;
use http_body_util::{BodyExt, Full};
use millrace_frontend::quotas::ClientQuotas;
use millrace_http::{AddressLimit, Budget, Handler, Holder, Options, Peer, TlsSource, response_body};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::authentication::{Authentication, Authenticator};
use crate::error::{Code, RegistryError, Result};
use crate::registry::{Call, Registry};
use crate::rights::Caller;

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const MAX_CONNECTIONS: usize = 4096;
/// Holds the largest schema with its escapes.
const MAX_BODY_BYTES: usize = 4 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// A client that is still sending would see a connection reset in place of a refusal.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);
/// For the bodies of all requests, and for all responses above [`SMALL_RESPONSE_BYTES`].
const REQUEST_MEMORY_BYTES: usize = 32 << 20;
const RESPONSE_MEMORY_BYTES: usize = 96 << 20;
const SMALL_RESPONSE_BYTES: usize = 16 << 10;

pub struct Port {
    registry: Arc<Registry>,
    authenticator: Authenticator,
    quotas: ClientQuotas,
    requests: Budget,
    responses: Budget,
    /// By HTTP status.
    counts: Mutex<BTreeMap<u16, u64>>,
}

impl Port {
    pub fn new(registry: Arc<Registry>, authentication: Authentication, quotas: impl Into<ClientQuotas>) -> Arc<Port> {
        Arc::new(Port {
            registry,
            authenticator: Authenticator::new(authentication),
            quotas: quotas.into(),
            requests: Budget::new(REQUEST_MEMORY_BYTES),
            responses: Budget::new(RESPONSE_MEMORY_BYTES),
            counts: Mutex::default(),
        })
    }

    pub fn registry(&self) -> &Arc<Registry> {
        &self.registry
    }

    /// The responses since the start, by HTTP status.
    pub fn response_counts(&self) -> BTreeMap<u16, u64> {
        self.counts.lock().clone()
    }

    /// Serves until `stop` is cancelled, and then completes the requests in flight.
    pub fn serve(
        self: Arc<Self>,
        listener: TcpListener,
        tls: Option<TlsSource>,
        limit: AddressLimit,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        let handler: Handler = Arc::new(move |request, peer| {
            let port = self.clone();
            Box::pin(async move { port.handle(request, peer).await.map(response_body) })
        });

        let options = Options { tls, http2: false, max_connections: MAX_CONNECTIONS, max_per_address: limit };
        millrace_http::serve(listener, handler, options, stop)
    }

    async fn handle(&self, request: Request<impl Body<Data = Bytes> + Unpin>, peer: Peer) -> Response<Full<Bytes>> {
        let (request, mut body) = request.into_parts();
        let (status, bytes) = match self.run(request, &mut body, &peer).await {
            Ok(bytes) if bytes.is_empty() => (StatusCode::NO_CONTENT, bytes),
            Ok(bytes) => (StatusCode::OK, bytes),
            Err(error) => {
                let _ = timeout(DISCARD_TIMEOUT, async { while let Some(Ok(_)) = body.frame().await {} }).await;
                let status = StatusCode::from_u16(error.code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
                (status, serde_json::to_vec(&error).unwrap_or_default().into())
            }
        };
        *self.counts.lock().entry(status.as_u16()).or_default() += 1;

        let mut response = Response::new(Full::new(bytes));
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        if status == StatusCode::UNAUTHORIZED {
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"millrace\""));
            peer.close_unless_authenticated();
        }
        response
    }

    async fn run(&self, request: Parts, body: &mut (impl Body<Data = Bytes> + Unpin), peer: &Peer) -> Result<Bytes> {
        // A page in a browser could otherwise use the access of whoever has opened it.
        if request.headers.contains_key(ORIGIN) {
            return Err(RegistryError::new(
                Code::DENIED,
                "Web pages may not call the schema registry; use the console.",
            ));
        }

        let principal = self.authenticator.authenticate(&request, peer).await?;
        peer.authenticate(&principal);
        let holder = Holder { caller: peer.account(), pace: peer.pace.clone() };
        let body = if body.is_end_stream() { Bytes::new() } else { self.read(&request, body, &holder).await? };
        self.quotas
            .admit_request(&principal, body.len())
            .map_err(|it| RegistryError::new(Code::THROTTLED, it.to_string()))?;

        let target = request.uri.path_and_query().map_or("/", |target| target.as_str()).to_owned();
        let is_read = request.method.is_safe();
        let caller = Caller { principal: principal.clone(), address: peer.address.ip() };
        let response = self.registry.call(caller, Call { method: request.method, target, body }).await?;
        self.quotas.charge_response(&principal, response.len());

        // The response of a change is about as large as its request, and must not be refused.
        if response.len() <= SMALL_RESPONSE_BYTES || !is_read {
            return Ok(response.into());
        }
        Ok(self.responses.reserve_or_evict(&holder, response.len()).map_err(|_| out_of_memory())?.attach(response))
    }

    async fn read(
        &self,
        request: &Parts,
        body: &mut (impl Body<Data = Bytes> + Unpin),
        holder: &Holder,
    ) -> Result<Bytes> {
        let media_type = request.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        if media_type
            .is_some_and(|it| !it.to_ascii_lowercase().contains("json") && !it.starts_with("application/octet-stream"))
        {
            return Err(RegistryError::new(
                Code::WRONG_CONTENT_TYPE,
                format!("Send the header Content-Type: {MEDIA_TYPE}."),
            ));
        }

        let too_large =
            || RegistryError::new(Code::BODY_TOO_LARGE, format!("The body exceeds {MAX_BODY_BYTES} bytes."));
        let declared = body.size_hint().exact().unwrap_or(MAX_BODY_BYTES as u64);
        let declared = usize::try_from(declared).ok().filter(|bytes| *bytes <= MAX_BODY_BYTES).ok_or_else(too_large)?;
        let memory = self.requests.reserve(holder, declared).await.map_err(|_| out_of_memory())?;

        let incomplete =
            || RegistryError::new(Code::BAD_REQUEST, format!("The body did not arrive within {BODY_TIMEOUT:?}."));
        let mut bytes = Vec::new();
        let receive = async {
            holder.pace.advance(0);
            while let Some(frame) = body.frame().await.map(|frame| frame.map_err(|_| incomplete())) {
                let data = frame?.into_data().unwrap_or_default();
                holder.pace.advance(data.len());
                if bytes.len() + data.len() > MAX_BODY_BYTES {
                    return Err(too_large());
                }
                bytes.extend_from_slice(&data);
            }
            Ok(())
        };

        timeout(BODY_TIMEOUT, receive).await.map_err(|_| incomplete())??;
        holder.pace.pause();
        Ok(memory.attach(bytes))
    }
}

fn out_of_memory() -> RegistryError {
    RegistryError::new(Code::THROTTLED, "Other requests use the schema registry's memory; retry.")
}
