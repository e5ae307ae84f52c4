//! TLS handshakes of clients that connect: how long one may take, how many there may be, and what those probably wanted
//! that send something else.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use millrace_connect::explain;
use millrace_security::Principal;
use thiserror::Error;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::{Ahead, ListenerTls};

/// Handshakes under way at a time. One takes some 20 KiB and a millisecond of computing.
const MOST: usize = 512;
/// Longest time for a handshake, and for its first byte.
const PATIENCE: Duration = Duration::from_secs(10);
/// The same while others wait for a place: who never finishes must not keep them out.
const PATIENCE_UNDER_PRESSURE: Duration = Duration::from_secs(1);
/// How often a handshake looks whether others wait.
const TICK: Duration = Duration::from_millis(250);
/// How a TLS record begins that holds a handshake.
const HANDSHAKE: u8 = 22;

/// Why there is no TLS on a connection.
#[derive(Debug, Error)]
pub enum HandshakeError {
    /// The client left before it sent anything: something looked whether the port is open.
    #[error("the client closed the connection at once")]
    Gone,
    /// It did not finish.
    #[error("the TLS handshake took too long")]
    Late,
    /// It does not speak TLS.
    #[error("{0}")]
    NotTls(&'static str),
    /// It does, and it came to nothing.
    #[error("the TLS handshake failed: {0}")]
    Failed(String),
    /// Its certificate is good and stands for nobody.
    #[error("{0}")]
    NoPrincipal(String),
}

/// Places for handshakes, shared by all listeners.
#[derive(Debug)]
pub struct Handshakes {
    places: Semaphore,
    waiting: AtomicUsize,
}

impl Default for Handshakes {
    fn default() -> Self {
        Self { places: Semaphore::new(MOST), waiting: AtomicUsize::new(0) }
    }
}

impl Handshakes {
    /// Makes the connection secure, and tells who the client is by its certificate.
    ///
    /// # Errors
    /// After one the connection is closed.
    pub async fn shake(
        &self,
        tls: &ListenerTls,
        stream: TcpStream,
    ) -> Result<(TlsStream<Ahead<TcpStream>>, Principal), HandshakeError> {
        // Who sends nothing takes no place.
        timeout(PATIENCE, first_byte(&stream)).await.map_err(|_| HandshakeError::Late)??;
        let _place = self.place().await?;
        let began = Instant::now();
        let context = tls.context();
        let acceptor = TlsAcceptor::from(Arc::clone(context.server()));
        let mut accepting = acceptor.accept(Ahead::new(stream));
        let stream = loop {
            match timeout(TICK, &mut accepting).await {
                Ok(accepted) => break accepted.map_err(|error| HandshakeError::Failed(explain(&error)))?,
                Err(_) if began.elapsed() > self.patience() => return Err(HandshakeError::Late),
                Err(_) => {}
            }
        };
        let certificates = stream.get_ref().1.peer_certificates();
        let principal = context.principal(certificates).map_err(|why| HandshakeError::NoPrincipal(why.to_string()))?;
        Ok((stream, principal))
    }

    async fn place(&self) -> Result<SemaphorePermit<'_>, HandshakeError> {
        if let Ok(place) = self.places.try_acquire() {
            return Ok(place);
        }
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let place = timeout(PATIENCE, self.places.acquire()).await;
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        // The semaphore is never closed.
        place.ok().and_then(Result::ok).ok_or(HandshakeError::Late)
    }

    fn patience(&self) -> Duration {
        if self.waiting.load(Ordering::Relaxed) > 0 { PATIENCE_UNDER_PRESSURE } else { PATIENCE }
    }
}

/// Waits for the client to begin, and sees whether it is TLS.
async fn first_byte(stream: &TcpStream) -> Result<(), HandshakeError> {
    let mut head = [0; 4];
    let read = stream.peek(&mut head).await.map_err(|_| HandshakeError::Gone)?;
    match &head[..read] {
        [] => Err(HandshakeError::Gone),
        [HANDSHAKE, ..] => Ok(()),
        // A Kafka request begins with its length, and the first one is short.
        [0, ..] => Err(HandshakeError::NotTls(
            "the client speaks Kafka without TLS on a listener with TLS; set security.protocol=SSL in the client, or let it use another listener",
        )),
        _ => {
            Err(HandshakeError::NotTls("the client speaks neither TLS nor Kafka; correct the port that it connects to"))
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_handshake_timeout_shrinks_while_a_client_waits_for_a_permit() {
        let handshakes = Handshakes::default();
        let held = handshakes.places.acquire_many(MOST as u32).await.unwrap();
        assert_eq!(handshakes.patience(), PATIENCE);
        let mut waiting = std::pin::pin!(handshakes.place());
        assert!((&mut waiting).now_or_never().is_none());
        assert_eq!(handshakes.patience(), PATIENCE_UNDER_PRESSURE);
        drop(held);
        assert!(waiting.await.is_ok());
        assert_eq!(handshakes.patience(), PATIENCE);
    }
}
