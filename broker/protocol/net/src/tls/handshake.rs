//! Server-side TLS handshakes: timeouts, a concurrency limit, and diagnosis of clients that use another protocol.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use millrace_client::tls::explain;
use millrace_security::Principal;
use thiserror::Error;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::{ListenerTls, ReadAhead};

/// One handshake needs about 20 KiB and 1 ms of CPU time.
const MAX_CONCURRENT: usize = 512;
/// Applies to the first byte and to the handshake.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Applies while other clients wait for a permit, so that stalled handshakes cannot lock them out.
const CONTENDED_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a handshake checks for waiting clients.
const TICK: Duration = Duration::from_millis(250);
/// Content type of a TLS handshake record.
const HANDSHAKE: u8 = 22;

#[derive(Debug, Error)]
pub enum HandshakeError {
    /// The client disconnected before sending anything, as port probes do.
    #[error("the client disconnected before the TLS handshake")]
    Closed,
    #[error("the TLS handshake timed out")]
    TimedOut,
    #[error("{0}")]
    NotTls(&'static str),
    #[error("the TLS handshake failed: {0}")]
    Failed(String),
    /// The certificate is valid but maps to no principal.
    #[error("{0}")]
    NoPrincipal(String),
}

/// Limits concurrent handshakes across all listeners.
#[derive(Debug)]
pub struct Handshakes {
    permits: Semaphore,
    waiting: AtomicUsize,
}

impl Default for Handshakes {
    fn default() -> Self {
        Self { permits: Semaphore::new(MAX_CONCURRENT), waiting: AtomicUsize::new(0) }
    }
}

impl Handshakes {
    /// Performs the handshake and derives the principal from the client certificate.
    ///
    /// # Errors
    /// Any error closes the connection.
    pub async fn accept(
        &self,
        tls: &ListenerTls,
        stream: TcpStream,
    ) -> Result<(TlsStream<ReadAhead<TcpStream>>, Principal), HandshakeError> {
        // A client that sends nothing takes no permit.
        timeout(TIMEOUT, first_byte(&stream)).await.map_err(|_| HandshakeError::TimedOut)??;
        let _permit = self.permit().await?;
        let began = Instant::now();
        let context = tls.context();
        let acceptor = TlsAcceptor::from(Arc::clone(context.server()));
        let mut accepting = acceptor.accept(ReadAhead::new(stream));

        let stream = loop {
            match timeout(TICK, &mut accepting).await {
                Ok(accepted) => break accepted.map_err(|error| HandshakeError::Failed(explain(&error)))?,
                Err(_) if began.elapsed() > self.current_timeout() => return Err(HandshakeError::TimedOut),
                Err(_) => {}
            }
        };

        let certificates = stream.get_ref().1.peer_certificates();
        let principal = context.principal(certificates).map_err(|why| HandshakeError::NoPrincipal(why.to_string()))?;
        Ok((stream, principal))
    }

    async fn permit(&self) -> Result<SemaphorePermit<'_>, HandshakeError> {
        if let Ok(permit) = self.permits.try_acquire() {
            return Ok(permit);
        }
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let permit = timeout(TIMEOUT, self.permits.acquire()).await;
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        // The semaphore is never closed.
        permit.ok().and_then(Result::ok).ok_or(HandshakeError::TimedOut)
    }

    fn current_timeout(&self) -> Duration {
        if self.waiting.load(Ordering::Relaxed) > 0 { CONTENDED_TIMEOUT } else { TIMEOUT }
    }
}

/// Waits for the first byte and checks that it starts a TLS handshake.
async fn first_byte(stream: &TcpStream) -> Result<(), HandshakeError> {
    let mut head = [0; 4];
    let read = stream.peek(&mut head).await.map_err(|_| HandshakeError::Closed)?;
    match &head[..read] {
        [] => Err(HandshakeError::Closed),
        [HANDSHAKE, ..] => Ok(()),
        // A Kafka request starts with its size, and the first request is small.
        [0, ..] => Err(HandshakeError::NotTls(
            "the client uses plaintext on a TLS listener; set security.protocol=SSL or SASL_SSL in the client, or use another listener",
        )),
        _ => Err(HandshakeError::NotTls("the client uses neither TLS nor the Kafka protocol; check its port")),
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_handshake_timeout_shrinks_while_a_client_waits_for_a_permit() {
        let handshakes = Handshakes::default();
        let held = handshakes.permits.acquire_many(MAX_CONCURRENT as u32).await.unwrap();
        assert_eq!(handshakes.current_timeout(), TIMEOUT);
        let mut waiting = std::pin::pin!(handshakes.permit());
        assert!((&mut waiting).now_or_never().is_none());
        assert_eq!(handshakes.current_timeout(), CONTENDED_TIMEOUT);
        drop(held);
        assert!(waiting.await.is_ok());
        assert_eq!(handshakes.current_timeout(), TIMEOUT);
    }
}
