//! A follower's connection to a leader, with one Fetch in flight. Each response gets its own buffer, and record batches
//! are slices of it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use millrace_client::ConnectError;
use millrace_client::sasl;
use millrace_client::tls::secure;
use millrace_config::BrokerConfig;
use millrace_metadata::{Image, NodeId};
use millrace_net::tls::{ListenerTls, ReadAhead, TlsListeners};
use millrace_security::sasl::{Credentials, Mechanism};
use millrace_wire::CodecError;
use millrace_wire::follower_fetch::{FollowerFetchRequest, FollowerFetchResponse, LAST_VERSION, take_frame_size};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

/// Larger than any batch plus any configured response limit.
const MAX_RESPONSE_BYTES: usize = i32::MAX as usize;
/// Limit on one buffer reservation, whatever size the response declares.
const MAX_RESERVE_BYTES: usize = 16 << 20;
/// A response up to this size takes one system call instead of three. The rest of a larger one is read without a copy.
const READ_AHEAD_BYTES: usize = 16 << 10;
/// Short, so that an unreachable host costs no more than a refused connection: its partitions have new leaders by then.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Long, because a starting leader does the TLS handshakes of all its clients at once.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// One incarnation of a broker, at its inter-broker endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    pub host: String,
    pub port: u16,
    /// Distinguishes a restarted broker at the same host and port.
    pub broker_epoch: i64,
}

impl Address {
    /// `None` if the broker is not registered or lacks the listener.
    pub fn of(image: &Image, node: NodeId, listener: &str) -> Option<Address> {
        let broker = image.broker(node)?;
        let endpoint = broker.endpoint(listener)?;
        Some(Address { host: endpoint.host.clone(), port: endpoint.port, broker_epoch: broker.epoch })
    }
}

/// Options for connections to leaders (`replica.socket.*`).
#[derive(Debug, Clone)]
pub struct SocketOptions {
    /// Longest silence allowed, on top of the fetch's maximum wait.
    pub timeout: Duration,
    /// In bytes. `None` keeps the OS default.
    pub receive_buffer: Option<usize>,
    /// Set if the inter-broker listener uses TLS.
    pub tls: Option<Arc<ListenerTls>>,
    /// Set if the inter-broker listener uses SASL.
    pub sasl: Option<(Mechanism, Credentials)>,
}

impl SocketOptions {
    pub fn of(config: &BrokerConfig, tls: &TlsListeners) -> SocketOptions {
        SocketOptions {
            timeout: Duration::from_millis(config.replication.socket_timeout_ms.into()),
            receive_buffer: config.replication.receive_buffer,
            tls: tls.get(&config.inter_broker_listener).cloned(),
            sasl: config.sasl.inter_broker.clone(),
        }
    }
}

/// The connection is unusable after any of these errors.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("timed out after {0:?}")]
    Timeout(Duration),
    #[error("{0}")]
    Codec(#[from] CodecError),
    #[error("the response has the wrong correlation id")]
    Correlation,
    #[error("{0}")]
    Handshake(ConnectError),
}

impl From<ConnectError> for ConnectionError {
    fn from(error: ConnectError) -> Self {
        match error {
            ConnectError::Io(error) => ConnectionError::Io(error),
            error => ConnectionError::Handshake(error),
        }
    }
}

type Stream = Either<BufReader<TcpStream>, Box<SecureStream>>;
type SecureStream = TlsStream<ReadAhead<TcpStream>>;

/// Presents this broker's certificate and verifies the leader's.
async fn tls_handshake(tls: &ListenerTls, host: &str, stream: TcpStream) -> Result<SecureStream, ConnectionError> {
    let context = tls.context();
    let config = context.client().ok_or_else(|| {
        let reason = "no CA to verify the leader's certificate; set ssl.truststore.location on this broker";
        ConnectError::Tls(reason.to_owned())
    })?;
    let handshake = tokio::time::timeout(HANDSHAKE_TIMEOUT, secure(config, host, ReadAhead::new(stream))).await;
    Ok(handshake.map_err(|_| ConnectionError::Timeout(HANDSHAKE_TIMEOUT))??)
}

#[derive(Debug)]
pub struct LeaderConnection {
    stream: Stream,
    client_id: String,
    correlation_id: i32,
    timeout: Duration,
    /// The received part of the current response.
    buffer: BytesMut,
    /// Size of the current response, once its prefix is read.
    size: Option<usize>,
    sasl: Option<(Mechanism, Credentials)>,
    reauthenticate_at: Option<Instant>,
}

