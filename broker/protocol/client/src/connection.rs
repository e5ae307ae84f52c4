//! One connection to one broker: handshake, version negotiation, and the request and response codec.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use millrace_metadata::ErrorCode;
use millrace_wire::client::{common_version, encode_request, within};
use millrace_wire::header::response_header_version;
use millrace_wire::kp::protocol::{Decodable, Request, StrBytes};
use millrace_wire::messages::older::ApiVersionsRequest;
use millrace_wire::messages::{MetadataRequest, ResponseHeader};
use millrace_wire::{ClientError, decode_response};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;

use crate::config::{ClientConfig, Security};
use crate::error::{ConnectError, Error, HandshakeError, UnreachableCause};
use crate::pipeline::{MAX_QUEUED_REQUESTS, Outgoing, Pending, Pipeline};
use crate::protocol::str_bytes;
use crate::tls;
use crate::transport::Stream;

const HANDSHAKE_RETRY_BACKOFF: Duration = Duration::from_millis(200);
const API_VERSIONS_VERSION: i16 = 3;

/// An authenticated connection. Concurrent requests are pipelined. The first I/O error or timeout closes it and fails
/// every outstanding request.
pub struct Connection {
    queue: mpsc::Sender<Outgoing>,
    task: AbortHandle,
    /// Set before the queue closes.
    failure: Arc<OnceLock<Error>>,
    /// Reference counts of outstanding requests, and of callers that still wait for one.
    requests: Arc<()>,
    callers: Arc<()>,
    next_correlation_id: AtomicI32,
    client_id: StrBytes,
    api_versions: BTreeMap<i16, (i16, i16)>,
    peer_certificate: Option<Vec<u8>>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Connection {
    /// Connects to `host:port`.
    pub fn open<'a>(address: &'a str, config: &'a Arc<ClientConfig>) -> BoxFuture<'a, Result<Connection, Error>> {
        Box::pin(async move {
            match Connection::try_open(address, config).await {
                // A broker that shuts down closes connections just like one with other security settings. A second
                // attempt distinguishes them.
                Err(Error::Handshake { cause, .. }) if !is_wrong_credentials(&cause) => {
                    tokio::time::sleep(HANDSHAKE_RETRY_BACKOFF).await;
                    Connection::try_open(address, config).await
                }
                result => result,
            }
        })
    }

    async fn try_open(address: &str, config: &Arc<ClientConfig>) -> Result<Connection, Error> {
        let security = &config.security;
        let diagnose = |error: Error| diagnose(address, security, error);
        let (stream, peer_certificate) = open_stream(address, config).await?;
        let pipeline = Pipeline::new(stream, address, config.clone()).await.map_err(diagnose)?;
        let mut connection = Connection::spawn(pipeline, &config.client_id, peer_certificate);
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("millrace"))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
        let apis = connection.send_version(API_VERSIONS_VERSION, &request).await.map_err(diagnose)?.api_keys;
        connection.api_versions = apis.iter().map(|api| (api.api_key, (api.min_version, api.max_version))).collect();

        // A SASL listener serves ApiVersions to unauthenticated clients, so only another request reveals it.
        let probe = MetadataRequest::default().with_topics(Some(Vec::new())).with_allow_auto_topic_creation(false);
        if let Err(error) = connection.send(&probe).await {
            let needs_sasl = security.sasl.is_none() && error.request_error().is_some_and(is_disconnect);
            return Err(if needs_sasl { security.mismatch(address, HandshakeError::SaslRequired) } else { error });
        }
        Ok(connection)
    }

    fn spawn(pipeline: Pipeline, client_id: &str, peer_certificate: Option<Vec<u8>>) -> Connection {
        let (queue, mut requests) = mpsc::channel(MAX_QUEUED_REQUESTS);
        let failure = Arc::new(OnceLock::new());
        let slot = failure.clone();
        let task = tokio::spawn(async move {
            if let Err(error) = pipeline.run(&mut requests).await {
                slot.get_or_init(|| error);
            }
        });

        Connection {
            queue,
            task: task.abort_handle(),
            failure,
            requests: Arc::new(()),
            callers: Arc::new(()),
            next_correlation_id: AtomicI32::new(1),
            client_id: str_bytes(client_id),
            api_versions: BTreeMap::new(),
            peer_certificate,
        }
    }

    /// False after a failure, and while a cancelled request is outstanding: its caller probably gave up on a broker
    /// that hangs, and new requests would wait behind it.
    pub fn is_usable(&self) -> bool {
        !self.queue.is_closed() && Arc::strong_count(&self.requests) <= Arc::strong_count(&self.callers)
    }

    /// The broker's lowest and highest version of each API, by API key.
    pub fn api_versions(&self) -> &BTreeMap<i16, (i16, i16)> {
        &self.api_versions
    }

    /// The broker's certificate in DER; `None` without TLS.
    pub fn peer_certificate(&self) -> Option<&[u8]> {
        self.peer_certificate.as_deref()
    }

