//! The task that owns a connection's stream. It writes requests without waiting for earlier responses, and matches
//! responses to them in order.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use millrace_wire::ClientError;
use millrace_wire::client::{read_frame, within};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};

use crate::config::ClientConfig;
use crate::error::{ConnectError, Error, HandshakeError};
use crate::sasl;
use crate::transport::Stream;

/// Requests that were written and await a response, as Kafka's `max.in.flight.requests.per.connection`.
pub(crate) const MAX_IN_FLIGHT_REQUESTS: usize = 5;
/// Requests that wait to be written. Further callers wait for a free slot.
pub(crate) const MAX_QUEUED_REQUESTS: usize = 64;

/// An encoded request, size field included.
pub(crate) struct Outgoing {
    pub frame: Bytes,
    /// False for Produce with `acks=0`, which completes with an empty frame once it is written.
    pub expects_response: bool,
    pub pending: Pending,
}

pub(crate) struct Pending {
    pub correlation_id: i32,
    /// Counts the request as outstanding.
    pub token: Arc<()>,
    pub reply: oneshot::Sender<Bytes>,
}

impl Pending {
    fn complete(self, frame: Bytes) {
        drop(self.token);
        // The caller may have been cancelled.
        let _ = self.reply.send(frame);
    }
}

pub(crate) struct Pipeline {
    stream: Box<dyn Stream>,
    address: String,
    config: Arc<ClientConfig>,
    reauthenticate_at: Option<Instant>,
}

impl Pipeline {
    /// Authenticates, if the settings ask for SASL.
    pub async fn new(stream: Box<dyn Stream>, address: &str, config: Arc<ClientConfig>) -> Result<Pipeline, Error> {
        let mut pipeline = Pipeline { stream, address: address.to_owned(), config, reauthenticate_at: None };
        pipeline.authenticate().await?;
        Ok(pipeline)
    }

    async fn authenticate(&mut self) -> Result<(), Error> {
        let config = &self.config;
        let Some(credentials) = &config.security.credentials(&self.address).await? else { return Ok(()) };
        let exchange = sasl::authenticate(&mut self.stream, &config.client_id, credentials);
        let cause = match within(config.request_timeout, exchange).await? {
            Ok(interval) => {
                self.reauthenticate_at = interval.map(|interval| Instant::now() + interval);
                return Ok(());
            }
            Err(ConnectError::Io(error)) => return Err(ClientError::Io(error).into()),
            Err(ConnectError::TlsRequired) => HandshakeError::TlsRequired,
            Err(ConnectError::Sasl { code, text }) => HandshakeError::Sasl { code, message: text },
            Err(error) => HandshakeError::Protocol(error.to_string()),
        };

        Err(config.security.mismatch(&self.address, cause))
    }

    /// Serves the queue until it closes or the connection fails.
    pub async fn run(mut self, queue: &mut mpsc::Receiver<Outgoing>) -> Result<(), Error> {
        let timeout = self.config.request_timeout;
        let mut next = queue.recv().await;
        while let Some(first) = next {
            // Re-authentication (KIP-368) needs the stream to itself, and nothing is in flight here.
            if is_due(self.reauthenticate_at) {
                self.authenticate().await?;
            }
            let (reader, writer) = tokio::io::split(&mut self.stream);
            // The reader holds one more request outside the channel.
            let (written, in_flight) = mpsc::channel(MAX_IN_FLIGHT_REQUESTS - 1);
            let writing = write_requests(writer, first, &mut *queue, written, timeout, self.reauthenticate_at);
            (next, ()) = tokio::try_join!(writing, read_responses(reader, in_flight, timeout))?;
        }

        Ok(())
    }
}

fn is_due(deadline: Option<Instant>) -> bool {
    deadline.is_some_and(|deadline| Instant::now() >= deadline)
}

/// Returns the first request that must wait for re-authentication, or `None` once the queue is closed.
async fn write_requests(
    mut writer: impl AsyncWrite + Unpin,
    mut request: Outgoing,
    queue: &mut mpsc::Receiver<Outgoing>,
    in_flight: mpsc::Sender<Pending>,
    timeout: Duration,
    reauthenticate_at: Option<Instant>,
) -> Result<Option<Outgoing>, ClientError> {
    loop {
        let slot = in_flight.reserve().await.map_err(|_| io::Error::from(io::ErrorKind::ConnectionAborted))?;
        let Outgoing { frame, expects_response, pending } = request;
        let write = async {
            writer.write_all(&frame).await?;
            writer.flush().await
        };
        within(timeout, write).await??;
        drop(frame);
        if expects_response {
            slot.send(pending);
        } else {
            pending.complete(Bytes::new());
        }

        match queue.recv().await {
            Some(next) if !is_due(reauthenticate_at) => request = next,
            next => return Ok(next),
        }
    }
}

/// A broker handles one request of a connection at a time, so each timeout starts when the previous response arrives.
async fn read_responses(
    mut reader: impl AsyncRead + Unpin,
    mut in_flight: mpsc::Receiver<Pending>,
    timeout: Duration,
) -> Result<(), ClientError> {
    while let Some(pending) = in_flight.recv().await {
        let frame = within(timeout, read_frame(&mut reader)).await??;
        let expected = pending.correlation_id;
        match frame.first_chunk().copied().map(i32::from_be_bytes) {
            Some(id) if id == expected => pending.complete(frame),
            Some(id) => return Err(ClientError::Protocol(format!("correlation id {id} instead of {expected}"))),
            None => return Err(ClientError::Protocol(format!("a frame of {} bytes", frame.len()))),
        }
    }
    Ok(())
}