impl LeaderConnection {
    /// Connects and authenticates.
    ///
    /// # Errors
    /// `Io` or `Timeout`; `Handshake` if TLS or SASL fails.
    pub async fn connect(
        address: &Address,
        client_id: String,
        options: SocketOptions,
    ) -> Result<LeaderConnection, ConnectionError> {
        let connecting = TcpStream::connect((address.host.as_str(), address.port));
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
        let stream = stream.map_err(|_| ConnectionError::Timeout(CONNECT_TIMEOUT))??;
        stream.set_nodelay(true)?;
        if let Some(bytes) = options.receive_buffer {
            SockRef::from(&stream).set_recv_buffer_size(bytes)?;
        }

        let stream = match &options.tls {
            None => Either::Left(BufReader::with_capacity(READ_AHEAD_BYTES, stream)),
            Some(tls) => Either::Right(Box::new(tls_handshake(tls, &address.host, stream).await?)),
        };

        let mut connection = LeaderConnection {
            stream,
            client_id,
            correlation_id: 0,
            timeout: options.timeout,
            buffer: BytesMut::new(),
            size: None,
            sasl: options.sasl,
            reauthenticate_at: None,
        };

        connection.authenticate().await?;
        Ok(connection)
    }

    async fn authenticate(&mut self) -> Result<(), ConnectionError> {
        if let Some(sasl) = &self.sasl {
            let done =
                tokio::time::timeout(self.timeout, sasl::authenticate(&mut self.stream, &self.client_id, sasl)).await;
            let lifetime = done.map_err(|_| ConnectionError::Timeout(self.timeout))??;
            self.reauthenticate_at = lifetime.map(|lifetime| Instant::now() + lifetime);
        }
        Ok(())
    }

    /// Sends a request, after re-authenticating if that is due.
    ///
    /// # Errors
    /// Any error makes the connection unusable.
    pub async fn send(&mut self, request: &FollowerFetchRequest<'_>) -> Result<(), ConnectionError> {
        if self.reauthenticate_at.is_some_and(|at| Instant::now() >= at) {
            self.authenticate().await?;
        }
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let frame = request.encode_frame(LAST_VERSION, self.correlation_id, &self.client_id)?;
        let sending = async {
            self.stream.write_all(&frame).await?;
            self.stream.flush().await
        };
        tokio::time::timeout(self.timeout, sending).await.map_err(|_| ConnectionError::Timeout(self.timeout))??;
        Ok(())
    }

    /// Receives the response to the last request, which the leader may delay by `max_wait`. Cancel safe: a later call
    /// continues with the bytes received so far.
    ///
    /// # Errors
    /// Any error makes the connection unusable.
    pub async fn receive(&mut self, max_wait: Duration) -> Result<FollowerFetchResponse, ConnectionError> {
        let frame = self.read_frame(self.timeout + max_wait).await?;
        let (correlation_id, response) = FollowerFetchResponse::decode_frame(frame)?;
        if correlation_id != self.correlation_id {
            return Err(ConnectionError::Correlation);
        }
        Ok(response)
    }

    /// Whether part of a response has arrived.
    pub fn is_receiving(&self) -> bool {
        self.size.is_some() || !self.buffer.is_empty()
    }

    /// The timeout applies to each read, so that a large response can complete over a slow network.
    async fn read_frame(&mut self, read_timeout: Duration) -> Result<Bytes, ConnectionError> {
        loop {
            if self.size.is_none() {
                self.size = take_frame_size(&mut self.buffer, MAX_RESPONSE_BYTES)?;
            }

            let missing = match self.size {
                None => 4 - self.buffer.len(),
                Some(size) if self.buffer.len() == size => {
                    self.size = None;
                    return Ok(std::mem::take(&mut self.buffer).freeze());
                }
                Some(size) => size - self.buffer.len(),
            };

            self.buffer.reserve(missing.min(MAX_RESERVE_BYTES));
            let mut spare = (&mut self.buffer).limit(missing);
            let reading = tokio::time::timeout(read_timeout, self.stream.read_buf(&mut spare)).await;
            if reading.map_err(|_| ConnectionError::Timeout(read_timeout))?? == 0 {
                return Err(ConnectionError::Io(io::ErrorKind::UnexpectedEof.into()));
            }
        }
    }
}
