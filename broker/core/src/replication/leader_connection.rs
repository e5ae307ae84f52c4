//! A follower's connection to a leader: one Fetch at a time, answers read into a buffer of their own, from which the
//! record batches are cut.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use millrace_config::BrokerConfig;
use millrace_connect::{ConnectError, log_in, secure};
use millrace_metadata::{Image, NodeId};
use millrace_net::tls::{Ahead, ListenerTls, TlsListeners};
use millrace_security::sasl::{Credentials, Mechanism};
use millrace_wire::CodecError;
use millrace_wire::follow::{FollowerFetch, FollowerFetched, LAST_VERSION, take_frame_size};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

/// Longest answer accepted, in bytes: more than any batch and any response limit together.
const MAX_ANSWER_BYTES: usize = i32::MAX as usize;
/// Bytes that are reserved at once for an answer, however long it announces itself.
const READ_AHEAD_BYTES: usize = 16 << 20;
/// Longest wait for a connection to come about. A host that does not answer at all costs as much as one that refuses
/// when its partitions are led elsewhere by then.
const CONNECT_TIME: Duration = Duration::from_secs(2);
/// Longest wait for the TLS handshake: a leader that starts has those of all its clients at the same time.
const HANDSHAKE_TIME: Duration = Duration::from_secs(10);

/// Where a leader is, and how to talk to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    pub host: String,
    pub port: u16,
    /// Of the broker's registration: after a restart another process is at the same place.
    pub broker_epoch: i64,
}

impl Address {
    /// That of a broker on the listener between brokers, if it has one.
    pub fn of(image: &Image, node: NodeId, listener: &str) -> Option<Address> {
        let broker = image.broker(node)?;
        let endpoint = broker.endpoint(listener)?;
        Some(Address { host: endpoint.host.clone(), port: endpoint.port, broker_epoch: broker.epoch })
    }
}

/// How connections to leaders are made (`replica.socket.*`).
#[derive(Debug, Clone)]
pub struct SocketOptions {
    /// Longest silence beyond the time that the leader may hold a fetch.
    pub timeout: Duration,
    /// Bytes; `None` leaves it to the system.
    pub receive_buffer: Option<usize>,
    /// The listener's certificates, if it uses TLS.
    pub tls: Option<Arc<ListenerTls>>,
    /// Who this broker is to the leader, where the listener asks.
    pub login: Option<(Mechanism, Credentials)>,
}

impl SocketOptions {
    /// As this broker's settings have it.
    pub fn of(config: &BrokerConfig, tls: &TlsListeners) -> SocketOptions {
        SocketOptions {
            timeout: Duration::from_millis(config.replication.socket_timeout_ms.into()),
            receive_buffer: config.replication.receive_buffer,
            tls: tls.get(&config.inter_broker_listener).cloned(),
            login: config.sasl.between_brokers.clone(),
        }
    }
}

/// Why a fetch had no answer. The connection is of no use any more.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("no answer within {0:?}")]
    Timeout(Duration),
    #[error("{0}")]
    Codec(#[from] CodecError),
    #[error("the answer is one to another request")]
    Correlation,
    #[error("{0}")]
    Refused(ConnectError),
}

impl From<ConnectError> for LinkError {
    fn from(error: ConnectError) -> Self {
        match error {
            ConnectError::Io(error) => LinkError::Io(error),
            error => LinkError::Refused(error),
        }
    }
}

type Stream = Either<TcpStream, Box<SecureStream>>;
type SecureStream = TlsStream<Ahead<TcpStream>>;

/// Shows this broker's certificate to the leader and checks that of the leader.
async fn secured(tls: &ListenerTls, host: &str, stream: TcpStream) -> Result<SecureStream, LinkError> {
    let context = tls.context();
    let config = context.client().ok_or_else(|| {
        let why = "there is nothing to check its certificate against; set ssl.truststore.location on this broker";
        ConnectError::Tls(why.to_owned())
    })?;
    let secured = tokio::time::timeout(HANDSHAKE_TIME, secure(config, host, Ahead::new(stream))).await;
    Ok(secured.map_err(|_| LinkError::Timeout(HANDSHAKE_TIME))??)
}

