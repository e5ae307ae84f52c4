//! Serves HTTP and HTTPS on one port, so that a certificate for the console breaks no health check or scrape.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::future::BoxFuture;
use millrace_client::transport::Stream;
use millrace_net::tls::ListenerTls;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio_rustls::TlsAcceptor;

/// The first byte of a TLS connection. No HTTP method starts with it.
const HANDSHAKE_RECORD: u8 = 0x16;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Set once a connection has completed a TLS handshake.
pub type TlsMark = Arc<OnceLock<()>>;

/// Detects TLS on the first read, so that a slow client does not delay `accept`.
pub struct MaybeTls {
    state: State,
    pub mark: TlsMark,
}

enum State {
    Detecting(BoxFuture<'static, io::Result<Box<dyn Stream>>>),
    Open(Box<dyn Stream>),
    Failed,
}

impl MaybeTls {
    pub fn new(stream: impl Stream + 'static, tls: Option<Arc<ListenerTls>>) -> MaybeTls {
        let mark = TlsMark::default();
        let state = match tls {
            Some(tls) => State::Detecting(Box::pin(detect(stream, tls, mark.clone()))),
            None => State::Open(Box::new(stream)),
        };
        MaybeTls { state, mark }
    }

    fn poll_open(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut Box<dyn Stream>>>> {
        if let State::Detecting(detecting) = &mut self.state {
            self.state = ready!(detecting.as_mut().poll(cx)).map_or(State::Failed, State::Open);
        }
        Poll::Ready(match &mut self.state {
            State::Open(stream) => Ok(Pin::new(stream)),
            State::Detecting(_) | State::Failed => Err(io::ErrorKind::ConnectionAborted.into()),
        })
    }
}

async fn detect(stream: impl Stream + 'static, tls: Arc<ListenerTls>, mark: TlsMark) -> io::Result<Box<dyn Stream>> {
    let mut stream = BufReader::new(stream);
    if stream.fill_buf().await?.first() != Some(&HANDSHAKE_RECORD) {
        return Ok(Box::new(stream));
    }
    let handshake = TlsAcceptor::from(tls.context().server().clone()).accept(stream);
    let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await??;
    mark.get_or_init(|| ());
    Ok(Box::new(stream))
}

impl AsyncRead for MaybeTls {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(self.get_mut().poll_open(cx))?.poll_read(cx, out)
    }
}

impl AsyncWrite for MaybeTls {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.get_mut().poll_open(cx))?.poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.get_mut().poll_open(cx))?.poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.get_mut().poll_open(cx))?.poll_shutdown(cx)
    }
}