    /// The highest version of a request that both sides support.
    pub fn version<R: Request>(&self) -> Result<i16, Error> {
        Ok(common_version::<R>(&self.api_versions)?)
    }

    /// Sends a request in the highest common version.
    pub async fn send<R: Request>(&self, request: &R) -> Result<R::Response, Error> {
        self.send_version(self.version::<R>()?, request).await
    }

    pub async fn send_version<R: Request>(&self, version: i16, request: &R) -> Result<R::Response, Error> {
        let body = self.send_for_body(version, request).await?;
        Ok(decode_response::<R>(body, version).map_err(ClientError::Codec)?)
    }

    /// Returns the response undecoded and without its header. Nothing else refers to its buffer.
    pub async fn send_for_body<R: Request>(&self, version: i16, request: &R) -> Result<Bytes, Error> {
        let mut frame = self.round_trip(version, request, true).await?;
        let header = ResponseHeader::decode(&mut frame, response_header_version(R::KEY, version));
        header.map_err(|error| ClientError::Protocol(error.to_string()))?;
        Ok(frame)
    }

    /// Writes a request that has no response.
    pub(crate) async fn send_one_way<R: Request>(&self, version: i16, request: &R) -> Result<(), Error> {
        self.round_trip(version, request, false).await.map(drop)
    }

    async fn round_trip<R: Request>(&self, version: i16, request: &R, expects_response: bool) -> Result<Bytes, Error> {
        let _waiting = self.callers.clone();
        // Reserving first bounds the memory of encoded requests.
        let slot = self.reserve().await?;

        let correlation_id = self.next_correlation_id.fetch_add(1, Ordering::Relaxed);
        let frame = encode_request(request, version, correlation_id, self.client_id.clone())?;
        let (reply, response) = oneshot::channel();
        let pending = Pending { correlation_id, token: self.requests.clone(), reply };
        self.exchange(slot, Outgoing { frame, expects_response, pending }, response).await
    }

    fn reserve(&self) -> BoxFuture<'_, Result<mpsc::Permit<'_, Outgoing>, Error>> {
        Box::pin(async move { self.queue.reserve().await.map_err(|_| self.close_reason()) })
    }

    fn exchange(
        &self,
        slot: mpsc::Permit<'_, Outgoing>,
        request: Outgoing,
        response: oneshot::Receiver<Bytes>,
    ) -> BoxFuture<'_, Result<Bytes, Error>> {
        slot.send(request);

        Box::pin(async move {
            tokio::select! {
                biased;
                Ok(frame) = response => Ok(frame),
                () = self.queue.closed() => Err(self.close_reason()),
            }
        })
    }

    fn close_reason(&self) -> Error {
        match self.failure.get() {
            Some(error) => error.clone(),
            None => ClientError::Io(io::ErrorKind::ConnectionAborted.into()).into(),
        }
    }
}

/// Connects and performs the TLS handshake. Also returns the broker's certificate.
async fn open_stream(address: &str, config: &ClientConfig) -> Result<(Box<dyn Stream>, Option<Vec<u8>>), Error> {
    let failed = |error: ClientError| unreachable(address, UnreachableCause::Transport(Arc::new(error)));
    let stream = within(config.request_timeout, config.connector.connect(address)).await.map_err(failed)?;
    let stream = stream.map_err(|error| failed(error.into()))?;
    let Some(tls) = &config.security.tls else { return Ok((stream, None)) };

    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let cause = match within(config.request_timeout, tls::secure(tls, host, stream)).await.map_err(failed)? {
        Ok(stream) => {
            let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| Some(chain.first()?.to_vec()));
            return Ok((Box::new(stream), certificate));
        }
        Err(ConnectError::Tls(message)) => HandshakeError::Tls(message),
        Err(_) => HandshakeError::ClosedDuringTls,
    };

    Err(config.security.mismatch(address, cause))
}

/// Infers the mismatch from the failure of a connection's first request.
fn diagnose(address: &str, security: &Security, error: Error) -> Error {
    let cause = match error.request_error() {
        Some(ClientError::SpeaksTls) => HandshakeError::TlsRequired,
        Some(error) if is_disconnect(error) && security.tls.is_none() => HandshakeError::TlsRequired,
        Some(error) if is_disconnect(error) => HandshakeError::ClosedAfterTls,
        Some(ClientError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
            HandshakeError::TlsAlert(tls::explain(error))
        }
        Some(ClientError::Protocol(_)) => return unreachable(address, UnreachableCause::NotKafka),
        _ => return error,
    };
    security.mismatch(address, cause)
}

fn unreachable(address: &str, cause: UnreachableCause) -> Error {
    Error::Unreachable { servers: address.to_owned(), broker_id: None, cause }
}

fn is_disconnect(error: &ClientError) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error, ClientError::Io(error)
        if matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe | ConnectionAborted))
}

fn is_wrong_credentials(cause: &HandshakeError) -> bool {
    matches!(cause, HandshakeError::Sasl { code, .. } if *code == ErrorCode::SaslAuthenticationFailed.code())
}