/// A connection to one leader.
#[derive(Debug)]
pub struct FetchLink {
    stream: Stream,
    client_id: String,
    correlation_id: i32,
    timeout: Duration,
    /// What has arrived of the answer under way.
    arrived: BytesMut,
    /// Its size, as soon as it is known.
    size: Option<usize>,
    login: Option<(Mechanism, Credentials)>,
    /// When to log in again.
    renew_at: Option<Instant>,
}

impl FetchLink {
    /// Connects to `address`; leaders see `client_id` in their requests.
    ///
    /// # Errors
    /// `Io` and `Timeout`; `Refused` if the leader does not take this broker for who it is.
    pub async fn connect(address: &Address, client_id: String, options: SocketOptions) -> Result<FetchLink, LinkError> {
        let connecting = TcpStream::connect((address.host.as_str(), address.port));
        let stream = tokio::time::timeout(CONNECT_TIME, connecting).await;
        let stream = stream.map_err(|_| LinkError::Timeout(CONNECT_TIME))??;
        stream.set_nodelay(true)?;
        if let Some(bytes) = options.receive_buffer {
            SockRef::from(&stream).set_recv_buffer_size(bytes)?;
        }
        let stream = match &options.tls {
            None => Either::Left(stream),
            Some(tls) => Either::Right(Box::new(secured(tls, &address.host, stream).await?)),
        };
        let mut link = FetchLink {
            stream,
            client_id,
            correlation_id: 0,
            timeout: options.timeout,
            arrived: BytesMut::new(),
            size: None,
            login: options.login,
            renew_at: None,
        };
        link.log_in().await?;
        Ok(link)
    }

    async fn log_in(&mut self) -> Result<(), LinkError> {
        if let Some(login) = &self.login {
            let done = tokio::time::timeout(self.timeout, log_in(&mut self.stream, &self.client_id, login)).await;
            let lifetime = done.map_err(|_| LinkError::Timeout(self.timeout))??;
            self.renew_at = lifetime.map(|lifetime| Instant::now() + lifetime);
        }
        Ok(())
    }

    /// Sends a request.
    ///
    /// # Errors
    /// After one the connection cannot be used.
    pub async fn send(&mut self, request: &FollowerFetch<'_>) -> Result<(), LinkError> {
        if self.renew_at.is_some_and(|at| Instant::now() >= at) {
            self.log_in().await?;
        }
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let frame = request.encode_frame(LAST_VERSION, self.correlation_id, &self.client_id)?;
        let sending = async {
            self.stream.write_all(&frame).await?;
            self.stream.flush().await
        };
        tokio::time::timeout(self.timeout, sending).await.map_err(|_| LinkError::Timeout(self.timeout))??;
        Ok(())
    }

    /// The answer to the request that was sent last, which the leader may hold for `max_wait`. May be dropped and
    /// called again: what has arrived is kept.
    ///
    /// # Errors
    /// After one the connection cannot be used.
    pub async fn receive(&mut self, max_wait: Duration) -> Result<FollowerFetched, LinkError> {
        let frame = self.frame(self.timeout + max_wait).await?;
        let (correlation_id, answer) = FollowerFetched::decode_frame(frame)?;
        if correlation_id != self.correlation_id {
            return Err(LinkError::Correlation);
        }
        Ok(answer)
    }

    /// Whether the leader has begun to answer.
    pub fn is_answering(&self) -> bool {
        self.size.is_some() || !self.arrived.is_empty()
    }

    /// Waits for `patience` each time, so that a long answer over a slow way arrives.
    async fn frame(&mut self, patience: Duration) -> Result<Bytes, LinkError> {
        loop {
            if self.size.is_none() {
                self.size = take_frame_size(&mut self.arrived, MAX_ANSWER_BYTES)?;
            }
            let wanted = match self.size {
                None => 4 - self.arrived.len(),
                Some(size) if self.arrived.len() == size => {
                    self.size = None;
                    return Ok(std::mem::take(&mut self.arrived).freeze());
                }
                Some(size) => size - self.arrived.len(),
            };
            self.arrived.reserve(wanted.min(READ_AHEAD_BYTES));
            let mut room = (&mut self.arrived).limit(wanted);
            let reading = tokio::time::timeout(patience, self.stream.read_buf(&mut room)).await;
            if reading.map_err(|_| LinkError::Timeout(patience))?? == 0 {
                return Err(LinkError::Io(io::ErrorKind::UnexpectedEof.into()));
            }
        }
    }
}
