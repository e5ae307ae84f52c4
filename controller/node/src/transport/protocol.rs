//! Tells Kafka clients from nodes on the controller listener, by the first two bytes inside TLS, if there is any.
//!
//! ```text
//! 00 00   a Kafka client: the size of its first request, which is below 64 KiB
//! 50 52   a node: "PR" of the HTTP/2 preface
//! other   a node: the length of its handshake message, which is never empty
//! ```

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio_rustls::rustls::pki_types::CertificateDer;

use crate::transport::handshake::Transport;

const PREFIX_BYTES: usize = 2;

/// A Kafka client's connection to the controller listener (KIP-919). TLS, if the listener has it, is established. SASL
/// and authorization are up to the receiver.
pub struct ClientConnection {
    pub stream: SniffedStream,
    pub local_addr: SocketAddr,
    pub peer_addr: SocketAddr,
    /// The verified client certificate, if one was requested and presented.
    pub certificate: Option<CertificateDer<'static>>,
}

/// A stream whose first bytes were inspected, and are read again.
pub struct SniffedStream {
    inner: Box<dyn Transport>,
    prefix: [u8; PREFIX_BYTES],
    replayed: usize,
}

impl SniffedStream {
    pub(crate) async fn new(mut inner: Box<dyn Transport>) -> io::Result<SniffedStream> {
        let mut prefix = [0; PREFIX_BYTES];
        inner.read_exact(&mut prefix).await?;
        Ok(SniffedStream { inner, prefix, replayed: 0 })
    }

    pub(crate) fn is_kafka(&self) -> bool {
        self.prefix == [0, 0]
    }
}

impl AsyncRead for SniffedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let rest = &self.prefix[self.replayed..];
        if rest.is_empty() {
            return Pin::new(&mut self.inner).poll_read(cx, buf);
        }
        let count = rest.len().min(buf.remaining());
        buf.put_slice(&rest[..count]);
        self.replayed += count;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for SniffedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn the_protocol_is_detected_and_no_byte_is_lost() {
        let cases: [(&[u8], bool); 3] =
            [(b"\0\0\0\x0aapi", true), (b"PRI * HTTP/2", false), (b"\0\x02\x08\x01", false)];
        for (sent, is_kafka) in cases {
            // One byte at a time.
            let (mut near, far) = tokio::io::duplex(1);
            tokio::spawn(async move { near.write_all(sent).await });
            let mut stream = SniffedStream::new(Box::new(far)).await.unwrap();
            assert_eq!(stream.is_kafka(), is_kafka);
            let mut read = vec![stream.read_u8().await.unwrap()];
            stream.read_to_end(&mut read).await.unwrap();
            assert_eq!(read, sent);
        }
    }
}
